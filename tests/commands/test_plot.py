"""`quorbit plot`: files for papers, and one sentence for each mistake."""

from pathlib import Path

import pytest

from quorbit import load_scenario, simulate
from quorbit.cli import main

MM = 72 / 25.4


@pytest.fixture(scope="module")
def run(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """A folder with a run in `runs/latest`."""
    folder = tmp_path_factory.mktemp("plots")
    simulate(load_scenario("smoke", ["duration_s=2"])).write(folder / "runs/latest")
    return folder


@pytest.fixture(autouse=True)
def here(run: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(run)


def test_without_a_figure_those_of_the_run_are_listed(capsys: pytest.CaptureFixture[str]) -> None:
    assert main(["plot"]) == 0
    listed = capsys.readouterr().out.splitlines()
    assert [line.split()[0] for line in listed] == ["finality", "propagation", "blocks", "messages", "lasers"]


@pytest.mark.validate
def test_a_file_without_a_figure_gets_the_latency_over_time(capsys: pytest.CaptureFixture[str]) -> None:
    assert main(["plot", "runs/latest", "-o", "unnamed.svg"]) == 0
    assert capsys.readouterr().out == "unnamed.svg\n"
    assert main(["plot", "blocks", "-o", "named.svg"]) == 0
    assert Path("unnamed.svg").read_bytes() == Path("named.svg").read_bytes()


@pytest.mark.parametrize("words", [["--block", "3"], ["--name", "height"], ["no_block"]])
def test_a_file_that_cannot_get_the_usual_figure_is_no_mistake(
    words: list[str], capsys: pytest.CaptureFixture[str]
) -> None:
    """Releases up to 1.8.0 exit with 0 here."""
    if words == ["no_block"]:
        crash = 'fault=[{kind="crash", target=["replica/0", "replica/1", "replica/2", "replica/3"], window_s=[0]}]'
        simulate(load_scenario("smoke", ["duration_s=1", crash])).write("no_block")
    assert main(["plot", *words, "-o", "unwritten.svg"]) == 0
    assert "warning: unwritten.svg is not written" in capsys.readouterr().err
    assert not Path("unwritten.svg").exists()


@pytest.mark.validate
def test_a_pdf_is_as_wide_as_a_column(capsys: pytest.CaptureFixture[str]) -> None:
    assert main(["plot", "finality"]) == 0
    assert capsys.readouterr().out == "finality.pdf\n"
    content = Path("finality.pdf").read_bytes()
    assert content.startswith(b"%PDF")
    box = content.partition(b"/MediaBox [ 0 0 ")[2].split()
    assert float(box[0]) == pytest.approx(88.9 * MM, abs=0.1)
    assert main(["plot", "runs/latest", "finality"]) == 0
    assert Path("finality.pdf").read_bytes() == content


@pytest.mark.parametrize(("name", "begins"), [("a.svg", b"<?xml"), ("a.PNG", b"\x89PNG")])
def test_other_formats_and_a_block(name: str, begins: bytes) -> None:
    assert main(["plot", "messages", "--block", "3", "--width", "120", "-o", name]) == 0
    assert Path(name).read_bytes().startswith(begins)


@pytest.mark.parametrize(
    ("arguments", "sentence"),
    [
        (
            ["forks"],
            "FIGURE: forks: this run has no such figure; it has finality, propagation, blocks, messages, lasers",
        ),
        (["runs/latest", "final"], "FIGURE: final: must be one of timeline, race, finality, propagation"),
        (["final"], "RUN: final: is neither a run nor one of timeline, race, finality, propagation"),
        (["studies/missing"], "RUN: studies/missing: no such folder"),
        (["finality", "--width", "wide"], "--width: wide: must be column, page, or 60 to 1000 (mm)"),
        (["finality", "-o", "a.gif"], "--out: a.gif: must end in .pdf, .svg, .png"),
        (["finality", "--block", "3"], "--block: goes with the figure messages"),
        (["messages", "--block", "x"], "--block: x: no block has this height or hash prefix"),
        (["finality", "-o", "no/a.pdf"], "--out: no/a.pdf: cannot be written: No such file"),
    ],
)
def test_mistakes_are_one_sentence(arguments: list[str], sentence: str, capsys: pytest.CaptureFixture[str]) -> None:
    assert main(["plot", *arguments]) == 2
    out, err = capsys.readouterr()
    assert out == ""
    assert f"quorbit plot: Invalid value for {sentence}" in err
    assert len(err.splitlines()) == 1
