"""The scenario tables `[consensus.epochs]` and `[[follower]]`."""

from typing import Annotated, Final, Literal

from quorbit.scenario.base import Table
from quorbit.scenario.labels import Label
from quorbit.scenario.quantities import Allowed, Choice, Count, DataFile, Duration, Instant, NonNegativeInteger, Text

DEFAULT_VOTERS: Final = 16
"""The size of each epoch's committee if `consensus.epochs.count` is left out and there are enough candidates."""

Names = Annotated[
    Text | tuple[Text, ...],
    Allowed("a name in quotes, or a list of names", kind=""),
]


class Epochs(Table):
    """With this table, the committee changes from epoch to epoch, and each epoch runs a new instance of the protocol.

    The `[[committee]]` tables then list the candidates. Replicas are numbered in the order in which they first vote.
    """

    length_s: Annotated[Duration, Label("Epoch length")] = 300.0
    """Scheduled length of an epoch in seconds. An epoch ends with its first committed block that was proposed after
    its scheduled end."""
    select: Annotated[Literal["random", "compact", "sunlit", "file"], Choice(), Label("Voter selection")] = "random"
    """Selection of each epoch's voters among the candidates. random: a new random sample. compact: the satellite that
    is nearest to `near` in the middle of the epoch, and those with the shortest route delays from it. sunlit:
    satellites that are in sunlight from `lead_s` before the epoch until `lead_s` after it; voters stay as long as they
    can, and the others are random. file: the rows of `file`."""
    count: Annotated[Count | None, Label("Voters per epoch", counts="voters")] = None
    """Number of voters in each epoch. When left out, it is 16, or the number of candidates if there are fewer."""
    near: Annotated[Text | None, Label("Centre of the committee")] = None
    """select = "compact": Ground station or known city above which the committee stays. select = "sunlit": If given,
    the sunlit satellites are chosen as for "compact"."""
    file: Annotated[DataFile | None, Label("Committee file")] = None
    """select = "file": Table with one row for each epoch, which lists the endpoints of its voters. After the last row,
    the list starts again."""
    lead_s: Annotated[Instant, Label("Handover lead time")] = 10.0
    """Time in seconds before an epoch's scheduled start from which its new voters get the state and follow the chain.
    With 0 they get the state only when the previous epoch has ended."""
    state_bytes: Annotated[NonNegativeInteger | None, Label("State size")] = None
    """Size in bytes of the state that each new voter receives. When left out, it is the size of the application's
    snapshot, or 0 without an application."""


class Follower(Table):
    """A group of followers: hosts that do not vote, but receive each committed block with a proof of finality.

    Followers are numbered after the replicas. An endpoint that has a replica gets no follower; with
    `[consensus.epochs]`, that replica follows while it does not vote.
    """

    on: Annotated[Names, Label("Follower location")]
    """Location of the followers, as in `committee.on`."""
    select: Annotated[Names, Label("Follower placement")] = "stratified"
    """Endpoints at that location that get a follower: all, spread, stratified, random, first, plane:N or a list, as
    in `committee.select`, and with its defaults. All host groups count as earlier."""
    count: Annotated[Count | None, Label("Followers", counts="followers")] = None
    """Number of endpoints to select. When left out, all are selected. It is required for "laboratory"."""
