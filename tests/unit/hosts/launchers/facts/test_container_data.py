"""The commands that move etcd's data out of its container run in Bash, with a fake of Docker."""

import subprocess
from dataclasses import replace
from pathlib import Path

import pytest

from requorum.etcd.config.compose.project import Created
from requorum.hosts.launchers.facts.discovery_errors import DiscoveryError
from tests.unit.hosts.launchers.facts.compose_reports import COMMAND, container, read, reported

FAKE_DOCKER = """docker() {
  case $* in
    'compose '*' config etcd') printf '    source: %s\\n    target: /data\\n' "$PWD/$mounted";;
    'stop kv-etcd-1') touch stopped;;
    'cp kv-etcd-1:/data/. -') [ -e stopped ] && tar -cC inside . && return "$copy_status";;
    'compose '*' up -d --no-deps etcd') rm -r inside;;
    *) return 1;;
  esac
}
"""


def remedy_for(created: Created) -> str:
    with pytest.raises(DiscoveryError) as raised:
        read(reported(volumes=[]), created)
    return raised.value.problem.remedy


def paste(directory: Path, before: str) -> int:
    commands = "\n".join(line for line in remedy_for(container()).splitlines() if line.startswith(" "))
    script = [
        FAKE_DOCKER,
        "mounted='my store' copy_status=0; mkdir -p inside/member; printf keys > inside/member/db",
        before,
        commands.replace("DIRECTORY", f"{directory}/my store"),
    ]
    return subprocess.run(["bash", "-c", "\n".join(script)], cwd=directory, check=False).returncode


@pytest.mark.parametrize("before", ["", "mkdir 'my store'"])
def test_the_directory_may_be_new_or_empty(tmp_path: Path, before: str) -> None:
    assert paste(tmp_path, before) == 0
    assert (tmp_path / "my store/member/db").read_text() == "keys"
    assert not (tmp_path / "inside").exists()


@pytest.mark.parametrize("before", ["mounted=other", "copy_status=1", "mkdir -p 'my store/member'"])
def test_the_container_stays_unless_the_next_one_gets_the_data(tmp_path: Path, before: str) -> None:
    assert paste(tmp_path, before) != 0
    assert (tmp_path / "inside/member/db").exists()


@pytest.mark.parametrize(("wal_dir", "copies"), [("/wal", 2), ("/data/wal", 1)])
def test_a_separate_wal_is_copied_too(wal_dir: str, copies: int) -> None:
    created = replace(container(), command=(*COMMAND, f"--wal-dir={wal_dir}"))
    assert remedy_for(created).count("docker cp") == copies


@pytest.mark.parametrize(
    "created", [replace(container(), tmpfs=("/data",)), container("/srv")], ids=["tmpfs", "unmounted"]
)
def test_no_command_is_printed_that_would_start_an_empty_store(created: Created) -> None:
    assert "docker " not in remedy_for(created)
