"""The folders here hold programs and tests of users, which pytest must not find: the tests beside them run them."""

import subprocess

import pytest

from benchmarks.trees import check_out, last_release
from quorbit.node.protocol_source import unload_modules

collect_ignore_glob = ["*/*"]


@pytest.fixture(autouse=True)
def _free_module_names(tmp_path_factory):
    """Several tests load their own copies of the releases' modules."""
    yield
    unload_modules(tmp_path_factory.getbasetemp())


@pytest.fixture(scope="module")
def release(tmp_path_factory):
    """Check out a commit, by default the last release. Skips the test in a shallow clone or a source archive."""

    def checked_out(commit=None):
        try:
            return check_out(commit or last_release(), tmp_path_factory.mktemp("release"))
        except OSError, subprocess.CalledProcessError:
            pytest.skip("needs the project's git history")

    return checked_out
