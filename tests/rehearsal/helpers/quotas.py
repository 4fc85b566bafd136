"""Fill a cluster's quota, and judge the repair."""

from contextlib import closing

from lab import Lab, LabError, wait
from lab.load import Load
from lab.parallel import in_parallel
from lab.writer import Write
from tests.rehearsal.helpers.hazards import write_conf
from tests.rehearsal.helpers.loads import LEASED
from tests.rehearsal.helpers.member_logs import assert_explained
from tests.rehearsal.helpers.runbook_runs import Done, assert_cluster_complete, left_behind, written

QUOTA, RAISED = 8 << 20, 64 << 20
VALUE = "x" * 200_000


def fill(lab: Lab, *, keys: int) -> list[Write]:
    """Write large values to this many keys in turn until the quota is exceeded. Return the writes that must remain."""
    last: dict[str, Write] = {}
    with closing(lab.client(lab.hosts[0], 20)) as client:
        for number in range(500):
            key = f"/app/blobs/{number % keys}"
            try:
                last[key] = Write(key, VALUE, client.put(key.encode(), VALUE.encode()), client.address)
            except LabError as error:
                if "space exceeded" not in str(error):
                    raise
                last.pop(key, None)  # etcd may have applied the write that it refused.
                return list(last.values())
    raise AssertionError("the quota was never exceeded")


def out_of_space(lab: Lab, *, is_live: bool) -> list[Write]:
    """Give every member a small quota, and exceed it with live data or else with old revisions."""
    writes = written(lab, 30)
    with closing(lab.client(lab.hosts[0], 20)) as client:
        for key in (f"/app/blobs/live-{number}" for number in range(QUOTA // len(VALUE) + 2 if is_live else 0)):
            writes.append(Write(key, VALUE, client.put(key.encode(), VALUE.encode()), client.address))
    for host in lab.hosts:
        write_conf(lab, host, "ETCD_QUOTA_BACKEND_BYTES", str(QUOTA))
    in_parallel(lambda host: lab.run(host, "systemctl restart etcd"), lab.hosts)
    lab.wait_healthy()
    writes += fill(lab, keys=2)
    wait.until(lambda: "NOSPACE" in lab.etcdctl(lab.hosts[0], "alarm list").stdout, "the alarm is raised", 15)
    assert_explained(lab, lab.hosts[0], "quota-full")
    return writes


def metric(lab: Lab, name: str) -> list[float]:
    """Return what each running etcd reports for a metric."""
    values = []
    for host in lab.hosts:
        with closing(lab.client(host)) as client:
            lines = client._request("GET", "/metrics")[1].decode().splitlines()
        values += [float(line.split()[1]) for line in lines if line.startswith(f"{name} ")]
    return values


def assert_quota(lab: Lab, quota: int) -> None:
    assert metric(lab, "etcd_server_quota_backend_bytes") == [quota] * len(lab.hosts)


def assert_repaired(done: Done, verdict: str, *steps: str) -> None:
    """Assert that a run has succeeded with this verdict, and that these steps have passed."""
    assert (done.exit, done.summary["verdict"]) == (0, verdict), done.output
    assert set(steps) <= done.passed_steps, done.output


def assert_complete(lab: Lab, writes: list[Write], load: Load | None = None) -> None:
    sent = [write for write in (load.writes if load else ()) if LEASED not in write.key]
    assert_cluster_complete(lab, [*writes, *sent])
    assert left_behind(lab) == []
