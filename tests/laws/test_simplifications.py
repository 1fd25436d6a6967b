"""A simplification does not decide the answer in silence.

The first answer has a figure within a factor of 1.25 of a whole run with TCP and queues, and its option leads to that
run. A few scenarios may miss, because a few blocks are only a sample. A study marks every variant that is further off.
"""

import json
import random
import re
from operator import attrgetter

import pytest

from quorbit import make_scenario, run_study, simulate
from quorbit.diagnosis.caveats import NETWORK_KINDS
from quorbit.report.answer.compose import answer
from quorbit.virtual.reruns.cross_check import with_cross_check
from tests.cases import SEED, sized

pytestmark = pytest.mark.validate

SHELLS = [(12, 12, 1200, 55), (18, 18, 1200, 55), (20, 15, 1000, 70), (10, 12, 1400, 52)]
CITIES = ["London", "Singapore", "New York", "Tokyo", "Sydney", "Frankfurt", "Mumbai"]
FULL = ["network.model=full"]
CLOSE = 1.25


def draw_plain(seed):
    """Return an ordinary small scenario with about 30 blocks."""
    rng = random.Random(seed)
    shell = dict(
        zip(("planes", "satellites_per_plane", "altitude_km", "inclination_deg"), rng.choice(SHELLS), strict=True)
    )
    protocol = rng.choice(["pbft", "hotstuff", "tendermint", "simplex", "longest_chain", "longest_chain"])
    tables = {
        "seed": seed,
        "duration_s": 6,
        "consensus": {"protocol": protocol, "delta_ms": 10_000},
        "shell": [shell],
        "committee": [{"on": "s1", "count": rng.choice([4, 7, 10, 16]), "select": "random"}],
        "network": {"isl_rate_gbps": rng.choice([0.1, 0.1, 1, 10, 100]), "gsl_max_range_km": 3000},
        "workload": {"block_bytes": rng.choice([5_000, 100_000, 1_000_000, 2_000_000])},
    }
    if protocol == "longest_chain":
        tables["consensus"]["parameters"] = {"block_interval_s": 10}
        tables["duration_s"] = 300
    if rng.random() < 0.5:
        tables["ground_stations"] = rng.sample(CITIES, 3)
        tables["committee"].append({"on": "ground"})
    return tables


def draw_large(seed):
    """Return a scenario of a paper's size: 40 to 150 replicas, and blocks of 0.1 to 2 MB."""
    rng = random.Random(seed)
    protocol = rng.choice(["pbft", "hotstuff", "tendermint", "simplex", "jolteon", "longest_chain"])
    tables = {
        "seed": seed,
        "duration_s": 4,
        "constellation": rng.choice(["starlink_shell1", "kuiper_shell1"]),
        "consensus": {"protocol": protocol},
        "committee": [{"on": "orbit", "count": rng.randint(40, 150), "select": "random"}],
        "network": {"isl_rate_gbps": rng.choice([0.1, 1, 1, 10, 100])},
        "workload": {"block_bytes": rng.choice([100_000, 250_000, 500_000, 1_000_000, 2_000_000])},
        "compute": {"signatures": "modelled"},
    }
    if protocol == "longest_chain":
        tables["consensus"]["parameters"] = {"block_interval_s": 30}
        tables["duration_s"] = 750
        tables["network"] |= {"update_interval_s": 150, "reconfiguration_interval_s": 150}
    return tables


def draw_medium(seed):
    """Return the cheapest kind of those scenarios that the limit for harmless runs cannot pay for."""
    committee = [{"on": "orbit", "count": 40, "select": "random"}]
    return draw_large(seed) | {"consensus": {"protocol": "hotstuff"}, "duration_s": 2, "committee": committee}


def small(seed):
    """Return a scenario of seven satellites, with a Δ that suits only the ideal network."""
    tables = draw_plain(seed)
    tables["consensus"]["delta_ms"] = 300
    tables["committee"][0]["count"] = 7
    return tables


def with_gossip(seed):
    tables = small(seed)
    tables["network"] |= {"dissemination": "gossip", "gossip": {"peers": 3}}
    return tables


def with_clients(seed):
    tables = small(seed)
    rate = random.Random(seed).choice([20, 200]) / (50 if tables["duration_s"] > 100 else 1)
    tables["workload"] = {"transaction_bytes": 4000}
    return tables | {"client": [{"at": "sat/s1/00/00", "transactions_per_s": rate}]}


def with_faults(seed):
    """The first blocks meet a fault that the others do not, or all meet one."""
    tables = small(seed)
    early = {"window_s": [0, tables["duration_s"] / 4]}
    faults = [
        {"kind": "partition", "target": ["replica/0", "replica/1", "replica/2"], **early},
        {"kind": "slow", "target": "all", "delay_ms": 200, **early},
        {"kind": "slow", "target": "all", "delay_ms": 50},
        {"kind": "crash", "target": "replica/6"},
    ]
    return tables | {"fault": [faults[seed % len(faults)]], "duration_s": 1.5 * tables["duration_s"]}


def compare(tables):
    """Return the first answer's figure and the run's own, as multiples of the full model's, and whether it warned.

    With clients, the figure is that of their wait.
    """
    result = with_cross_check(simulate(make_scenario(tables)), forced=False)
    rerun = result.cross_check.full
    measured = rerun or with_cross_check(result, forced=True).cross_check.full
    full = simulate(make_scenario(tables, measured.settings if measured else FULL))
    assert full.ok
    assert "short_timeout" not in [each.kind for each in full.caveats]
    metric = "propagation.t90_ms.p50" if result.consensus.reversals is not None else "running.finality_ms.p50"
    own_ms, full_ms = (attrgetter(rerun.times[0].metric if rerun else metric)(each) for each in (result, full))
    if rerun is None or not rerun.moves:
        return own_ms / full_ms, own_ms / full_ms, False
    if not rerun.moves_median:  # the answer then warns of the mean delay alone
        return own_ms / full_ms, result.propagation.mean_weighted_ms / full.propagation.mean_weighted_ms, True
    assert next(each for each in rerun.times if each.moves).prospect in answer(result).text
    return rerun.times[0].estimate_ms / full_ms, own_ms / full_ms, True


def is_close(ratio):
    return 1 / CLOSE <= ratio <= CLOSE


def check(draw, count, misses, needless):
    found = {}
    for seed in range(SEED, SEED + count):
        found[seed] = compare(draw(seed))
        print(f"{draw.__name__}({seed}): {found[seed]}", flush=True)
    assert sum(not is_close(told) for told, _, _ in found.values()) <= misses
    assert sum(warns and is_close(own) for _, own, warns in found.values()) <= needless


@pytest.mark.seeded
def test_the_first_answer_has_the_figure_of_the_full_model():
    check(draw_plain, count=sized(2, 40), misses=sized(0, 4), needless=sized(0, 2))


@pytest.mark.seeded
@pytest.mark.timeout(7200)
def test_it_has_it_at_the_size_of_a_paper():
    check(sized(draw_medium, draw_large), count=sized(1, 20), misses=sized(0, 2), needless=sized(0, 2))


def compare_study(seed, folder):
    """Yield for each variant whether it is marked if it must be, and its factor as a multiple of the true one."""
    tables = draw_plain(seed) | {"consensus": {"delta_ms": 10_000}, "duration_s": 6}
    vary = {"consensus.protocol": random.Random(seed).sample(["pbft", "hotstuff", "tendermint", "simplex"], 2)}
    first = run_study(make_scenario(tables), vary=vary, repeat=3, workers=1, out=folder / "first", cross_check=True)
    stored = json.loads((first.folder / "study.json").read_text())
    notes = [each for each in stored["caveats"] if each["kind"] in NETWORK_KINDS]
    option = re.search(r"add --set (.*)\.$", notes[0]["text"]) if notes else None
    changed = make_scenario(tables, option[1].split() if option else FULL)
    full = run_study(changed, vary=vary, repeat=3, workers=1, out=folder / "full")
    for variant, check in stored["cross_checks"].items():
        own_ms, full_ms = (
            [run["running.finality_ms.p50"] for run in study.runs.to_pylist() if run["variant"] == variant]
            for study in (first, full)
        )
        is_marked = any(variant in each["variants"] for each in notes)
        true = full_ms[check["repetition"] - 1] / own_ms[check["repetition"] - 1]
        yield is_marked or is_close(sum(full_ms) / sum(own_ms)), check["full"]["block"]["ratio"] / true


@pytest.mark.seeded
def test_a_study_marks_the_variants_that_are_off_and_has_their_factor(tmp_path):
    seeds = range(SEED, SEED + sized(1, 10))
    found = [each for seed in seeds for each in compare_study(seed, tmp_path / str(seed))]
    print(*found, sep="\n")
    assert len(found) == 2 * len(seeds)
    assert all(is_told for is_told, _ in found)
    assert sum(not is_close(told) for _, told in found) <= sized(0, 2)


@pytest.mark.parametrize("draw", [with_gossip, with_clients, with_faults])
@pytest.mark.ci_cases("with_faults")
def test_it_has_it_under_other_features_too(draw):
    """These samples are too small for new seeds, since about one in ten misses."""
    check(draw, count=sized(1, 8), misses=sized(0, 1), needless=sized(0, 1))


@pytest.mark.parametrize("transport", ["none", "tcp"])
def test_queues_on_idle_links_change_nothing(transport):
    tables = small(SEED) | {"workload": {"block_bytes": 1000}}
    settings = ["network.isl_rate_gbps=100", "network.transport.warm=true"][: 1 + (transport == "tcp")]
    settings += [f"network.transport.kind={transport}"]
    plain, queued = (
        simulate(make_scenario(tables, [*settings, f"network.model={each}"])) for each in ("latency", "links")
    )
    assert queued.propagation.t90_ms.p50 == pytest.approx(plain.propagation.t90_ms.p50, rel=0.02)
