"""Links carry every byte of a transport's messages, also those that fill up the previous message's last packet."""

import pytest

from quorbit import simulate
from tests.ideal import make_scenario


@pytest.mark.validate
@pytest.mark.parametrize("kind", ["tcp", "quic"])
@pytest.mark.parametrize("model", ["full", "links"])
def test_a_busy_connection_sends_all_its_bytes_over_the_links(tmp_path, model, kind):
    trace = tmp_path / "burst.csv"
    trace.write_text("at_s\n" + "".join(f"{0.5 + number / 200}\n" for number in range(20)), encoding="utf-8")
    tables = {
        "duration_s": 3,
        "constellation": "telesat_shell1",
        "ground_stations": ["London", "New York", "Tokyo"],
        "committee": [{"on": "ground"}],
        "client": [{"at": "gs/London", "to": "replica/0", "trace": str(trace)}],
        "network": {"model": model, "gsl_rate_mbps": {"up": 4}, "transport": {"kind": kind, "warm": True}},
        "consensus": {"protocol": "raft", "first_leader": 2, "parameters": {"window": 512, "propose_empty": False}},
        "workload": {"transaction_bytes": 10_000, "share": "none"},
    }
    result = simulate(make_scenario(tables))
    handed_bytes = sum(each["bytes"] for each in result.messages.to_pylist() if each["sender"] == 0)
    assert result.workload.final == 20
    assert result.replicas["sent_bytes"][0].as_py() == handed_bytes > 2 * 20 * 10_000
