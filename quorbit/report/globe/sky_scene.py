"""The globe scene of a network without a run: satellites, ground stations and links, but no replicas."""

import numpy as np

from quorbit.report.globe.scene import Scene, SceneBuilder, SceneRun, empty_table, shown_s
from quorbit.world.build import World


def sky_scene(world: World, until_s: float) -> Scene:
    """Build the scene of a world's satellites and all its ground stations, from the start until `until_s`.

    Raises ValueError for a network without satellites.
    """
    if world.constellation is None:
        raise ValueError("this scenario has no satellites, so there is no constellation to draw")
    world = world.over(world.delays_between(world.stations))
    none = np.zeros(0, dtype=np.int64)
    tables = {name: empty_table(name) for name in ("blocks", "arrivals", "links", "loads", "events")}
    run = SceneRun(until_s, np.zeros(0, dtype=np.bool_), **tables)
    scene = SceneBuilder(world, shown_s(world, until_s, none), alone=True).scene(run)
    return Scene(scene.manifest | {"title": world.scenario.title or "The constellation"}, scene.blob)
