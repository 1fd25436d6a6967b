"""The folders of releases: their versions, their commits, and the archives of what they stored."""

import re
import shutil
import stat
import tomllib
from pathlib import Path, PurePosixPath
from zipfile import ZIP_DEFLATED, ZipFile, ZipInfo

import tomli_w
from packaging.version import Version

from tests.releases.upgrade_steps import upgraded

RELEASES = Path(__file__).parent
INTERFACE = RELEASES / "interface"
COMMITS = {
    "0.1.0": "c8e8b305",
    "0.2.0": "ae17e356",
    "0.3.0": "d5315089",
    "1.0.0": "dcc574df",
    "1.1.0": "492c1aba",
    "1.2.0": "d7510b17",
    "1.3.0": "70831b17",
    "1.4.0": "d9e8544b",
    "1.5.0": "5b3fc410",
    "1.6.0": "04b71485",
    "1.7.0": "6776e555",
    "1.8.0": "2b175ab3",
    "1.9.0": "b18e1405",
    "1.10.0": "aa28bb24",
}
"""The commit of each version. The newest may be missing, because no commit can name itself: see `last_release`."""
UNIX = 3
"""The ZIP format's number for the system that made an entry."""


def find(pattern):
    """Return what matches `pattern` in the folder of any release, oldest first. Raises LookupError if nothing does."""
    found = sorted(RELEASES.glob(f"[0-9]*/{pattern}"))
    if not found:
        raise LookupError(f"no release has {pattern}")
    return sorted(found, key=lambda path: Version(path.relative_to(RELEASES).parts[0]))


def list_versions():
    """Return the versions that have been released, oldest first."""
    return [file.parent.name for file in find("stored.zip")]


def find_stored(pattern):
    """Return what matches `pattern` in the `stored.zip` of any release, as `find_packed` does."""
    return find_packed(find("stored.zip"), pattern)


def find_packed(archives, pattern):
    """Return the paths that the matching files and folders would have if each archive were a folder.

    The fixture `unpacked` turns them into real paths. Raises LookupError if nothing matches.
    """
    depth, found = len(PurePosixPath(pattern).parts), []
    for archive in archives:
        with ZipFile(archive) as opened:
            names = {PurePosixPath(*name.split("/")[:depth]) for name in opened.namelist()}
        found += [archive.with_suffix("") / name for name in sorted(names) if name.match(pattern)]
    if not found:
        raise LookupError(f"no archive has {pattern}")
    return found


def unpack_once(root, path):
    """Unpack the archive that holds `path`, such as `1.5.0/stored/study`, below `root`. Returns its path there."""
    inside = (RELEASES / path).relative_to(RELEASES)
    packed = Path(*inside.parts[: 1 if inside.parts[0] == "between" else 2])
    if not (root / packed).exists():
        shutil.unpack_archive(RELEASES / f"{packed}.zip", root / packed)
    if not (root / inside).exists():
        raise LookupError(f"{packed}.zip does not have {inside}")
    return root / inside


def copy_upgraded(folder, copy, until=None):
    """Copy a release's folder without its archive, and take the upgrade steps in its scenarios and study files."""
    shutil.copytree(folder, copy, ignore=shutil.ignore_patterns("stored.zip"))
    for file in copy.rglob("*.toml"):
        text = file.read_text(encoding="utf-8")
        tables = upgraded(tomllib.loads(text), folder.name, until)
        if tables != tomllib.loads(text):
            file.write_text(tomli_w.dumps(tables), encoding="utf-8")


def copy_for_user(copy, text=""):
    """Copy `interface/`, and into it each release that a path in `text` begins with, with `stored/` unpacked."""
    shutil.copytree(INTERFACE, copy, dirs_exist_ok=True)
    for version in {*re.findall(r"\b(\d+\.\d+\.\d+)/(?=[a-z])", text)}:
        copy_upgraded(RELEASES / version, copy / version)
        shutil.unpack_archive(RELEASES / version / "stored.zip", copy / version / "stored")


def pack(folder, archive):
    """Write a folder's files into a ZIP. With one version of zlib, its bytes depend only on their names and content."""
    names = sorted(file.relative_to(folder).as_posix() for file in folder.rglob("*") if file.is_file())
    with ZipFile(archive, "w") as opened:
        for name in names:
            entry = ZipInfo(name, date_time=(1980, 1, 1, 0, 0, 0))
            entry.create_system, entry.external_attr = UNIX, (stat.S_IFREG | 0o644) << 16
            opened.writestr(entry, (folder / name).read_bytes(), ZIP_DEFLATED, compresslevel=9)
