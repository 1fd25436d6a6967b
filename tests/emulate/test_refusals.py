"""Where programs cannot run, and what scenarios cannot ask of them, is said in one sentence with its remedy."""

import errno
import sys
from pathlib import Path
from typing import Any

import pytest

from quorbit.cli import main
from quorbit.emulate.emulation import Emulation
from quorbit.emulate.isolation import IsolatedMember, IsolationError, MemberNetwork, refusal
from quorbit.emulate.requirements import check_for_emulation
from quorbit.scenario import ScenarioError
from quorbit.world.build import build_world
from tests.ideal import make_scenario
from tests.realtime.emulations import in_orbit

SLEEP = {"command": ["sleep", "1"]}


@pytest.mark.parametrize(
    ("step", "number", "contained", "remedy"),
    [
        ("user namespace", errno.EPERM, False, "sudo sysctl -w user.max_user_namespaces="),
        ("user namespace", errno.EPERM, True, "--security-opt seccomp=unconfined --device /dev/net/tun"),
        ("id map", errno.EPERM, False, "sudo sysctl -w kernel.apparmor_restrict_unprivileged_userns=0"),
        ("network namespace", errno.EPERM, False, "sudo sysctl -w kernel.apparmor_restrict_unprivileged_userns=0"),
        ("TUN device", errno.EACCES, False, "sudo chmod 0666 /dev/net/tun"),
        ("TUN device", errno.ENOENT, False, "sudo modprobe tun"),
        ("TUN device", errno.ENOENT, True, "--device /dev/net/tun"),
    ],
)
def test_each_refusal_names_its_remedy(step: str, number: int, contained: bool, remedy: str) -> None:
    sentence = refusal(step, number, contained=contained)
    assert remedy in sentence
    assert step in sentence


def test_other_systems_are_told_that_they_need_linux(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(sys, "platform", "darwin")
    with pytest.raises(IsolationError, match="needs Linux"):
        IsolatedMember(MemberNetwork("10.0.0.1", 16, 1500, 100, offload=True))


@pytest.mark.parametrize(
    ("programs", "more", "sentence"),
    [
        ([], {}, "program: missing"),
        ([SLEEP], {"fault": [{"kind": "blackhole", "target": "plane/s1/1"}]}, "does not support traffic dropped"),
        ([SLEEP], {"fault": [{"kind": "byzantine", "behaviour": "silent", "target": "replica/0"}]}, "cannot be made"),
        ([SLEEP, SLEEP], {}, "is taken"),
        ([SLEEP | {"at": "replica/9"}], {}, "replica"),
        ([SLEEP | {"at": "link/sat/s1/00/00~sat/s1/00/01"}], {}, "not on links"),
        ([SLEEP | {"name": "a/b"}], {}, "a name for a file"),
        ([{"command": []}], {}, "a list of texts"),
        (
            [SLEEP | {"install": {"sleep": "-", "ether": "apt install ether"}}],
            {},
            "ether: is not installed here: apt inst",
        ),
    ],
)
def test_mistakes_in_programs(programs: list[dict[str, Any]], more: dict[str, Any], sentence: str) -> None:
    with pytest.raises(ScenarioError, match=sentence):
        check_for_emulation(make_scenario(in_orbit(4, 5, *programs, **more)))


def test_programs_at_places_without_a_member_are_refused(tmp_path: Path) -> None:
    world = build_world(make_scenario(in_orbit(4, 5, SLEEP, SLEEP | {"name": "other", "at": "sat/s1/00/05"})))
    with pytest.raises(ScenarioError, match=r'program\[1\]\.at = "sat/s1/00/05": no member is there'):
        Emulation(world, tmp_path)


def test_wrong_commands(capsys: pytest.CaptureFixture[str], tmp_path: Any) -> None:
    assert main(["emulate"]) == 2
    assert main(["emulate", "smoke"]) == 2
    assert main(["emulate", "--enter", "0", "--out", str(tmp_path)]) == 2
    assert main(["emulate", "smoke", "--", "ping", "{address:9}"]) == 2
    missing, program, nothing, nobody = capsys.readouterr().err.splitlines()
    assert "{address:9}: the last node is 3" in nobody
    assert "SCENARIO" in missing
    assert "say what to run" in program
    assert "nothing runs in" in nothing
