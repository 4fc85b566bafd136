"""Leave a learner in a member's Raft snapshot."""

from lab import Lab, wait
from lab.writer import Write
from tests.rehearsal.helpers.hazards import empty, healthy_with_writes, remove_member, start, write_conf
from tests.rehearsal.helpers.runbook_runs import written


def add_learner(lab: Lab) -> None:
    """Make etcd-2 a learner that has caught up. etcd-0 and etcd-1 stay voters."""
    remove_member(lab, "etcd-2")
    empty(lab, ["etcd-2"])
    where = lab.host("etcd-2")
    arguments = ("member", "add", where.etcd_name, f"--peer-urls={where.peer_url}", "--learner")

    def is_added() -> bool:
        """Try to add the learner. etcd may refuse for seconds after a removal, and a timed-out add may succeed."""
        done = lab.etcdctl("etcd-0", *arguments, check=False).returncode == 0
        return done or where.peer_url in lab.etcdctl("etcd-0", "member", "list", check=False).stdout

    wait.until(is_added, "a learner is added", 30)
    write_conf(lab, "etcd-2", "ETCD_INITIAL_CLUSTER_STATE", "existing")
    start(lab, ["etcd-2"])

    def has_caught_up() -> bool:
        client = lab.client("etcd-0")
        try:
            wanted = str(client.revision())
        finally:
            client.close()
        return f'"revision":{wanted},' in lab.etcdctl("etcd-2", "endpoint", "status", "-w", "json", check=False).stdout

    wait.until(has_caught_up, "the learner has caught up", 30)


def keep_learner_in_raft_snapshot(lab: Lab) -> list[Write]:
    """Make etcd-2 a learner that outlasts a forced start, which removes only those that were added in the WAL."""
    writes = healthy_with_writes(lab)
    for host in lab.hosts:
        lab.run(host, "echo ETCD_SNAPSHOT_COUNT=50 >> /etc/etcd/etcd.conf; systemctl restart etcd")
        lab.wait_healthy()
    add_learner(lab)
    return writes + written(lab, 100, ["etcd-0", "etcd-1"])
