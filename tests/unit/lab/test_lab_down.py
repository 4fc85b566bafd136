"""`down` removes a lab's directories."""

import subprocess
from functools import partial
from pathlib import Path

from lab import wait
from lab.cluster import _try_remove


def test_a_directory_is_removed_while_an_orphaned_child_writes_to_it(tmp_path: Path) -> None:
    directory = tmp_path / "ca"
    directory.mkdir()
    script = 'for n in {1..4000}; do echo key > "$1/$n" || exit 0; done 2> /dev/null'
    with subprocess.Popen(["bash", "-c", script, "-", str(directory)]) as child:
        wait.until(lambda: len(list(directory.iterdir())) > 100, "the child writes", within=20)
        wait.until(partial(_try_remove, directory), "the directory is removed", within=20)
        assert child.wait(10) == 0
    assert not directory.exists()
