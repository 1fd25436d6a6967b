"""The table of releases is complete, and their archives are packed, searched and unpacked rightly."""

import os
import shutil

import pytest

from tests.releases import folders
from tests.releases.folders import COMMITS, RELEASES, copy_for_user, find, find_stored, list_versions, pack
from tests.releases.upgrade_steps import upgraded


def test_each_release_before_the_newest_has_its_commit():
    versions = list_versions()
    assert [*COMMITS] in (versions, versions[:-1])


def test_each_release_has_its_stored_data_in_an_archive():
    assert [file.parent for file in find("stored.zip")] == [file.parent for file in find("outcomes.json")]
    assert not [*RELEASES.glob("*/stored")]


def test_a_search_that_finds_nothing_fails(unpacked):
    for search, missing in ((find, "stored/*"), (find_stored, "*/missing.json"), (unpacked, "1.5.0/stored/missing")):
        with pytest.raises(LookupError):
            search(missing)


def test_upgrade_steps_reach_scenarios_and_study_files_but_no_stored_data(tmp_path, monkeypatch):
    monkeypatch.setattr(folders, "upgraded", lambda *_: {"upgraded": True})
    copy_for_user(tmp_path, "quorbit sweep 1.10.0/study.toml")
    files = [file for file in tmp_path.rglob("*.toml") if file.read_text(encoding="utf-8") == "upgraded = true\n"]
    assert {file.stem for file in files} == {"study", "large_signatures_hotstuff", "pool_longest_chain"}


@pytest.mark.parametrize(
    ("since", "until", "taken"),
    [("1.9.0", None, True), ("1.10.0", "2.0.0", True), ("1.9.0", "1.10.0", False), ("2.0.0", "2.0.0", False)],
)
def test_a_file_takes_only_the_steps_between_two_releases(since, until, taken):
    tables = {"committee": [{"on": "laboratory", "count": 4}], "network": {"model": "fixed", "delay_ms": 10}}
    assert ("mqtt" in upgraded(tables, since, until)) == taken


def test_an_archive_depends_only_on_names_and_content(tmp_path):
    files = {"run/result.json": b"{}\r\n", "run/protocol/__init__.py": b"", "study/runs.parquet": bytes(range(256))}
    for folder, names, mode, time_s in (("a", files, 0o644, 1e9), ("b", reversed(files), 0o700, 2e9)):
        for name in names:
            file = tmp_path / folder / name
            file.parent.mkdir(parents=True, exist_ok=True)
            file.write_bytes(files[name])
            file.chmod(mode)
            os.utime(file, (time_s, time_s))
        pack(tmp_path / folder, tmp_path / f"{folder}.zip")
    assert (tmp_path / "a.zip").read_bytes() == (tmp_path / "b.zip").read_bytes()
    shutil.unpack_archive(tmp_path / "a.zip", tmp_path / "again")
    assert {name: (tmp_path / "again" / name).read_bytes() for name in files} == files
