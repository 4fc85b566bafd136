"""Each restore that an operator types gets a new token. With the old IDs, a returning member could take the cluster over."""

import os
import re
import subprocess
from pathlib import Path

import pytest

from requorum.cli import main
from requorum.offline.salvage.rescue.bolt_writer import write_database
from tests.installs import PROJECT
from tests.unit.docs.shipped_steps import steps_of
from tests.unit.local_shell import stand_in


def type_restore(lines: str, directory: Path, program: str = "etcdutl") -> str:
    """Type the lines, and return the token that the program is given."""
    stand_in(directory / "bin", program, 'echo "$@"; exit 1')
    environment = {"PATH": f"{directory}/bin:{os.environ['PATH']}"}
    typed = subprocess.run(
        ["bash", "-c", lines], env=environment, cwd=directory, capture_output=True, text=True, check=False
    )
    [token] = re.findall(r"--initial-cluster-token[= ](\S+)", typed.stdout)
    return str(token)


def test_each_copy_of_the_runbook_has_a_new_token(tmp_path: Path) -> None:
    scripts = ["\n".join(step.by_hand) for step in steps_of("runbook")]
    [lines] = [script for script in scripts if "snapshot restore" in script]
    assert type_restore(lines, tmp_path) != type_restore(lines, tmp_path)


def test_the_compose_guide_has_one_token_for_each_restore(tmp_path: Path) -> None:
    guide = (PROJECT / "docs/guides/compose.md").read_text()
    [choose] = re.findall(r"`(token=.+?)`", guide)
    [restore] = re.findall(r"(?s)docker compose run .+?< /dev/null", guide)
    tokens = [type_restore(f"{choose}\n{restore}", tmp_path, "docker") for _ in range(2)]
    assert tokens[0] != tokens[1]


def test_inspect_prints_a_new_token_each_time(tmp_path: Path, capfd: pytest.CaptureFixture[str]) -> None:
    buckets = dict.fromkeys(b"alarm auth authRoles authUsers cluster key lease members members_removed".split(), ())
    write_database(tmp_path / "snapshot.db", buckets | {b"meta": [(b"consistent_index", bytes(8))]}, checksum=True)
    tokens = set()
    for _ in range(2):
        main(["inspect", str(tmp_path / "snapshot.db")])
        [line] = re.findall(r"etcdutl snapshot restore .+", capfd.readouterr().out)
        tokens.add(type_restore(line, tmp_path))
    assert len(tokens) == 2
