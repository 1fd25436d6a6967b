"""Refuses the pairs of features that `EXCLUSIONS` lists."""

from collections.abc import Iterator
from contextlib import suppress
from typing import NamedTuple

from pydantic import BaseModel

from quorbit.consensus.byzantine.censoring import Censor
from quorbit.consensus.replica import Dag
from quorbit.scenario.base import UnreadableError
from quorbit.scenario.checks.protocol import facts_of
from quorbit.scenario.features import EXCLUSIONS, Feature, FeatureUse, Trait, features_of
from quorbit.scenario.key_path import KeyPath
from quorbit.scenario.mistakes import ABSENT, Mistake, key_text
from quorbit.scenario.name_lookup import Places


class Cause(NamedTuple):
    """The key and value that give a scenario a feature or trait, and what an error about another key calls them."""

    key: KeyPath
    value: object
    name: str


def check_exclusions(places: Places) -> Iterator[Mistake]:
    """Yield at most one mistake for each row of `EXCLUSIONS`."""
    causes = causes_in(places)
    if Feature.FULL_NETWORK in causes:  # what excludes a transport needs another model, and its own check says which
        causes.pop(Feature.TRANSPORT, None)
    for row in EXCLUSIONS:
        this, that = (next((causes[each] for each in side if each in causes), None) for side in (row.these, row.those))
        if this is not None and that is not None:
            yield Mistake(this.key, f"cannot be combined with {that.name}: {row.reason}", this.value, row.remedy)


def allows(places: Places, feature: Feature) -> bool:
    """Return True if nothing in the scenario excludes `feature`."""
    causes = causes_in(places)
    sides = (pair for row in EXCLUSIONS for pair in ((row.these, row.those), (row.those, row.these)))
    return all(causes.keys().isdisjoint(others) for own, others in sides if feature in own)


def causes_in(places: Places) -> dict[Feature | Trait, Cause]:
    """Return the features and traits of a scenario. Those whose keys are invalid are left out."""
    # Only the geometry shows whether a fault's target is a laser, so building the world checks those.
    uses = (use for use in features_of(places.draft).uses if use.key[-1] != "target")
    causes: dict[Feature | Trait, Cause] = {use.feature: _cause_of(use) for use in uses}
    for traits in (_protocol_traits, _committee_traits, _station_traits, _fault_traits):
        with suppress(UnreadableError):
            causes.update(traits(places))
    if not getattr(places.draft, "committee", ()):  # only the sky of such a scenario is used
        causes.pop(Feature.EPOCHS, None)
        causes.pop(Feature.FOLLOWERS, None)
    return causes


def _cause_of(use: FeatureUse) -> Cause:
    key = key_text(use.key)
    if isinstance(use.value, BaseModel):
        return Cause(use.key, ABSENT, f"[{key}]")
    if isinstance(use.value, tuple) and all(isinstance(item, BaseModel) for item in use.value):
        return Cause(use.key, ABSENT, f"[[{key}]]")
    return Cause(use.key, use.value, Mistake(use.key, "", use.value).subject)


def _protocol_traits(places: Places) -> Iterator[tuple[Trait, Cause]]:
    consensus = places.draft.consensus
    if consensus.command is not None:
        yield Trait.REPLICA_PROGRAM, Cause(("consensus", "command"), ABSENT, "consensus.command")
    if (facts := facts_of(consensus.protocol)) is not None:
        traits = {
            Trait.DAG: isinstance(facts.shape, Dag),
            Trait.LONGEST_CHAIN: facts.reverts,
            Trait.CHANGING_HEAD: facts.forks_until_final,
            Trait.PLANE_QUORUMS: facts.by_plane,
            Trait.CHAINLESS: facts.chainless,
            Trait.NO_VIEWS: facts.timeout_deltas is None,
        }
        cause = Cause(("consensus", "protocol"), consensus.protocol, consensus.protocol)
        yield from ((trait, cause) for trait, applies in traits.items() if applies)


def _committee_traits(places: Places) -> Iterator[tuple[Trait, Cause]]:
    if places.weighted:
        yield Trait.STAKES, Cause(("committee",), ABSENT, Trait.STAKES.value)


def _station_traits(places: Places) -> Iterator[tuple[Trait, Cause]]:
    if any(station.fibre_only for station in places.draft.ground_station):
        yield Trait.FIBRE_ONLY, Cause(("ground_station",), ABSENT, Trait.FIBRE_ONLY.value)


def _fault_traits(places: Places) -> Iterator[tuple[Trait, Cause]]:
    for number, fault in enumerate(places.draft.fault):
        if fault.behaviour == Censor.name:
            yield Trait.CENSOR, Cause(("fault", number, "behaviour"), fault.behaviour, Trait.CENSOR.value)
