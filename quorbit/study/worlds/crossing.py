"""Combines each variant of a study with each world."""

from collections.abc import Iterable, Mapping, Sequence
from copy import replace
from functools import partial

from quorbit.scenario import Scenario
from quorbit.study.design.factors import Design
from quorbit.study.design.study_options import MergedStudy
from quorbit.study.runs.sweep import Sweep
from quorbit.study.worlds import orbit_study
from quorbit.study.worlds.network_variants import worlds_of
from quorbit.study.worlds.placements import NETWORK


def cross_with_worlds(variants: Mapping[str, Scenario], design: Design, over: Sequence[str]) -> tuple[Sweep, Design]:
    """Combine every variant with the three networks of `--worlds`: fibre, satellite relay and replicas in orbit."""
    worlds, *_ = map(worlds_of, variants.values())  # each variant is checked
    grid, design = _grid_of(worlds, variants, design)
    scenarios = {each: variants[variant] for each, (variant, _) in grid.items()}
    return Sweep.of(scenarios, over, {each: worlds[world] for each, (_, world) in grid.items()}), design


def cross_with_starlink(merged: MergedStudy, variants: Mapping[str, Scenario], design: Design) -> tuple[Sweep, Design]:
    """Combine every variant with the ground and the two models of Starlink."""
    study, chosen = merged.study, {one.name: one for one in merged.variants()}
    for scenario in variants.values():
        orbit_study.check_movable(scenario, study.share, relay=study.relay)
    worlds = orbit_study.RELAYS if study.relay else orbit_study.MOVES
    grid, design = _grid_of(worlds, variants, design)
    scenarios = {
        each: orbit_study.load_world(merged, chosen[one], worlds[world]) for each, (one, world) in grid.items()
    }
    finish = partial(orbit_study.finish_move, study=study)
    return Sweep.of(scenarios, study.over, dict.fromkeys(grid, finish)), design


def _grid_of(
    worlds: Iterable[str], variants: Mapping[str, Scenario], design: Design
) -> tuple[dict[str, tuple[str, str]], Design]:
    """Return each (variant, world) by its name, and their design."""
    alone = len(variants) == 1
    # Variants of one world follow each other, so that they can share its network.
    grid = {world if alone else f"{variant} {world}": (variant, world) for world in worlds for variant in variants}
    if not alone:
        return grid, design.crossed(NETWORK, grid).with_main()
    design = Design.of_names(grid, NETWORK)
    return grid, replace(design, factors=[replace(design.axis, named=False)])  # so sentences may capitalise them
