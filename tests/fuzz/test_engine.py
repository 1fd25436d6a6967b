"""The engine against itself: what is combined is whole and varied, and a broken engine does not pass."""

import json
import tomllib
from collections import Counter
from concurrent.futures import Future
from pathlib import Path

import pytest

from quorbit.cli import main
from quorbit.fuzz import combine as combine_module
from quorbit.fuzz import engine as engine_module
from quorbit.fuzz.combine import combine
from quorbit.fuzz.draw import Tables, is_within_fault_bound
from quorbit.fuzz.engine import features_of, run_engine_campaign
from quorbit.fuzz.hash_worker import HashWorker
from quorbit.fuzz.shrink import shrink
from quorbit.fuzz.trial import Trial, attempt
from quorbit.network.delivery.delay_models import MODELS
from quorbit.network.spreading import DISSEMINATIONS
from quorbit.node.host import Host
from quorbit.node.protocol_registry import PROTOCOLS, load_protocol
from quorbit.node.random_streams import python_random
from quorbit.protocol import ProtocolFacts
from quorbit.scenario import make_scenario
from quorbit.scenario.fault_kinds import FAULTS

MANY = 60
MENU = [name for name in PROTOCOLS if name != "gasper"]
"""The protocols for which the seeds below were chosen. A longer list would draw other scenarios."""


def facts_of(tables: Tables) -> ProtocolFacts:
    return load_protocol(tables["consensus"]["protocol"]).facts


@pytest.mark.validate
@pytest.mark.full
def test_everything_on_the_menus_is_combined_within_what_protocols_must_bear() -> None:
    """Only what needs a file of its own is left out. A scenario repeats, whatever was drawn before it."""
    seen: Counter[str] = Counter()
    keys: set[str] = set()
    for protocols, number in [
        *((["gasper"], number) for number in range(4)),
        *((MENU, number) for number in range(MANY)),
    ]:
        tables = combine(protocols, 6, number)
        make_scenario(tables)
        assert is_within_fault_bound(tables, facts_of(tables))
        seen.update(features_of(tables))
        seen.update(fault["behaviour"] for fault in tables["fault"] if "behaviour" in fault)
        seen.update(fault["during"] for fault in tables["fault"] if "during" in fault)
        keys |= tables["network"].keys() | tables["workload"].keys() | tables["compute"].keys()
    wanted = {f'consensus.protocol = "{name}"' for name in PROTOCOLS}
    wanted |= {f'network.model = "{name}"' for name, model in MODELS.items() if model.file is None}
    wanted |= {f'network.dissemination = "{name}"' for name in DISSEMINATIONS}
    wanted |= {f'fault.kind = "{name}"' for name in FAULTS}
    wanted |= {"censor", "shadow", "belt", "epochs", "followers"}
    wanted |= {f'committee.on = "{name}"' for name in ("s1", "s2", "ground", "terrestrial", "laboratory")}
    assert sorted(wanted - seen.keys()) == []
    assert {"isl_buffer_mb", "processing_us_per_hop", "access_jitter_ms", "verification", "mempool_max_bytes"} <= keys
    assert combine(MENU, 6, MANY - 1) == tables


def test_stations_that_no_shell_talks_to_keep_their_places_in_the_committee() -> None:
    tables = combine(sorted(MENU), 77, 51)
    assert ("ground", "all") in [(each["on"], each["select"]) for each in tables["committee"]]
    assert is_within_fault_bound(tables, facts_of(tables))


@pytest.mark.validate
@pytest.mark.parametrize("number", [2, 8, 75])
def test_drawn_keys_do_not_shrink_the_committee(number: int) -> None:
    """These scenarios would otherwise have too few candidates for an epoch, or no station for a committee."""
    tables = combine(MENU, 1, number)
    assert any(block["on"] == "ground" for block in tables["committee"])
    assert not any(station.get("customer") for station in tables["ground_station"])
    assert is_within_fault_bound(tables, facts_of(tables))


def test_a_new_key_is_drawn_by_itself_and_changes_no_other(monkeypatch: pytest.MonkeyPatch) -> None:
    schema = {"properties": {"old_ms": {"type": "number"}, "seam": {"enum": ["closed", "open"]}}}
    newer = {"properties": {"new_us": {"type": "integer", "minimum": 5}, **schema["properties"]}}
    before: Tables = {}
    after: Tables = {}
    for table, keys in ((before, schema), (after, newer)):
        combine_module._fill_table(lambda name: python_random(1, name), 1.0, table, keys, "network")
    assert before.keys() == {"old_ms", "seam"}
    assert after == {**before, "new_us": after["new_us"]}
    assert 5 <= after["new_us"] <= 2_000


@pytest.mark.validate
def test_a_run_that_depends_on_the_order_of_a_set_is_found(
    tmp_path: Path, capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(engine_module, "MAX_CANDIDATES", 2)
    protocol = "tests.fuzz.mutants:HashingHotStuff"
    assert main(["fuzz", protocol, "--engine", "--seed", "3", "--runs", "1", "--out", str(tmp_path), "--json"]) == 1
    out, err = capsys.readouterr()
    failure = json.loads(out)["failure"]
    assert failure["checks"] == ["determinism"]
    assert tomllib.loads(Path(failure["scenario"]).read_text())["consensus"]["protocol"] == protocol
    assert f"repeat with: quorbit run {failure['scenario']}, with PYTHONHASHSEED=1 and 2" in err


class Here(HashWorker):
    """Runs scenarios in this process, where an engine can be broken."""

    def __init__(self, hash_seed: str) -> None:
        pass

    def submit(self, tables: Tables) -> Future[Trial]:
        future: Future[Trial] = Future()
        future.set_result(attempt(tables))
        return future

    def close(self) -> None:
        pass


@pytest.mark.validate
def test_an_engine_whose_nodes_never_crash_is_found(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(engine_module, "HashWorker", Here)
    monkeypatch.setattr(engine_module, "MAX_CANDIDATES", 5)
    monkeypatch.setattr(Host, "_crash", lambda host, nothing, due_ns: None)
    campaign, found = run_engine_campaign(["hotstuff"], seed=43, runs=1)
    assert min(campaign.failures) == 0
    assert found is not None
    tables, trial = found
    assert trial.failed == ("something happened",)
    assert "changed nothing" in trial.sentences[0]
    assert len(tables["fault"]) < len(combine(["hotstuff"], 43, 0)["fault"])


def test_what_a_scenario_says_without_need_is_left_out() -> None:
    tables = next(found for found in (combine(MENU, 6, number) for number in range(9)) if len(found["network"]) > 9)

    def fails(candidate: Tables) -> bool:
        return candidate["committee"] == tables["committee"] and "model" in candidate["network"]

    smallest = shrink(tables, fails, keys_too=True)
    assert smallest["network"].keys() == {"model"}
    assert smallest["compute"] == smallest["workload"] == {}
    assert smallest["consensus"].keys() == {"protocol", "delta_ms"}
    assert smallest["fault"] == []


def test_a_protocol_is_needed_only_without_engine(capsys: pytest.CaptureFixture[str]) -> None:
    assert main(["fuzz"]) == 2
    assert "name a protocol, or use --engine" in capsys.readouterr().err


def test_an_access_preset_keeps_its_jitter_under_store_and_forward() -> None:
    network = make_scenario(combine(["longest_chain"], 77, 53)).network
    assert (network.access_preset, network.store_and_forward, network.access_jitter_ms) == ("starlink_2025", True, 2.5)


@pytest.mark.validate
def test_a_trial_bears_the_faults_that_a_dish_adds() -> None:
    stations = [{"name": name, "dish": "starlink"} for name in ("London", "Paris", "Tokyo", "Sydney")]
    tables = {"constellation": "iridium", "ground_station": stations, "committee": [{"on": "ground"}]}
    tables |= {"duration_s": 0.3, "consensus": {"protocol": "pbft"}, "fault": [], "expect": {}}
    assert make_scenario(tables).fault
    assert attempt(tables).digest
