"""Names the setting that closes the gaps in coverage which a run's replicas or clients met."""

from collections.abc import Iterator, Sequence

from quorbit.run_warnings import Kind, RunWarning
from quorbit.world.missing_routes import advise_on_coverage, describe_uncovered_stations, missing_routes
from quorbit.world.run_settings import Setup


def coverage_warning(setup: Setup, until_ns: int, endpoints: Sequence[str] = ()) -> Iterator[RunWarning]:
    """Yield a warning about the first gap that cost a route, unless that on the routes at the start has its advice.

    If `endpoints` are given, only their gaps count.
    """
    advice = advise_on_coverage(setup.scenario) if setup.scenario.ground_station else ""
    if not advice or setup.world.topology is None:
        return
    topology, delays = setup.world.topology, setup.world.all_delays
    at_start = missing_routes(setup.scenario, setup.world.delays, topology)
    if at_start is not None and at_start.advises_range:
        return
    for at_ns in sorted({0, *(each for each in delays.choices_ns(until_ns) if each < until_ns)}):
        blind = describe_uncovered_stations(endpoints or delays.endpoints, topology, at_ns / 1e9)
        if blind and not delays.at(at_ns).reachable[:, : setup.hosts].all():
            yield RunWarning(Kind.COVERAGE_GAP, "ground_station", f"at {at_ns / 1e9:g} s, {blind}{advice}")
            return
