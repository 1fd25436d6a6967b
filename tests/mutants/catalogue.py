"""The catalogue of mutants: rules that can be broken by changing a line."""

from pathlib import Path

import msgspec

FILE = Path(__file__).with_name("catalogue.toml")
SAMPLE = (
    "a quorum is f+1 votes",
    "HotStuff has no lock",
    "PBFT: a new view needs no quorum",
    "Tendermint: any polka unlocks",
    "raft: two votes in a term",
    "delays are halved",
    "a link sends two messages at once",
    "hosts do not verify signatures",
    "a check that saw no data counts as passed",
    "recovery: the first replica that goes on stands for all",
    "a variant that fails more often can be the best",
    "packets overtake each other when a delay falls",
)
"""The mutants that CI runs, from all layers. They also show that the runner works."""


class Mutant(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """One entry; `catalogue.toml` says what each field is for."""

    breaks: str
    file: str
    old: str
    new: str
    tests: tuple[str, ...]
    fuzz: str = ""
    shielded: str = ""
    missed: str = ""
    unforeseen: bool = False

    def apply(self, root: Path) -> str:
        """Break the rule in a checkout; returns the file's text as it was.

        Raises ValueError if `old` does not occur exactly once.
        """
        path = root / self.file
        text = path.read_text(encoding="utf-8")
        if text.count(self.old) != 1:
            raise ValueError(f"{self.breaks}: {self.file} has its `old` text {text.count(self.old)} times, not once")
        path.write_text(text.replace(self.old, self.new), encoding="utf-8")
        return text


def catalogue() -> list[Mutant]:
    """All mutants, in the order of the file."""
    return msgspec.toml.decode(FILE.read_bytes(), type=dict[str, list[Mutant]])["mutant"]
