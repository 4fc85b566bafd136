"""The versions of etcd's programs are read while their container keeps restarting."""

from pathlib import Path

from requorum.hosts.facts.machine.system import _VERSIONS
from tests.unit.local_shell import LocalShell, stand_in


def test_container_that_starts_between_two_lookups_has_etcdctl(tmp_path: Path) -> None:
    shell = LocalShell(stand_in(tmp_path, "etcdctl", "echo 'etcdctl version: 3.5.16'"))
    fakes = f"""
tool() {{ [ -e {tmp_path}/etcd ] && echo {tmp_path}/$1 || ! touch {tmp_path}/etcd; }}  # only the first lookup fails
etcd_binary() {{ tool etcd; }}
etcd_version() {{ echo 3.5.16; }}
etcd_log() {{ echo 'etcd Version: 3.5.16'; }}
has_inspectable_image() {{ false; }}
of_image() {{ true; }}
"""
    assert {"etcd=3.5.16", "etcdctl=3.5.16"} <= set(shell.run(fakes + _VERSIONS, seconds=30).stdout.split())
