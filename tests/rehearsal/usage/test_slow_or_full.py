"""A cluster that is slow or nearly full is noticed, its cause is named, and no member is given up for it."""

import re
from collections.abc import Iterator
from contextlib import ExitStack, closing, contextmanager
from functools import partial

import pytest

from lab import Lab, slowness, wait
from lab.client import Client
from lab.parallel import in_parallel
from requorum.etcd.api.metrics import RoundTrips, parse_metrics
from tests.rehearsal.conftest import Labs
from tests.rehearsal.helpers.hazards import write_conf
from tests.rehearsal.helpers.k3s_clusters import Cluster, Operator, read_blocks
from tests.rehearsal.helpers.killed_runs import changes
from tests.rehearsal.helpers.loads import steady_load
from tests.rehearsal.helpers.restores import kill_after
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


@pytest.mark.parametrize(
    "version",
    [
        pytest.param("", id="debian"),
        "3.2",
        "3.5.30",
    ],
)
def test_one_slow_disk_of_three_is_named_on_an_idle_cluster(labs: Labs, version: str) -> None:
    lab = labs(etcd=version)
    writes = written(lab, 20)
    move_to_shared_storage(lab, "etcd-1")
    before = pids(lab)
    with slowness.stalling(lab, ["etcd-1"], 2):
        checked = run(lab, "checks/")
        assert findings(checked, "failure", "warning") == {("disk-slow", "etcd-1")}
        assert_outcome(checked, exit=1, outcome="failed", verdict="degraded", says=["WAL syncs took over 512 ms"])
        assert sorted(checked.summary["healthy"]) == [lab.host("etcd-0").name, lab.host("etcd-2").name]
        refused = run(lab)
        assert findings(refused, "failure", "warning") == {("disk-slow", "etcd-1")}
        assert_outcome(refused, exit=6, outcome="refused", verdict="degraded", says=["[disk-slow]"])
    assert pids(lab) == before
    assert run(lab, "checks/").exit == 0, "the bad minute is over"
    assert_cluster_complete(lab, writes)


def test_a_slow_member_is_replaced_on_request_only_beside_fast_ones(lab3: Lab) -> None:
    writes = written(lab3, 20)
    move_to_shared_storage(lab3, "etcd-1", "etcd-2")
    name = lab3.host("etcd-2").name
    with slowness.stalling(lab3, ["etcd-2"], 1):
        with slowness.stalling(lab3, ["etcd-1"], 1):
            refused = run(lab3, "--replace", name)
            assert_outcome(refused, exit=6, outcome="refused", verdict="degraded", says=["[others-slow-too]"])
        done = run(lab3, "--replace", name)
        assert_outcome(done, exit=0, outcome="recovered", verdict="degraded", says=["Its disk is slow"])
    assert_cluster_complete(lab3, writes)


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


@contextmanager
def far_apart(lab: Lab, round_trip: float) -> Iterator[None]:
    with ExitStack() as stack:
        for host in lab.hosts:
            stack.enter_context(slowness.delaying(lab, host, round_trip / 4))  # It passes two such hosts twice.
        yield


def wait_for_round_trips(lab: Lab, recordings: int) -> None:
    """Wait until the last member has recorded its round trips this many more times, which it does every 30 seconds."""

    def read() -> RoundTrips:
        with closing(lab.client(lab.hosts[-1])) as client:
            peers = parse_metrics("\n".join(client.metrics())).round_trips.values()
        return RoundTrips(sum(peer.count for peer in peers), sum(peer.seconds for peer in peers))

    for _ in range(recordings):
        before = read()
        wait.until(lambda count=before.count: read().count >= count + 4, "two probes of two peers", 90, 1)
        after = read()
        print(f"etcd recorded {(after.seconds - before.seconds) / (after.count - before.count):.3f} s")


def test_members_that_are_80_ms_apart_pass(lab3: Lab) -> None:
    """etcd reports twice that round trip, which is more than its own alert and its default timers allow."""
    writes = written(lab3, 20)
    for host in lab3.hosts:
        write_conf(lab3, host, "ETCD_ELECTION_TIMEOUT", "1000")
        write_conf(lab3, host, "ETCD_HEARTBEAT_INTERVAL", "100")
    # etcd's figure is smoothed, and starts at zero. Without a longer distance at first, its mean would need many minutes.
    with far_apart(lab3, 0.2):
        in_parallel(lambda host: lab3.run(host, "systemctl restart etcd"), lab3.hosts)
        lab3.wait_healthy()
        wait_for_round_trips(lab3, 2)
    with far_apart(lab3, 0.08):
        wait_for_round_trips(lab3, 3)
        before = pids(lab3)
        checked = run(lab3, "checks/")
        assert (findings(checked, "failure"), checked.exit) == (set(), 0)
        assert "link-slow" in {code for code, _ in findings(checked, "warning")}
        assert_outcome(run(lab3), exit=0, outcome="healthy", verdict="healthy")
        assert pids(lab3) == before
    assert_cluster_complete(lab3, writes)


def test_the_past_passes_under_load(past3: Lab) -> None:
    """The witness keeps writing during each check."""
    for _ in range(3):
        checked = run(past3, "checks/")
        assert findings(checked, "failure", "warning") == set()
        assert [member["sync_count"] > 0 for member in checked.summary["performance"]["members"]] == [True] * 3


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


@pytest.mark.parametrize("topology", ["external", "container"])
def test_the_printed_commands_make_room(labs: Labs, topology: str) -> None:
    lab = labs(topology=topology)
    writes = written(lab, 20)
    limit_quota(lab)

    fill_to(lab, 0.82)
    warned = run(lab, "checks/")
    assert ({code for code, _ in findings(warned, "warning")}, warned.exit) == ({"quota-nearly-full"}, 0)
    assert "[quota-nearly-full]" in warned.flat
    [compaction] = read_blocks(warned.output)[:1]
    lab.run(compaction.host, compaction.lines[0])
    kill_after(lab, "Defragment", "--defragment")
    assert_outcome(run(lab, "--defragment"), exit=0, outcome="recovered", verdict="healthy")
    assert findings(run(lab, "checks/"), "failure", "warning") == set()

    fill_to(lab, 0.951)
    failed = run(lab, "checks/")
    assert ({code for code, _ in findings(failed, "failure")}, failed.exit) == ({"quota-nearly-full"}, 1)
    assert re.search(r"or 1[456] MB after a compaction", failed.flat)
    kill_after(lab, "Defragment")
    done = run(lab)
    print(done.output)
    assert_outcome(done, exit=0, outcome="recovered", verdict="unfinished", says=["drop all old revisions"])
    assert findings(run(lab, "checks/"), "failure", "warning") == set()
    assert_cluster_complete(lab, writes)


def test_the_past_is_defragmented_once(past3: Lab) -> None:
    writes = written(past3, 20)
    leave_free_pages(past3)
    before = pids(past3)
    planned = run(past3, "--plan", "--defragment")
    assert_outcome(planned, exit=0, outcome="plan", verdict="healthy", says=["3 changes"])
    done = run(past3, "--defragment")
    print(done.output)
    assert_outcome(done, exit=0, outcome="recovered", verdict="healthy")
    defragmented = [change.host for change in changes(done)]
    assert len(set(defragmented)) == len(defragmented) == 3
    with closing(past3.client(defragmented[-1])) as client:
        status = client.call("/maintenance/status")
    assert status["leader"] != status["header"]["member_id"], "The last member did not hand over its leadership."
    assert int(status["dbSize"]) < 50 << 20

    again = run(past3, "--defragment")
    print(again.output)
    assert_outcome(again, exit=0, outcome="healthy", verdict="healthy", says=["No member is worth defragmenting"])
    assert (changes(again), pids(past3)) == ([], before)
    assert_cluster_complete(past3, writes)


def leave_free_pages(lab: Lab) -> None:
    """Write a little more than is worth defragmenting under the default quota, and compact it away."""
    with closing(lab.client(lab.hosts[0], 60)) as client:
        for _ in range(115):
            client.put(b"/app/blob", b"x" * 1_000_000)
        client.put(b"/app/blob", b"x")
        revision = client.call("/maintenance/status")["header"]["revision"]
        client.call("/kv/compaction", revision=revision, physical=True)
    for host in lab.hosts:
        with closing(lab.client(host, 60)) as client:
            wait.until(partial(has_free_pages, client), "free pages", 60, 0.2)


def has_free_pages(client: Client) -> bool:
    client.put(b"/app/blob", b"x")  # Pages are released by a later commit.
    return int(client.call("/maintenance/status")["dbSizeInUse"]) < read_size(client) - 110_000_000


def test_k3s_has_the_same_findings(labs: Labs, tmp_path) -> None:
    cluster = Cluster.healthy(labs)
    operator = Operator(cluster, tmp_path)
    operator.init("etcd-0")
    cluster.stop("etcd-1")
    slowness.move_to_shared_storage(cluster.lab, "etcd-1", "/var/lib/rancher")
    cluster.lab.run("etcd-1", "systemctl start k3s")
    assert operator.requorum("check").returncode == 0
    with slowness.stalling(cluster.lab, ["etcd-1"], 2):
        for command, code in {"check": 1, "plan": 6}.items():
            done = operator.requorum(command)
            assert done.returncode == code
            assert set(re.findall(r"\[disk-slow\] (etcd-\d)", done.stdout)) == {"etcd-1"}
    cluster.assert_complete()
