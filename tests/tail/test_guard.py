"""Real etcd judges the guard of an emptied host. It is a cluster of one, which would accept writes at once."""

from __future__ import annotations

import pytest

from requorum.changes.guard import EndGuard, StartGuard, TryStart
from tests.unit.local_shell import LocalShell

pytestmark = pytest.mark.always

SETUP = """set -e
ip link set lo up
for directory in /run /var/log /var/lib; do mount -t tmpfs none $directory; done
mkdir /run/lock
sleep 100 & holder=$!
echo "token $holder $(cut -d ' ' -f 22 /proc/$holder/stat)" > /run/lock/requorum.lock
await() { timeout 20 bash -c "until $1; do sleep 0.05; done"; }
"""


@pytest.fixture
def run(etcds, tmp_path):
    programs = max(etcds, key=lambda etcd: etcd.version).folder

    def run(start, script):
        changes = {"guard": StartGuard("host"), "try": TryStart("host", start, "true"), "end": EndGuard("host")}
        for name, change in changes.items():
            (tmp_path / name).write_text(change.script())
        (tmp_path / "all").write_text(f"{SETUP}PATH={programs}:$PATH\n{script}")
        result = LocalShell(alone=True).run(f"cd {tmp_path} && unshare --net bash all; exit")
        assert result.exit == 0, result.stderr
        return result.stdout

    return run


def test_no_etcd_elects_itself_until_the_guard_has_ended(run):
    run(
        "etcd --version && cd /run && while :; do ETCD_NAME=kv etcd --data-dir data; echo >> exits; done",
        """bash try
grep -az ETCD_NAME=kv /run/requorum-guard/process/environ
grep -azx data /run/requorum-guard/process/cmdline
[ /run/requorum-guard/process/cwd -ef /run ]
await '[ "$(wc -l < /run/exits)" -gt 20 ]'
if grep 'became leader' /var/log/requorum-start.log >&2; then exit 1; fi
bash end
await "grep -q 'became leader' /var/log/requorum-start.log"
""",
    )


def test_the_guard_spares_a_script_named_etcd_and_ends_with_a_marker(run):
    output = run(
        "/run/etcd",
        """printf '#!/bin/sh\\nsleep 0.3\\necho no licence\\nexit 1\\n' | install /dev/stdin /run/etcd
if bash try 2>&1; then exit 1; fi
kill $holder
for program in etcd 'etcdctl --command-timeout 20s member add m1 --peer-urls http://127.0.0.1:1'; do
    timeout 20 $program || [ $? = 137 ]
done
install -D /dev/null /var/lib/requorum/recovery.json
await '[ ! -e /run/requorum-guard ]'
""",
    )
    assert "No etcd process appeared after this start command: /run/etcd\nno licence" in output
