"""Validation of `[consensus.epochs]` and `[[follower]]`, and of the values that they need other keys to have."""

from collections.abc import Iterator

from quorbit.consensus.replica import Dag
from quorbit.scenario.checks.committee import check_centre, check_committee_table
from quorbit.scenario.checks.protocol import facts_of
from quorbit.scenario.epoch_keys import Epochs, Follower
from quorbit.scenario.key_path import KeyPath
from quorbit.scenario.mistakes import Mistake
from quorbit.scenario.name_lookup import Places, as_committee_table, shells_of

EPOCHS = ("consensus", "epochs")
MAX_EPOCHS = 5_000


def check_follower(places: Places, follower: Follower, path: KeyPath) -> Iterator[Mistake]:
    """Check that one `[[follower]]` table, a group of non-voting hosts, selects valid endpoints."""
    if places.draft.network.model == "internet":
        return  # an excluded pair
    if follower.select == "compact":
        yield Mistake((*path, "select"), 'is for voters; use "all", "spread", "random" or a list', follower.select)
    else:
        yield from check_committee_table(places, as_committee_table(follower), path)


def check_epochs(places: Places) -> Iterator[Mistake]:
    """Check that the settings for changing committees (`[consensus.epochs]`) suit the rest of the scenario."""
    draft, epochs = places.draft, places.draft.consensus.epochs
    if epochs is None or not draft.committee:
        return
    if epochs.count is not None and epochs.count > places.candidates:
        text = f"must be at most {places.candidates}, the number of candidates in the [[committee]] tables"
        yield Mistake((*EPOCHS, "count"), text, epochs.count)
    if draft.duration_s > MAX_EPOCHS * epochs.length_s:
        text = f"must be at least {draft.duration_s / MAX_EPOCHS:g}, for at most {MAX_EPOCHS:,} epochs in duration_s"
        yield Mistake((*EPOCHS, "length_s"), text, epochs.length_s)
    yield from _check_selection(places, epochs)
    if draft.client and draft.workload.share == "none":
        text = 'must be "all" with [consensus.epochs], so that waiting transactions reach the next committee'
        yield Mistake(("workload", "share"), text, "none")
    for number, client in enumerate(draft.client):
        if client.to != "nearest":
            text = 'must be "nearest" with [consensus.epochs], because no replica votes all the time'
            yield Mistake(("client", number, "to"), text, client.to)


def _check_selection(places: Places, epochs: Epochs) -> Iterator[Mistake]:
    select = epochs.select
    if select in ("compact", "sunlit") and not all(map(shells_of, places.draft.committee)):
        yield Mistake((*EPOCHS, "select"), "chooses satellites; put every [[committee]] table on a shell", select)
    if epochs.near is not None and select not in ("compact", "sunlit"):
        yield Mistake((*EPOCHS, "near"), 'is for select = "compact" or "sunlit"', epochs.near)
    elif epochs.near is not None or select == "compact":
        yield from check_centre(places, epochs.near, (*EPOCHS, "near"))
    if epochs.file is None and select == "file":
        yield Mistake((*EPOCHS, "file"), 'missing; select = "file" needs it')
    elif epochs.file is not None and select != "file":
        yield Mistake((*EPOCHS, "file"), 'is for select = "file"', epochs.file.name)


def check_membership(places: Places) -> Iterator[Mistake]:
    """Check the committee's size and the clients' targets in a scenario with epochs or followers."""
    draft = places.draft
    epochs = draft.consensus.epochs is not None
    if not (epochs or draft.follower) or not draft.committee:
        return
    if places.replicas < 2:
        yield Mistake(EPOCHS if epochs else ("follower",), "needs a committee of at least 2 replicas; raise its count")
    name, facts = draft.consensus.protocol, facts_of(draft.consensus.protocol)
    is_dag = facts is not None and isinstance(facts.shape, Dag)
    for number, client in enumerate(draft.client):
        to_follower = not epochs and (client.replica or 0) in range(places.replicas, places.replicas + places.followers)
        if to_follower and (is_dag or draft.workload.share == "none"):
            why = f"under {name}" if is_dag else 'with workload.share = "none"'
            text = f"is a follower, which cannot pass transactions to the voters {why}; send to a voter"
            yield Mistake(("client", number, "to"), text, client.to)
