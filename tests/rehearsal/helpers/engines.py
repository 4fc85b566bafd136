"""Break and judge a cluster that runs under Docker or Podman."""

import re

from lab import Lab, compose, layout_files
from lab.parallel import in_parallel
from lab.spec import Host
from lab.writer import Write
from tests.rehearsal.helpers.runbook_runs import Done, assert_cluster_complete, assert_outcome, left_behind, written

WAIT_FOR_BOOT = "systemctl is-system-running --wait > /dev/null"


def is_compose(lab: Lab) -> bool:
    return lab.record.spec.topology == "compose"


def lose_quorum(lab: Lab, survivor: str) -> tuple[list[Write], list[Host]]:
    """Write keys and empty all members but one. Return the writes and the emptied hosts."""
    writes, lost = written(lab, 50), [host for host in lab.hosts if host.short != survivor]
    lab.break_hosts(lost, "destroyed")
    in_parallel(lambda host: lab.run(host, WAIT_FOR_BOOT, check=False), lost)
    return writes, lost


def etcd_processes(lab: Lab, host: str | Host) -> str:
    """Return the arguments and the environment of each etcd that runs once the host has booted."""
    return lab.run(
        host, f"{WAIT_FOR_BOOT}; for pid in $(pidof etcd); do cat /proc/$pid/{{cmdline,environ}}; done"
    ).stdout


def assert_comments_kept(lab: Lab) -> None:
    for host in lab.hosts:
        for path, text in layout_files.files(lab.record.spec, lab.hosts, host).items():
            assert re.findall("#.*", lab.run(host, f"cat {path}").stdout) == re.findall("#.*", text), (host.short, path)


def assert_no_foreign_secret(done: Done) -> None:
    """Assert that the other service's password is nowhere in the evidence. The backups contain the whole file."""
    assert compose.OTHER_SECRET not in done.output
    folder = done.journal.parent
    files = [path for path in folder.rglob("*") if path.is_file() and "backup" not in path.relative_to(folder).parts]
    assert [path for path in files if compose.OTHER_SECRET.encode() in path.read_bytes()] == []


def assert_recovered(lab: Lab, done: Done, writes: list[Write], *, verdict: str) -> None:
    assert_outcome(done, exit=0, outcome="recovered", verdict=verdict)
    assert_cluster_complete(lab, writes)
    assert left_behind(lab) == []
    assert_comments_kept(lab)
    assert_no_foreign_secret(done)


def assert_survives_recreation(lab: Lab, writes: list[Write]) -> None:
    """Create every container anew from the operator's files, and assert that the cluster is intact."""

    def recreate(host: Host) -> None:
        by_systemd = f"systemctl daemon-reload && systemctl restart {host.layout.unit}"
        lab.run(host, f"{compose.COMMAND} up -d --force-recreate" if is_compose(lab) else by_systemd, timeout=120)

    in_parallel(recreate, lab.hosts)
    lab.wait_healthy()
    assert_cluster_complete(lab, writes)
    assert left_behind(lab) == []
