"""A mistake in a study file is one sentence with the key, its value and the remedy."""

import msgspec
import pytest

from quorbit.study.design.study_file import Study, read_study


def mistake_in(tmp_path, text):
    file = tmp_path / "mine.toml"
    file.write_text(text)
    with pytest.raises(ValueError, match=r"mine\.toml: \[study\]: ") as caught:
        read_study(file)
    return str(caught.value).partition("[study]: ")[2]


@pytest.mark.parametrize(
    ("text", "sentence"),
    [
        ('[study]\nscenario = "smoke"\nrepeat = "20"', 'repeat = "20": must be an integer, at least 1'),
        ('[study]\nscenario = "smoke"\nrepeats = 2', 'no key is called "repeats", did you mean "repeat"?'),
        ('[study]\nscenario = "smoke"\nset = [1]', 'set = [1]: must be a list such as ["duration_s=10"]'),
        ("[study]\nrepeat = 2", "scenario is missing; it must be a file or the name of an example, in quotes"),
        ('[[study]]\nscenario = "smoke"', "must be a single table"),
    ],
)
def test_a_mistake_names_its_remedy(tmp_path, text, sentence):
    assert mistake_in(tmp_path, text) == sentence


@pytest.mark.parametrize("key", [field.encode_name for field in msgspec.structs.fields(Study)])
def test_every_key_says_which_form_it_needs(tmp_path, key):
    scenario = "" if key == "scenario" else 'scenario = "smoke"'
    assert mistake_in(tmp_path, f"[study]\n{scenario}\n{key} = -1").startswith(f"{key} = -1: must be ")
