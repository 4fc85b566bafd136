"""A cluster that is slow or nearly full is noticed, its cause is named, and no member is replaced for it."""

from contextlib import ExitStack, closing

from lab import Lab, slowness
from lab.client import Client
from lab.parallel import in_parallel
from tests.rehearsal.helpers.hazards import write_conf
from tests.rehearsal.helpers.interruptions import At, kill
from tests.rehearsal.helpers.k3s_clusters import read_blocks
from tests.rehearsal.helpers.loads import steady_load
from tests.rehearsal.helpers.runbook_runs import Done, assert_cluster_complete, assert_outcome, run, written

QUOTA = 16 << 20


def findings(done: Done, *severities: str) -> set[tuple[str, str]]:
    print(done.output)
    listed = done.summary["performance"]["findings"]
    return {(one["code"], one["host"].partition(".")[0]) for one in listed if one["severity"] in severities}


def pids(lab: Lab) -> list[str]:
    return [lab.run(host, "pidof etcd").stdout for host in lab.hosts]


def move_to_shared_storage(lab: Lab, *hosts: str) -> None:
    for host in hosts:
        lab.run(host, "systemctl stop etcd")
        slowness.move_to_shared_storage(lab, host, "/var/lib/etcd")
        lab.run(host, "systemctl start etcd")
    lab.wait_healthy()


def test_one_slow_disk_of_three_is_named_on_an_idle_cluster(lab3: Lab) -> None:
    lab = lab3
    writes = written(lab, 20)
    move_to_shared_storage(lab, "etcd-1")
    before = pids(lab)
    with slowness.stalling(lab, ["etcd-1"], 2):
        checked = run(lab, "checks/")
        assert findings(checked, "failure", "warning") == {("disk-slow", "etcd-1")}
        assert_outcome(checked, exit=1, outcome="failed", verdict="degraded")
        assert sorted(checked.summary["healthy"]) == [lab.host("etcd-0").name, lab.host("etcd-2").name]
        refused = run(lab)
        assert findings(refused, "failure", "warning") == {("disk-slow", "etcd-1")}
        assert_outcome(refused, exit=6, outcome="refused", verdict="degraded", problems=["disk-slow"])
    assert pids(lab) == before
    assert run(lab, "checks/").exit == 0, "the bad minute is over"
    assert_cluster_complete(lab, writes)


def test_a_recovery_on_slow_disks_finishes(lab3: Lab) -> None:
    writes = written(lab3, 20)
    hosts = [host.short for host in lab3.hosts]
    move_to_shared_storage(lab3, *hosts)
    for host in hosts[1:]:
        lab3.run(host, "systemctl stop etcd && rm -r /var/lib/etcd/member")
    with slowness.stalling(lab3, hosts, 1):
        done = run(lab3)
        print(done.output)
        assert_outcome(done, exit=0, outcome="recovered", verdict="lost")
    assert_cluster_complete(lab3, writes)


def test_a_slow_link_is_named(lab3: Lab) -> None:
    written(lab3, 20)
    with slowness.delaying(lab3, "etcd-2", 0.3):
        checked = run(lab3, "checks/")
    assert findings(checked, "failure", "warning") == {("link-slow", "etcd-2")}


def test_a_member_without_cpu_is_named(lab3: Lab) -> None:
    with steady_load(lab3, ["etcd-0", "etcd-1"], each=4), slowness.starving(lab3, "etcd-1"):
        checked = run(lab3, "checks/")
    assert ("cpu-short", "etcd-1") in findings(checked, "failure", "warning")
    assert {host for _, host in findings(checked, "failure")} <= {"etcd-1"}


def fill_to(lab: Lab, share: float) -> None:
    """Rewrite one key until the largest database has this share of its quota."""
    with ExitStack() as stack:
        clients = [stack.enter_context(closing(lab.client(host, 20))) for host in lab.hosts]
        while (missing := share * QUOTA - max(map(read_size, clients))) > 0:
            clients[0].put(b"/app/blob", b"x" * (2000 + int(missing) // 40))


def limit_quota(lab: Lab) -> None:
    for host in lab.hosts:
        write_conf(lab, host, "ETCD_QUOTA_BACKEND_BYTES", str(QUOTA))
    restart = f"{lab.runtime.stop} && {lab.runtime.start}"
    in_parallel(lambda host: lab.run(host, restart), lab.hosts)
    lab.wait_healthy()


def read_size(client: Client) -> int:
    client.call("/maintenance/hash")  # This commits the backend, whose size is then current.
    return client.database_bytes()


def test_a_nearly_full_database_gets_room(lab3: Lab) -> None:
    """At the warning, the operator compacts and asks for a defragmentation. At the failure, a recovery does both."""
    lab = lab3
    writes = written(lab, 20)
    limit_quota(lab)

    fill_to(lab, 0.82)
    warned = run(lab, "checks/")
    assert ({code for code, _ in findings(warned, "warning")}, warned.exit) == ({"quota-nearly-full"}, 0)
    [compaction] = read_blocks(warned.output)[:1]
    lab.run(compaction.host, compaction.lines[0])
    assert_outcome(run(lab, "--defragment"), exit=0, outcome="recovered", verdict="healthy")
    assert findings(run(lab, "checks/"), "failure", "warning") == set()

    fill_to(lab, 0.951)
    failed = run(lab, "checks/")
    assert ({code for code, _ in findings(failed, "failure")}, failed.exit) == ({"quota-nearly-full"}, 1)
    kill(lab, after=At(change="Defragment"))
    done = run(lab)
    print(done.output)
    assert_outcome(done, exit=0, outcome="recovered", verdict="unfinished")
    assert findings(run(lab, "checks/"), "failure", "warning") == set()
    assert_cluster_complete(lab, writes)
