"""Files replace old ones only when they are whole: tried with writers that fail, are killed, or come two at a time."""

import errno
import os
import signal
import subprocess
import sys
from pathlib import Path

import pytest

from quorbit.atomic_files import atomic_file, scratch_folder, write_atomically

STOPS_WITHIN = """
import sys, time
from pathlib import Path
from quorbit.atomic_files import staging_folder
with staging_folder(Path(sys.argv[1])) as unfinished:
    (unfinished / "a").write_text("half")
    print("writing", flush=True)
    time.sleep(600)
"""


def names(folder: Path) -> list[str]:
    return sorted(file.name for file in folder.iterdir())


def write_beyond_the_limit(file: Path) -> None:
    with atomic_file(file) as unfinished:
        unfinished.write_text("ne")
        raise OSError(errno.EFBIG, os.strerror(errno.EFBIG))


def test_a_pipe_gets_what_is_written():
    """Where it has no place in a folder: /dev/stdout leads to `pipe:[4711]`."""
    reading, writing = os.pipe()
    write_atomically(Path(f"/dev/fd/{writing}"), "whole")
    os.close(writing)
    with os.fdopen(reading) as pipe:
        assert pipe.read() == "whole"


def test_a_failed_writer_leaves_the_old_file(tmp_path):
    file = tmp_path / "page.html"
    write_atomically(file, "old")
    with pytest.raises(OSError, match="File too large"):
        write_beyond_the_limit(file)
    assert file.read_text() == "old"
    assert names(tmp_path) == ["page.html"]


def test_a_file_keeps_its_mode_and_a_link_its_target(tmp_path):
    file, link = tmp_path / "page.html", tmp_path / "link"
    write_atomically(file, "old")
    file.chmod(0o640)
    link.symlink_to(file)
    write_atomically(link, b"new")
    assert (file.read_text(), file.stat().st_mode & 0o777, link.is_symlink()) == ("new", 0o640, True)


def test_devices_can_be_written_to():
    write_atomically(Path("/dev/null"), "anything")


def test_what_a_killed_writer_left_goes_with_the_next_one_and_a_living_ones_stays(tmp_path):
    writers = [
        subprocess.Popen([sys.executable, "-c", STOPS_WITHIN, str(tmp_path)], stdout=subprocess.PIPE) for _ in range(2)
    ]
    try:
        for writer in writers:
            assert writer.stdout is not None
            assert writer.stdout.readline()
        assert len(names(tmp_path)) == 2
        writers[0].send_signal(signal.SIGKILL)
        writers[0].wait()
        write_atomically(tmp_path / "a", "whole")
        left = names(tmp_path)
        assert (tmp_path / "a").read_text() == "whole"
        assert len(left) == 2, "one of them still writes"
    finally:
        for writer in writers:
            writer.kill()
            writer.communicate()


def test_what_a_killed_process_left_among_temporary_files_goes_with_the_next_run(tmp_path, monkeypatch):
    monkeypatch.setattr("tempfile.tempdir", str(tmp_path))
    program = "import os; from quorbit.atomic_files import scratch_folder as made"
    killed = "with made(): os.kill(os.getpid(), 9)"
    environment = {**os.environ, "TMPDIR": str(tmp_path)}
    subprocess.run([sys.executable, "-c", f"{program}\n{killed}"], env=environment, check=False)
    (left,) = names(tmp_path)
    with scratch_folder() as first, scratch_folder() as second:
        assert names(tmp_path) == sorted([first.name, second.name])
        assert left not in (first.name, second.name)
    assert names(tmp_path) == []
