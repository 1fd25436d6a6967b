"""What `quorbit emulate` runs is kept in a scenario, and comes back from it."""

import pytest
from hypothesis import example, given, settings
from hypothesis import strategies as st

from quorbit.cli import main
from quorbit.scenario import load_scenario
from quorbit.scenario.programs import program_of

ARGUMENTS = st.text(st.characters(exclude_characters="\0", exclude_categories=["Cs"]), max_size=12)
SMOKE = load_scenario("smoke")


@pytest.fixture(scope="module")
def file(tmp_path_factory):
    return tmp_path_factory.mktemp("emulation") / "scenario.toml"


@pytest.mark.validate
@settings(max_examples=40)
@given(st.lists(ARGUMENTS))
@example(["-c", "\x1b[1m \x7f \u202e \r\n"])
@example(["x" * 5_000])
def test_every_argument_comes_back(file, arguments):
    program = program_of(["sh", *arguments])
    file.write_text(SMOKE.model_copy(update={"program": (program,)}).toml(), encoding="utf-8")
    assert load_scenario(file).program == (program,)


@pytest.mark.parametrize(
    ("command", "sentence"),
    [
        ([".."], "..: is not a program"),
        ([""], "an empty text: is not a program"),
        (["echo", "\udcff"], "must be UTF-8"),
    ],
)
def test_what_no_scenario_can_have_is_refused_before_it_runs(command, sentence, capsys):
    assert main(["emulate", "smoke", "--", *command]) == 2
    assert sentence in capsys.readouterr().err


def test_other_texts_are_still_for_people(capsys):
    assert main(["run", "smoke", "--set", 'title="\\u001b[1m"']) == 2
    assert main(["run", "smoke", "--set", 'title="\udcff"']) == 2
    control, bytes_ = capsys.readouterr().err.splitlines()
    assert "must not have control characters" in control
    assert "must be UTF-8" in bytes_
