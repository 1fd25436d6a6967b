"""Runs with an application in virtual time: execution, the mempool, faults, and the check of state roots."""

from copy import replace

import pytest

from quorbit import ProtocolError, Result, ScenarioError, simulate
from quorbit.application import Context, FinalBlock, Ledger
from quorbit.consensus.messages import Content, content_of
from quorbit.consensus.protocols.pbft import Pbft
from quorbit.node.applications.ledger import LedgerParameters
from quorbit.node.protocol_registry import PROTOCOLS
from tests.ideal import make_scenario
from tests.simulation.client_runs import run, trace

CLIENTS = [{"at": f"lab/{i}", "to": f"replica/{i}", "transactions_per_s": 40} for i in (1, 2)]
FINAL = ["hotstuff", "mysticeti", *sorted(PROTOCOLS.keys() - {"longest_chain", "hotstuff", "mysticeti"})]
SLOW = {"model": "fixed", "delay_ms": 25.0}


def run_with(name, clients=CLIENTS, duration_s=0.4, **tables):
    application = {"name": name if name == "ledger" else f"tests.simulation.applications:{name}"}
    return run(clients, duration_s=duration_s, application=application, **tables)


def failed(result):
    return {check.name for check in result.safety.checks if not check.ok}


def roots_check(result):
    return next(check for check in result.safety.checks if check.name == "state roots")


def early_clients(folder, count=20):
    times = trace(folder, *(0.02 * number for number in range(count)))
    return [{"at": f"lab/{i}", "to": f"replica/{i}", "trace": times} for i in (1, 2)]


@pytest.mark.quick_cases(2)
@pytest.mark.parametrize("protocol", FINAL)
def test_each_transaction_is_applied_once_despite_a_restart(protocol, tmp_path):
    crash = {"kind": "crash", "target": "replica/3", "window_s": [0.25, 0.6]}
    n = 6 if protocol in ("minimmit", "alpenglow") else 4
    result, _ = run_with(
        "SameForAllClients",
        early_clients(tmp_path),
        6.0 if protocol == "gasper" else 2.0,
        protocol=protocol,
        n=n,
        network=SLOW,
        fault=[crash],
        expect={"progress_after_s": 1.0},
    )
    assert result.ok, result.safety.violations
    assert roots_check(result).applies
    # Both replicas take a transaction in at the same instant, so it is committed twice.
    found = result.application
    assert (found.succeeded, found.failed, found.duplicates) == (20, {}, 20)


@pytest.mark.parametrize(
    "tables",
    [
        {"workload": {"batches": {"max_delay_ms": 20}}},
        {"fault": [{"kind": "byzantine", "behaviour": "equivocate", "target": "replica/0"}]},
        {"fault": [{"kind": "byzantine", "behaviour": "censor", "target": "replica/0", "victims": "lab/1"}]},
        {"fault": [{"kind": "partition", "target": "replica/3", "window_s": [0.1, 0.6]}]},
    ],
    ids=["batches", "equivocation", "censor", "partition"],
)
def test_the_ledger_ends_in_the_state_of_all_transfers(tables, tmp_path):
    result, diary = run_with("ledger", early_clients(tmp_path), 2.0, protocol="jolteon", network=SLOW, **tables)
    assert result.ok, result.safety.violations
    ledger = Ledger(Context(LedgerParameters(), clients=2))
    transfers = [each for block in diary.final.values() for each in content_of(block.payload).transactions]
    ledger.apply(FinalBlock(1, 1, tuple(reversed(transfers))))
    assert [ledger.query("balance", name).data for name in (b"client-0", b"client-1")] == [b"999980"] * 2
    assert (result.application.succeeded, result.application.state_root) == (40, ledger.state_root().hex())


def test_the_transactions_of_a_stale_block_are_proposed_again(tmp_path):
    outage = {"kind": "outgoing_loss", "rate": 1.0, "target": "replica/3", "window_s": [0.1, 0.8]}
    result, diary = run_with("Journal", early_clients(tmp_path), 2.0, protocol="jolteon", network=SLOW, fault=[outage])
    final = {block.id for block in diary.final.values()}
    assert any(block.payload.count and block.id not in final for _, block in diary.proposals)
    assert (result.application.succeeded, result.application.duplicates) == (40, 0)


@pytest.mark.parametrize("workload", [{}, {"batches": {"max_delay_ms": 20}}], ids=["blocks", "batches"])
def test_content_adds_only_a_timestamp_to_the_size_of_a_proposal(workload):
    with_content, without = (
        run_with("Journal", workload=workload)[0],
        run(CLIENTS, duration_s=0.4, workload=workload)[0],
    )
    assert with_content.workload.final == without.workload.final > 10
    proposals = without.consensus.proposed_blocks * 3
    assert 0 < with_content.network.bytes - without.network.bytes <= 16 * proposals
    assert without.application is None
    assert "application" not in without.to_dict()


def test_refused_transactions_are_reported_and_are_no_backlog(tmp_path):
    result, _ = run_with("Mixed", early_clients(tmp_path)[:1], 0.7, workload={"block_max_bytes": 1000})
    assert result.workload.dropped == {"duplicate": 5, "invalid": 5, "too_large": 5}
    assert (result.application.succeeded, result.workload.backlog) == (5, 0)
    assert "5 of 20 transactions entered no mempool: the application's check refused them" in result.warnings


@pytest.mark.parametrize(("second_at_s", "share"), [(0.07, "all"), (0.3, "none")], ids=["shared", "committed"])
def test_a_replica_refuses_a_transaction_that_entered_elsewhere(second_at_s, share, tmp_path):
    clients = [
        {"at": "lab/0", "to": "replica/0", "trace": trace(tmp_path, 0.0)},
        {"at": "lab/1", "to": "replica/1", "trace": trace(tmp_path, second_at_s)},
    ]
    consensus = {"parameters": {"block_interval_ms": 150}}
    result, _ = run_with("SameForAllClients", clients, 0.6, workload={"share": share}, consensus=consensus)
    assert (result.workload.dropped, result.application.succeeded) == ({"duplicate": 1}, 1)


def test_a_full_mempool_refuses_transactions(tmp_path):
    burst = [{"at": "lab/0", "trace": trace(tmp_path, *[0.01] * 10)}]
    result, _ = run_with("ledger", burst, workload={"mempool_max_bytes": 1000})
    assert (result.workload.dropped, result.application.succeeded) == ({"mempool_full": 6}, 4)


class Forger(Pbft):
    """A leader that adds garbage, a transfer with a changed amount, and a repeated transfer to its blocks."""

    def has_valid_payload(self, block, parent):  # and voters that do not check
        return True

    def payload_for(self, parent):
        payload = super().payload_for(parent)
        honest = content_of(payload).transactions
        forged = [each for real in honest for each in (real[:71] + b"\x09" + real[72:], real, real, real[:100])]
        return replace(payload, content=Content(-5, tuple(forged)))


def test_forged_content_fails_validity_and_leaves_the_state_intact(tmp_path):
    clients = early_clients(tmp_path, 5)
    honest, forged = run_with("ledger", clients)[0], run_with("ledger", clients, protocol_class=Forger)[0]
    assert failed(forged) == {"validity"}
    assert (forged.application.failed, forged.application.duplicates) == ({"1": 10, "2": 10}, 10)
    assert forged.application.state_root == honest.application.state_root


def test_the_first_block_with_different_roots_is_named():
    result, diary = run_with("DivergesAtFive")
    block = diary.final[5].id.hex()
    assert failed(result) == {"state roots"}
    (violation,) = result.safety.violations
    assert violation.startswith(f"state roots: position 5 (block {block[:8]}): replica ")
    assert violation.endswith("the application is not deterministic")
    assert result.safety.first_violation.blocks == [block]
    assert 2 in result.safety.first_violation.replicas


def test_replies_must_agree_except_for_their_logs():
    assert "gave different replies" in run_with("RepliesDiffer")[0].safety.violations[0]
    assert run_with("LogsDiffer")[0].ok


def test_the_state_of_a_byzantine_replica_is_not_compared():
    silent = {"kind": "byzantine", "behaviour": "silent", "target": "replica/2"}
    assert run_with("DivergesAtOnce", fault=[silent])[0].ok


def test_a_single_replica_is_compared_only_with_its_own_replay():
    alone = {"clients": [], "n": 1, "consensus": {"parameters": {"block_interval_ms": 50}}}
    result, _ = run_with("InitialStateDiffers", **alone)
    assert not roots_check(result).applies
    assert any("the application got no transactions; a [[client]] submits some" in each for each in result.warnings)
    crash = {"kind": "crash", "target": "replica/0", "window_s": [0.1, 0.2]}
    (violation,) = run_with("InitialStateDiffers", fault=[crash], **alone)[0].safety.violations
    assert "before the first block" in violation
    assert "after its restart replica 0" in violation


def test_a_fork_is_not_blamed_on_the_application():
    split = {"kind": "partition", "target": ["replica/0", "replica/1"]}
    result, _ = run_with("Journal", duration_s=0.8, fault=[split], consensus={"quorum": 2}, protocol="tendermint")
    assert failed(result) >= {"agreement", "state roots"}
    assert result.safety.violations[-1].endswith("because they committed different blocks")


@pytest.mark.parametrize(
    ("name", "message"),
    [
        (
            "Raises",
            r"replica \d, apply\(position 3\) at [\d.]+ s: raised ZeroDivisionError.*applications.py:\d+, in apply",
        ),
        ("TooFewReplies", r"returned \[\], which is not a list with one Reply for each of \d transactions"),
        ("TextRoot", "state_root at 0 s: returned 'abc', which is not bytes"),
        ("CheckReturnsBool", "check at .* returned True, which is not a Reply"),
        ("GeneratesText", "a client, generate at .* returned 'abc', which is not bytes"),
        ("AheadOfTheChain", "last_position at 0 s: returned 3, which is not a position from 0 to 0"),
    ],
)
def test_a_broken_application_ends_the_run_with_one_sentence(name, message):
    with pytest.raises(ProtocolError, match=f"^application tests.simulation.applications:{name}, .*{message}"):
        run_with(name)


LABORATORY = {"committee": [{"on": "laboratory", "count": 4}], "network": SLOW, "duration_s": 0.3}


@pytest.mark.validate
def test_an_application_that_hangs_is_interrupted():
    scenario = make_scenario({**LABORATORY, "application": {"name": "tests.simulation.applications:Hangs"}})
    with pytest.raises(ProtocolError, match=r"^application .*apply\(position 1\).* has not returned within 0.5 s"):
        simulate(scenario, patience_s=0.5)


@pytest.mark.parametrize(
    ("changes", "message"),
    [
        ({"consensus.protocol": "longest_chain"}, "can take commits back"),
        ({"application.name": "leger"}, 'did you mean "ledger"'),
        ({"application.name": "no_such_module:App"}, "cannot be loaded"),
        ({"application.name": "pathlib:Path"}, "is not a subclass of quorbit.application.Application"),
        ({"application.name": "tests.simulation.applications:Incomplete"}, "does not define apply, state_root"),
        ({"application.parameters.balanse": 1}, 'application.parameters.balanse.* did you mean "balance"'),
        ({"application.parameters.balance": -1}, "application.parameters.balance = -1"),
        ({"workload.transactions_per_s": 5}, r"add a \[\[client\]\]"),
        ({"workload.block_bytes": 5000}, "use block_max_bytes"),
    ],
)
def test_mistakes(changes, message):
    with pytest.raises(ScenarioError, match=message):
        make_scenario({**LABORATORY, "application": {}}, set=changes)


def test_a_run_repeats_and_is_stored(tmp_path):
    first, second, other = (run_with("ledger", seed=seed)[0] for seed in (1, 1, 2))
    assert first.digest == second.digest
    assert first.application.state_root == second.application.state_root != other.application.state_root
    first.write(tmp_path)
    stored = Result.read(tmp_path)
    assert (stored.application, stored.scenario) == (first.application, first.scenario)


def test_a_single_transaction_reaches_the_leader_although_its_batch_was_lost(tmp_path):
    client = {"at": "lab/1", "to": "replica/2", "trace": trace(tmp_path, 0.0)}
    loss = {"kind": "outgoing_loss", "rate": 1.0, "target": "replica/2", "window_s": [0.05, 0.07]}
    result, diary = run_with("Journal", [client], fault=[loss])
    assert (result.application.succeeded, result.consensus.view_changes) == (1, 0)
    assert len(diary.of_kind("batch_request")) == 3
