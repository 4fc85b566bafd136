"""`sync FILE` reports a failed flush on a host with uutils. The kernel refuses to flush a FIFO, which provides the failure."""

import os
import shutil

import pytest

from requorum.hosts.facts.machine.requirements import MISSING
from requorum.remote.script import wrap
from requorum.remote.sync import SYNC_PROGRAM
from tests.unit.local_shell import LocalShell, stand_in

pytestmark = pytest.mark.skipif(not shutil.which("perl"), reason="needs perl")

FAKE_SYNC = """case $1 in
  --version) echo '%s' ;;
  -*) exit 1 ;;
  *) ls -d -- "$@" > /dev/null && echo 'flushed everything' ;;
esac"""


@pytest.fixture(params=["sync (uutils coreutils) 0.8.0", "sync 0.0.17"])
def run(request, tmp_path):
    """Return a function that runs a script as it is sent to a host, with a fake of uutils' sync."""
    shell = LocalShell(stand_in(tmp_path / "bin", "sync", FAKE_SYNC % request.param))
    (tmp_path / "a file").touch(mode=0o400)
    os.mkfifo(tmp_path / "fifo")

    def run_script(script):
        command, _ = wrap(f"cd {tmp_path}\n{script}", mark="mark", seconds=20, sudo=False, stdin=None, locked=False)
        return shell.run(command)

    return run_script


def test_only_the_named_files_and_directories_are_flushed(run):
    result = run("sync 'a file' .")
    assert result.exit == 0
    assert "flushed everything" not in result.stdout


@pytest.mark.parametrize(
    "script",
    ["sync . ./fifo 'a file'", f"find . -exec {SYNC_PROGRAM} {{}} +", f"find . -print0 | xargs -0 {SYNC_PROGRAM}"],
)
def test_a_failed_flush_is_reported(run, script):
    result = run(script)
    assert result.exit != 0
    assert "cannot flush ./fifo: Invalid argument" in result.stderr


def test_everything_is_flushed_without_operands(run):
    assert "flushed everything" in run("sync missing || sync").stdout


def test_everything_is_flushed_without_perl(run, tmp_path):
    stand_in(tmp_path / "bin", "perl", "exit 127")
    assert "flushed everything" in run("sync 'a file'").stdout


@pytest.mark.parametrize(("version", "is_needed"), [("sync (uutils coreutils) 0.8.0", True), ("sync (GNU) 9.1", False)])
def test_perl_is_required_only_where_a_failed_flush_would_go_unnoticed(tmp_path, version, is_needed):
    programs = stand_in(tmp_path / "bin", "sync", FAKE_SYNC % version)
    missing = LocalShell().run(f"PATH={programs}\n{MISSING}").stdout.split()
    assert "sed" in missing
    assert ("perl" in missing) == is_needed
