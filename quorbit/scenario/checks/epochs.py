"""Validation of `[consensus.epochs]` and `[[follower]]`, and of the keys that cannot be combined with them."""

from collections.abc import Iterator

from quorbit.consensus.byzantine.censoring import Censor
from quorbit.consensus.replica import Dag, Lottery
from quorbit.scenario.checks.committee import check_centre, check_committee_table
from quorbit.scenario.checks.protocol import facts_of
from quorbit.scenario.epoch_keys import Epochs, Follower
from quorbit.scenario.mistakes import Mistake
from quorbit.scenario.name_lookup import Places, as_committee_table, shells_of
from quorbit.scenario.toml_line_numbers import KeyPath

EPOCHS = ("consensus", "epochs")
MAX_EPOCHS = 5_000


def check_follower(places: Places, follower: Follower, path: KeyPath) -> Iterator[Mistake]:
    """Check that one `[[follower]]` table, a group of non-voting hosts, selects valid endpoints."""
    if places.draft.network.model == "internet":
        yield Mistake(("network", "model"), "cannot be combined with [[follower]], which has no region", "internet")
    elif follower.select == "compact":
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
    name, facts = draft.consensus.protocol, facts_of(draft.consensus.protocol)
    if facts is not None and isinstance(facts.shape, Dag):
        text = f"cannot be combined with {name}: its blocks form a DAG, which no single last block ends"
        yield Mistake(EPOCHS, text)
    if facts is not None and facts.by_plane:
        yield Mistake(EPOCHS, f"cannot be combined with {name}, whose quorums depend on the voters' orbital planes")
    if places.weighted:
        yield Mistake(EPOCHS, "gives each voter one vote; remove committee.weight and ground_station.weight")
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
    """Check that a scenario with non-voting hosts uses no feature that needs all hosts to vote.

    Such hosts arise from changing committees (`[consensus.epochs]`) and from `[[follower]]` tables.
    """
    draft, network = places.draft, places.draft.network
    epochs = draft.consensus.epochs is not None
    if not (epochs or draft.follower) or not draft.committee:
        return
    table, path = ("[consensus.epochs]", EPOCHS) if epochs else ("[[follower]]", ("follower",))
    name, facts = draft.consensus.protocol, facts_of(draft.consensus.protocol)
    if draft.consensus.command is not None:
        yield Mistake(("consensus", "command"), f"cannot be combined with {table}; use a protocol written in Python")
    if facts is not None and isinstance(facts.shape, Lottery):
        yield Mistake(path, f"needs a proof of finality, which {name} does not have; choose another protocol")
    if places.replicas < 2:
        yield Mistake(path, "needs a committee of at least 2 replicas; raise its count")
    refusal = f"cannot be combined with {table}"
    if network.dissemination != "unicast":
        text = f'{refusal}, because it sends each broadcast to all hosts; use "unicast"'
        yield Mistake(("network", "dissemination"), text, network.dissemination)
    if network.compact.enabled:
        yield Mistake(("network", "compact", "enabled"), f"{refusal}; remove one of them", True)
    if network.model == "contacts":
        text = f"{refusal}, whose requests need a route when they are sent; choose another model"
        yield Mistake(("network", "model"), text, network.model)
    elif network.store_and_forward:
        text = f"{refusal}, whose requests need a route when they are sent; remove one of them"
        yield Mistake(("network", "store_and_forward"), text, True)
    if draft.workload.batches is not None:
        text = f"{refusal}, because only voters receive the batches; remove one of them"
        yield Mistake(("workload", "batches"), text)
    is_dag = facts is not None and isinstance(facts.shape, Dag)
    for number, client in enumerate(draft.client):
        to_follower = not epochs and (client.replica or 0) in range(places.replicas, places.replicas + places.followers)
        if to_follower and (is_dag or draft.workload.share == "none"):
            why = f"under {name}" if is_dag else 'with workload.share = "none"'
            text = f"is a follower, which cannot pass transactions to the voters {why}; send to a voter"
            yield Mistake(("client", number, "to"), text, client.to)
    for number, fault in enumerate(draft.fault):
        if fault.leaders is not None:
            yield Mistake(("fault", number, "leaders"), f"{refusal}; remove the schedule", list(fault.leaders))
        elif fault.behaviour == Censor.name:
            yield Mistake(("fault", number, "behaviour"), f"{refusal}; choose another behaviour", fault.behaviour)
