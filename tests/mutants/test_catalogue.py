"""The catalogue of mutants fits the code: `make mutants` runs it."""

from pathlib import Path

from tests.mutants.catalogue import SAMPLE, catalogue

ROOT = Path(__file__).parents[2]


def test_each_mutant_changes_one_place_that_exists() -> None:
    misfits = [
        each.breaks for each in catalogue() if (ROOT / each.file).read_text(encoding="utf-8").count(each.old) != 1
    ]
    assert not misfits, "the code has changed: change `old` and `new` in catalogue.toml with it"


def exists(test: str) -> bool:
    file, _, function = test.partition("[")[0].partition("::")
    return (ROOT / file).exists() and (not function or f"def {function}(" in (ROOT / file).read_text(encoding="utf-8"))


def test_each_mutant_names_tests_that_exist() -> None:
    assert [test for each in catalogue() for test in each.tests if not exists(test)] == []


def test_the_sample_names_mutants_that_exist() -> None:
    assert set(SAMPLE) <= {each.breaks for each in catalogue()}
