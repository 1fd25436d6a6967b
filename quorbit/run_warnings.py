"""A run's warnings: sentences that know their kind and their subject, by which later stages select them.

A stage that learns more takes back what an earlier one has said. For example, a client without a route at the start
gets a warning, and the finished run replaces it with the number of transactions that this client has lost.
"""

from collections.abc import Iterable
from enum import Enum, auto
from typing import Final, Self


class Kind(Enum):
    """The problem that a warning is about. Kinds are not stored, so they may change freely."""

    # The user's input
    SCENARIO_FILE = auto()
    DATA_FILE = auto()
    CLIENT_TRACE = auto()
    UNUSED_KEY = auto()
    """The scenario alone shows that a key cannot act."""
    NO_EFFECT = auto()
    """Only the network or the protocol shows that."""

    # The network
    SATELLITES = auto()
    PLACEMENT = auto()
    MISSING_ROUTES = auto()
    MISSING_ISLS = auto()
    """Routes are missing because the constellation lacks inter-satellite links."""
    LINK_LIMIT = auto()
    COVERAGE_GAP = auto()
    UNROUTED_CLIENT = auto()
    SHORT_DELTA = auto()
    """Δ is shorter than a broadcast over the routes at the start."""
    CONTACT_WAITS = auto()

    # Faults
    FAULT_DRAW = auto()
    IDLE_FAULT = auto()
    UNKNOWN_LEADER = auto()
    MISSED_LEADER = auto()
    QUORUM = auto()

    # What happened in the run
    CAVEAT = auto()
    """The sentence of a `RunCaveat`, whose kind is the subject."""
    SHORT_RUN = auto()
    TIMEOUT = auto()
    LATE_EPOCH = auto()
    CATCHING_UP = auto()
    LOST_TRANSACTIONS = auto()
    BACKLOG = auto()
    NOT_MEASURED = auto()

    # How the run was carried out
    PROGRAMS_NOT_RUN = auto()
    NO_RERUNS = auto()
    """The user's code allows no run but the one that was asked for."""
    OUT_OF_MEMORY = auto()
    FAILURE = auto()
    """An error ended the run."""
    NODE = auto()
    APPLICATION = auto()

    UNKNOWN = auto()
    """The warning was read from a stored result, which keeps only the sentence."""


class RunWarning(str):
    """A warning's sentence, with its `kind` and its `subject`, such as "client[2]", a key or a file.

    It is a string, because a result shows and stores its warnings as sentences.
    """

    kind: Kind
    subject: str

    def __new__(cls, kind: Kind, subject: str, sentence: str) -> Self:
        warning = super().__new__(cls, sentence)
        warning.kind = kind
        warning.subject = subject
        return warning

    def __reduce__(self) -> tuple[type[Self], tuple[Kind, str, str]]:
        """Keep the fields when a result is copied or pickled."""
        return type(self), (self.kind, self.subject, str(self))


type Topic = Kind | tuple[Kind, str]
"""All warnings of a kind, or only those about one subject."""

PROGRAMS_DID_NOT_RUN: Final = RunWarning(
    Kind.PROGRAMS_NOT_RUN,
    "program",
    "the scenario's programs did not run in this simulation, and quorbit emulate runs them",
)


def of_kind(kind: Kind, subject: str, sentences: Iterable[str]) -> list[RunWarning]:
    """Make warnings of the sentences of a lower layer, such as the reader of a file."""
    return [RunWarning(kind, subject, sentence) for sentence in sentences]


def is_about(warning: RunWarning, *topics: Topic) -> bool:
    return warning.kind in topics or (warning.kind, warning.subject) in topics


def without(warnings: Iterable[RunWarning], *topics: Topic) -> list[RunWarning]:
    """Return the warnings that are about none of the `topics`, in their order."""
    return [warning for warning in warnings if not is_about(warning, *topics)]


def with_fields(sentence: str, of_caveats: Iterable[RunWarning] = ()) -> RunWarning:
    """Return a warning of a result or a study, which has lost its fields if it was stored.

    Only a sentence that repeats another stored fact gets its kind back: that of the programs, or one `of_caveats`.
    """
    if isinstance(sentence, RunWarning):
        return sentence
    for known in (PROGRAMS_DID_NOT_RUN, *of_caveats):
        if known == sentence:
            return known
    return RunWarning(Kind.UNKNOWN, "", sentence)


def not_yet_printed(warnings: Iterable[str], printed: Iterable[str]) -> list[str]:
    """Return what a command has still to say. A warning whose figures have changed counts as new."""
    seen = set(printed)
    return [warning for warning in warnings if warning not in seen]
