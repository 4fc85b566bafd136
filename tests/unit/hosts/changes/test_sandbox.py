"""The sandbox's mounts, tested with a fake etcd. tests/real_etcd runs real ones."""

import os
import subprocess
from pathlib import Path

import pytest

from requorum.hosts.changes import sandbox
from requorum.remote.watch import with_watch
from tests.unit.local_shell import stand_in

ETCD = """exec python3 -c '
import os, socket, sys
os.listdir(sys.argv[sys.argv.index("--data-dir") + 1] + "/member/snap")
server = socket.create_server(("127.0.0.1", 2379))
while True: server.accept()[0].close()
' "$@"
"""
VERSION = '[ "$1" != --version ] || exec echo "etcd Version: 3.4.23"'
SCRIPT = """
mount --make-rshared / && mount -t tmpfs tmpfs /mnt
mkdir -p /mnt/data/member/{{snap,wal}} && echo db > /mnt/data/member/snap/db
tool() {{ type -P "$1"; }}
ask() {{ cat /mnt/data/member/snap/db; }}
{same}
{stop}
{inside}
act() {{
{prepare}
{copy}
{answer}
cat "$scratch/answer"
}}
(act); code=$?
grep -c ' /mnt ' /proc/self/mountinfo
ls -A {scratch} 2>/dev/null
exit $code
"""


@pytest.mark.skipif(os.geteuid() != 0, reason="needs root: the sandbox etcd gets its own namespaces")
@pytest.mark.parametrize("directory", ["/mnt/backup/etcd-scratch-r1", "/mnt/etcd-scratch-r1"])
def test_a_backup_directory_below_mnt_on_a_host_with_shared_mounts(tmp_path: Path, directory: str) -> None:
    """systemd makes mounts shared, and unshare of util-linux 2.23 (RHEL 7) leaves them so. A mount must not leak to the host."""
    tools = stand_in(tmp_path / "bin", "etcd", f"{VERSION}\n{ETCD}")
    stand_in(tools, "systemctl", "")
    stand_in(tools, "etcdctl", "")
    stand_in(tools, "unshare", 'exec /usr/bin/unshare --propagation unchanged "$@"')
    data = "/mnt/data"
    script = SCRIPT.format(
        same=sandbox.SAME, stop=sandbox.STOP, inside=sandbox.INSIDE, prepare=sandbox.prepare(directory, data, "3.4.23", 0),
        copy=sandbox.copy(f"{data}/member/snap", f"{data}/member/wal"), answer=sandbox.answer(), scratch=directory,
    )  # fmt: skip
    result = subprocess.run(
        ["/usr/bin/unshare", "--mount", "bash", "-c", with_watch(script)],
        capture_output=True, text=True, check=False, timeout=60, env={"PATH": f"{tools}:/usr/sbin:/usr/bin:/sbin:/bin"},
    )  # fmt: skip
    assert (result.returncode, result.stdout) == (0, "db\n1\n"), result.stderr
