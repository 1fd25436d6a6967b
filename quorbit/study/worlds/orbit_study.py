"""Plans `--worlds` for a chain without satellites: the ground against both models of Starlink."""

from collections.abc import Iterator
from copy import replace
from math import inf
from pathlib import Path
from typing import Any, Final, NamedTuple

from quorbit.network.spreading.gossip import GossipRules
from quorbit.scenario import Scenario
from quorbit.scenario.files.data_files import read_rtts
from quorbit.scenario.merge.key_sources import is_default
from quorbit.scenario.merge.origin import ACCESS_DELAYS
from quorbit.scenario.name_lookup import TERRESTRIAL
from quorbit.scenario.unused.keys import excuse, unused_keys
from quorbit.study.design.factors import join_words
from quorbit.study.design.study_file import Study
from quorbit.study.design.study_options import MergedStudy
from quorbit.study.design.variants import Variant
from quorbit.study.metrics.defaults import Question, choose_metrics
from quorbit.study.worlds.host_moves import (
    PLACE_TARGETS,
    gateways_of,
    move_hosts,
    on_fibre_only,
)
from quorbit.study.worlds.network_variants import relayed
from quorbit.study.worlds.placements import (
    FILED,
    FILED_ALL,
    FILED_ONE,
    FLOWN,
    FLOWN_ALL,
    ON_GROUND,
    OVER_FIBRE,
)


class StarlinkWorld(NamedTuple):
    constellation: str = ""
    one_antenna: bool = False


MOVES: Final = {ON_GROUND: StarlinkWorld(), FILED: StarlinkWorld("starlink"), FLOWN: StarlinkWorld("starlink_2026")}
RELAYS: Final = {
    OVER_FIBRE: MOVES[ON_GROUND],
    FILED_ONE: MOVES[FILED]._replace(one_antenna=True),
    FILED_ALL: MOVES[FILED],
    FLOWN_ALL: MOVES[FLOWN],
}
"""The flown model has no world with one antenna, whose round trips would be about four times the measured ones."""
ORBIT_REPEAT: Final = 6
STILL_FROM_S: Final = 60
"""In longer runs, finding new links and routes would take most of the time."""
_MOTION: Final = ("update_interval_s", "reconfiguration_interval_s")


def load_world(merged: MergedStudy, variant: Variant, world: StarlinkWorld) -> Scenario:
    """Load a variant with the satellites of `world`. Its hosts are still on the fibre.

    It keeps the network model of the ground, since satellites alone would give a preset queues.
    """
    ground = merged.scenario_of(variant)
    if not world.constellation:
        return ground
    links = _ground_links(ground, world) if merged.study.relay else ()
    settings = [f"constellation={world.constellation}", f"network.model={ground.network.model}", *links]
    scenario = merged.scenario_of(variant, settings)
    if stands_still(scenario):
        still: dict[str, Any] = dict.fromkeys(_MOTION, inf)
        return replace(scenario, network=replace(scenario.network, **still))
    return scenario


def _ground_links(scenario: Scenario, world: StarlinkWorld) -> Iterator[str]:
    """Yield the settings of a relay. The user's own policy for the one antenna stays."""
    if not world.one_antenna:
        yield "network.gsl_policy=all"
    elif scenario.network.gsl_policy == "all":
        yield "network.gsl_policy=best"


def has_own_access(scenario: Scenario) -> bool:
    return not all(is_default(scenario, path) for path in ACCESS_DELAYS)


def finish_move(scenario: Scenario, study: Study) -> Scenario:
    """Move the hosts of one repetition. The keys that the move itself leaves unused get no warning."""
    is_relayed = study.relay and scenario.shell
    moved = relayed(on_fibre_only(scenario)) if is_relayed else move_hosts(scenario, study.share)
    return excuse(moved, unused_keys(moved).keys() - unused_keys(scenario).keys())


def stands_still(scenario: Scenario) -> bool:
    if scenario.at_s is not None or scenario.duration_blocks:  # windows are about movement, and a few blocks are cheap
        return False
    return scenario.duration_s > STILL_FROM_S and all(is_default(scenario, ("network", key)) for key in _MOTION)


def check_movable(scenario: Scenario, share: float | None, *, relay: bool = False) -> None:
    """Raise ValueError if more than the places would differ between the worlds."""
    network = scenario.network
    if any(table.on != TERRESTRIAL for table in scenario.committee):
        raise ValueError('--worlds needs hosts with places, such as on = "terrestrial" and cities = { Tokyo = 4 }')
    fixed = ("link", "ground", *(PLACE_TARGETS if scenario.consensus.epochs else ()))
    for target in (*fault.targets for fault in scenario.active_faults):
        if target.partition("/")[0] in fixed:
            raise ValueError(f"--worlds cannot take the fault at {target} into orbit; name replicas instead")
    numbered = network.rules(GossipRules).peers_file or any(client.replica is not None for client in scenario.client)
    if share is not None and (numbered or scenario.consensus.epochs):
        raise ValueError("--share renumbers the replicas; leave out epochs, peers_file and replicas in client.to")
    if relay and network.gsl_best > 1:
        raise ValueError("--relay chooses the number of antennas; leave out network.gsl_best")
    if isinstance(network.terrestrial, Path):
        matrix, gateways = read_rtts(network.terrestrial), gateways_of(scenario, share, relay=relay)
        if lacking := [each.city_name for each in gateways if not matrix.label_of(each.name, each.id, each.city_name)]:
            raise ValueError(
                f"{network.terrestrial.name} has no round-trip times for the gateways in {join_words(lacking)};"
                " add them, or use --set network.terrestrial=fibre"
            )


def with_defaults(study: Study, scenario: Scenario, *, has_repeat: bool) -> Study:
    """Fill in the question, the metrics and the number of repetitions, unless the user has chosen them."""
    name = "the chain" if scenario.real_chain is None else scenario.real_chain.name
    where = "in orbit" if study.share is None else f"with {100 * study.share:g} % of its stake in orbit"
    where = "over Starlink's lasers" if study.relay else where
    has_metrics = study.metric or study.metrics or study.columns or study.saturate
    return replace(
        study,
        question=study.question or f"Would {name} be faster {where}?",
        metrics=study.metrics if has_metrics else choose_metrics([scenario], Question.NETWORK),
        repeat=study.repeat if has_repeat else ORBIT_REPEAT,
    )
