"""Bring deleted keys back while clients write, from each source, and after a kill."""

import os
import signal
from contextlib import closing
from pathlib import Path

from lab.layouts import MEMBER_PIDS
from tests.rehearsal.conftest import Labs
from tests.rehearsal.helpers.killed_runs import started
from tests.rehearsal.helpers.runbook_runs import HANGS, Done, _in_base64, assert_outcome, folders, left_behind, run

SECRET = b"a value that must stay private"
PAUSE = """
import os, signal
from requorum.api import UNDELETE, Role, precondition, step

@step(76, "Pause before the keys are written", on=Role.CONTROL_NODE, when=UNDELETE)
def test_pause():
    with precondition("the rehearsal lets the run continue"):
        os.kill(os.getpid(), signal.SIGSTOP)
"""


def _expect(done: Done, outcome: str, *says: str, verdict: str = "undelete") -> Path:
    print(done.output)
    assert_outcome(done, exit=6 * (outcome == "refused"), outcome=outcome, verdict=verdict, says=says)
    return done.report.parent


def test_only_the_missing_keys_come_back(labs: Labs, tmp_path: Path) -> None:
    lab, output, pausing = labs(past=True), tmp_path / "output", tmp_path / "pausing.yaml"
    (tmp_path / "site/runbook").mkdir(parents=True)
    (tmp_path / "site/runbook/test_pause.py").write_text(PAUSE)
    pausing.write_text(f"{lab.inventory_path.read_text()}\nsteps: [site]\n")
    pids = [lab.run(host, "pidof etcd").stdout for host in lab.hosts]
    old = {b"/app/%c" % n: SECRET + bytes([n, 0, 255]) for n in range(256)}
    with closing(lab.client("etcd-0")) as client:
        leases = {key: client.grant(900) for key in (b"/app/l", b"/app/m", b"/app/n")}
        revision = max(client.put(key, value, leases.get(key, 0)) for key, value in old.items())
        lab.etcdctl("etcd-0", "snapshot save /root/old.db")
        lab.etcdctl("etcd-0", "del --prefix /app/")
        lab.etcdctl("etcd-0", f"lease revoke {leases[b'/app/m']:x}")
        options = "--undelete=/app/", f"--from-revision={revision}"

        with started(lab, *options, output=output, inventory=pausing) as process:  # leaving the block kills it
            assert os.WIFSTOPPED(os.waitpid(process.pid, os.WUNTRACED)[1]), output.read_text()
        assert left_behind(lab) == []
        lab.etcdctl("etcd-0", f"compact --physical {client.put(b'/later', b'kept')}")

        with started(lab, *options, output=output, inventory=pausing) as process:
            assert os.WIFSTOPPED(os.waitpid(process.pid, os.WUNTRACED)[1]), output.read_text()
            client.put(b"/app/c", b"newer")
            lab.etcdctl("etcd-0", f"lease revoke {leases[b'/app/n']:x}")
            process.send_signal(signal.SIGCONT)
            resumed = Done(process.wait(HANGS), output.read_text(), max(folders(lab)), 0)
        _expect(resumed, "recovered", "brought back: 253.", 'exist now: 1 ("/app/c")', "lease has ended: 2")
        assert f"Source: {lab.host('etcd-0').name}:/backup/etcd-snapshot-before" in resumed.flat
        expected = {key: old[key] for key in old.keys() - {b"/app/m", b"/app/n"}}
        assert {key: one.value for key, one in client.read_all(prefix=b"/app/").items()} == expected | {
            b"/app/c": b"newer"
        }
        assert client.read_all()[b"/later"].value == b"kept"
    assert "/app/l" in lab.etcdctl("etcd-0", f"lease timetolive --keys {leases[b'/app/l']:x}").stdout
    _expect(run(lab, *options), "healthy", "no key to bring back")

    lab.etcdctl("etcd-0", "del --prefix /app/")
    plan = _expect(run(lab, "--plan", *options), "plan", "replays the WAL")
    _expect(run(lab, *options, f"--plan-file={plan}", "-n2"), "recovered", "brought back: 254.")
    assert [lab.run(host, "pidof etcd").stdout for host in lab.hosts] == pids

    lab.etcdctl("etcd-0", "del --prefix /app/")
    options = "--undelete=/app/", f"--from-backup={lab.host('etcd-0').name}:/root/old.db"
    lab.run("etcd-2", "systemctl stop etcd")
    _expect(run(lab, *options), "recovered", "brought back: 254.")
    assert lab.run("etcd-2", MEMBER_PIDS, check=False).stdout == ""
    lab.run("etcd-1", "systemctl stop etcd")
    _expect(run(lab, *options), "refused", "No member responds", verdict="unproven")
    for folder in folders(lab):
        journal = (folder / "journal.jsonl").read_bytes()
        assert not any(form in journal for form in (SECRET, *_in_base64(SECRET)))
