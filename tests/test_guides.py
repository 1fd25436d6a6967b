"""What the pages for newcomers show is so: numbers, code, and where links lead.

`QUORBIT_REWRITE=1 pytest -m validate tests/test_guides.py` writes anew what the code of `docs/python.md` prints.
"""

import ast
import builtins
import json
import os
import re
import shlex
from contextlib import redirect_stdout
from datetime import UTC, datetime
from io import StringIO
from itertools import pairwise
from pathlib import Path
from statistics import geometric_mean

import pytest

from quorbit import load_scenario, run_study, simulate
from tests.cases import sized
from tests.network.element_files import element_file, orbits

ROOT = Path(__file__).parent.parent
PAGES = sorted([ROOT / "README.md", ROOT / "benchmarks/cases.md", *(ROOT / "docs").rglob("*.md")])


def anchors(page: Path) -> set[str]:
    """What can follow a # in a link to the page, as GitHub makes it of titles."""
    titles = re.findall(r"^#+ (.+)$", page.read_text(encoding="utf-8"), re.MULTILINE)
    return {re.sub(r"[^\w\- ]", "", title.lower()).replace(" ", "-") for title in titles}


@pytest.mark.parametrize("page", PAGES, ids=lambda page: page.stem)
def test_links_lead_somewhere(page: Path) -> None:
    for target in re.findall(r"\]\((?!https?:)([^)\s]+)\)", page.read_text(encoding="utf-8")):
        file, _, anchor = target.partition("#")
        there = page.parent / file if file else page
        assert there.exists(), target
        assert not anchor or anchor in anchors(there), target


def unknown_names(code: str) -> set[str]:
    """The names that some code uses, but neither imports nor defines."""
    used, known = set(), set(vars(builtins))
    for node in ast.walk(ast.parse(code)):
        match node:
            case ast.Name(name, ast.Load()):
                used.add(name)
            case (
                ast.Name(name) | ast.arg(name) | ast.FunctionDef(name) | ast.AsyncFunctionDef(name) | ast.ClassDef(name)
            ):
                known.add(name)
            case ast.alias(name, alias):
                known.add(alias or name.partition(".")[0])
    return used - known


def test_examples_import_what_they_use() -> None:
    """The API's pages show only signatures, and an excerpt of the starter has its imports there."""
    starter = " ".join((ROOT / "quorbit/starter/my_protocol.py").read_text("utf-8").split())
    unknown = {}
    for page in (each for each in PAGES if not each.name.startswith("api")):
        blocks = re.findall(r"^```py(?:thon)?\b.*?\n(.*?)^```$", page.read_text("utf-8"), re.DOTALL | re.MULTILINE)
        if names := unknown_names("".join(code for code in blocks if " ".join(code.split()) not in starter)):
            unknown[page.name] = names
    assert unknown == {}


def test_the_smallest_scenario_runs(tmp_path: Path) -> None:
    (shown,) = re.findall(r"^```toml\n(.*?)^```$", (ROOT / "README.md").read_text("utf-8"), re.DOTALL | re.MULTILINE)
    (tmp_path / "small.toml").write_text(shown, encoding="utf-8")
    assert simulate(load_scenario(tmp_path / "small.toml", set={"duration_s": 1})).ok


def test_satellites_from_a_file_fly_as_shown(tmp_path: Path) -> None:
    page = (ROOT / "docs/reference/files.md").read_text("utf-8")
    (shown,) = re.findall(r"^```toml\n(\[\[committee.*?)^```$", page, re.DOTALL | re.MULTILINE)
    (tmp_path / "mine.toml").write_text(shown, encoding="utf-8")
    start = datetime(2026, 1, 1, tzinfo=UTC)
    records = json.loads(element_file(tmp_path, start, orbits(start, 1, 36)).read_text())
    rows = [records[0].keys(), *(record.values() for record in records)]
    (tmp_path / "starlink.csv").write_text("\n".join(",".join(map(str, row)) for row in rows))
    assert simulate(load_scenario(tmp_path / "mine.toml", set={"duration_s": 1})).replicas.num_rows == 36


def test_programs_are_found_beside_their_scenario(tmp_path: Path) -> None:
    page = (ROOT / "docs/real-software.md").read_text("utf-8")
    (client,) = re.findall(r"^```toml\n(.*?)^```$", page, re.DOTALL | re.MULTILINE)
    (tmp_path / "client.toml").write_text(client, encoding="utf-8")
    (program,) = load_scenario(tmp_path / "client.toml").program
    assert program.command[1] == f"{tmp_path}/client.py"
    assert [event.name for event in program.event] == ["made", "heard"]
    (tmp_path / "kept").mkdir()
    (tmp_path / "kept/scenario.toml").write_text(load_scenario(tmp_path / "client.toml").toml(), encoding="utf-8")
    assert load_scenario(tmp_path / "kept/scenario.toml").program == (program,), "a stored run repeats it"


@pytest.mark.validate
def test_what_is_left_out_matters_as_much_as_the_page_says() -> None:
    page = (ROOT / "docs/limits.md").read_text(encoding="utf-8")
    tables = re.findall(r"^<!-- measured:.*?\n(.*?)^<!-- /measured", page, re.DOTALL | re.MULTILINE)
    assert len(tables) == 2
    for head, _, *rows in map(str.splitlines, tables):
        for row in rows[:: sized(3, 1)]:
            example = re.match(r"\| `(\w+_pbft)", row)
            scenario = load_scenario(example[1] if example else "smoke", settings(head) + settings(row))
            finality = simulate(scenario).consensus.finality_ms
            assert finality is not None
            assert row.endswith(f"| {finality.p50:.0f} ms |")


def settings(row: str) -> list[str]:
    """What follows each --set in a row of a table."""
    return [value for option, value in pairwise(shlex.split(row.replace("`", " "))) if option == "--set"]


@pytest.mark.validate
def test_a_dark_plane_costs_what_the_page_says() -> None:
    page = re.sub(r"\]\(\S+\)", "]", (ROOT / "docs/findings.md").read_text(encoding="utf-8"))
    (block,) = re.findall(r"^(quorbit run smoke .*?)^```", page, re.DOTALL | re.MULTILINE)
    stalls = re.findall(
        r"(PBFT|Tendermint|Alpenglow|Simplex|Jolteon)\b[^.]*?\sfor\s(\d+\.\d) s", page.partition(block)[2]
    )
    assert len(stalls) == 5
    for name, shown_s in sized(stalls[-1:], stalls):
        protocol, leaders = name.lower(), "recent_voters" if name == "Jolteon" else "in_turn"
        changes = {"consensus.protocol": protocol, "consensus.leaders": leaders}
        if protocol != "pbft":
            changes["duration_s"] = 30
        result = simulate(load_scenario("smoke", settings(block.replace("\\\n", "")), set=changes))
        assert f"{result.consensus.longest_pause_ms / 1e3:.1f}" == shown_s, protocol


@pytest.mark.validate
@pytest.mark.parametrize("protocol", ["pbft", "tendermint", "simplex", "minimmit", "jolteon", "hotstuff"])
@pytest.mark.ci_cases("jolteon")
def test_the_protocols_take_what_the_page_says_under_both_settings_of_tcp(protocol: str, tmp_path: Path) -> None:
    scenario = load_scenario("large_blocks", ["consensus.delta_ms=2000", f"consensus.protocol={protocol}"])
    vary = {"network.transport.restart_after_idle": [True, False]}
    runs = run_study(scenario, vary=vary, repeat=3, workers=1, out=tmp_path / "study").runs.to_pylist()
    default, tuned = (
        geometric_mean(run["running.finality_ms.p50"] for run in runs if run["variant"] == name)
        for name in ("true", "false")
    )
    row = rf"\| `{protocol}` \| {default:,.0f} ± \d+ \| {tuned:,.0f} ± \d+ \|"
    assert re.search(row, (ROOT / "docs/protocols.md").read_text(encoding="utf-8"))


PYTHON = ROOT / "docs/python.md"
PRINTED = {
    "own_satellites.py": ["36 blocks, final after 199 ms"],
    "own_energy.py": ["pbft     1.67 J (1.58 to 1.77)", "hotstuff 0.85 J (0.81 to 0.90)"],
    "own_study.py": [
        "  600 km:  -3.7 ms, with a standard deviation of 0.1 ms",
        " 1000 km:  +4.5 ms, with a standard deviation of 0.1 ms",
        " 1400 km: +12.7 ms, with a standard deviation of 0.3 ms",
    ],
}
"""The output of the examples that the page names, but does not show."""


def test_each_example_is_shown_or_named() -> None:
    page = PYTHON.read_text(encoding="utf-8")
    shown = re.findall(r'^```python\n(""".*?)^```$', page, re.DOTALL | re.MULTILINE)
    others = [file for file in (ROOT / "examples").glob("*.py") if file.name not in PRINTED]
    assert sorted(shown) == sorted(file.read_text(encoding="utf-8") for file in others)
    assert all(f"`examples/{name}`" in page for name in PRINTED)


@pytest.mark.validate
@pytest.mark.parametrize("name", PRINTED)
@pytest.mark.ci_cases("own_energy.py")
def test_the_named_examples_print_their_results(name, tmp_path, monkeypatch, capsys):
    monkeypatch.chdir(tmp_path)
    source = (ROOT / "examples" / name).read_text(encoding="utf-8")
    exec(compile(source, name, "exec", dont_inherit=True), {"__name__": "__main__"})
    assert capsys.readouterr().out.splitlines() == PRINTED[name]


@pytest.mark.validate
def test_the_code_prints_what_is_shown(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Blocks run one after the other, as in a notebook."""
    monkeypatch.chdir(tmp_path)
    names: dict[str, object] = {"__name__": "__main__"}

    def run(block: re.Match[str]) -> str:
        text = StringIO()
        with redirect_stdout(text):
            exec(compile(block[2], "shown", "exec", dont_inherit=True), names)
        return f"{block[1]}{text.getvalue()}```"

    page = PYTHON.read_text(encoding="utf-8")
    expected = re.sub(r"(^```python\n(.*?)^```\n\n```text\n).*?^```$", run, page, flags=re.DOTALL | re.MULTILINE)
    if os.environ.get("QUORBIT_REWRITE"):
        PYTHON.write_text(expected, encoding="utf-8")
    assert PYTHON.read_text(encoding="utf-8") == expected
