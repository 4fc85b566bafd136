"""Change the members of a healthy cluster on purpose: grow it, and move it to new hosts."""

import itertools
import json
import re
from collections.abc import Sequence
from pathlib import Path

from lab import flannel, masters
from lab.load import Load, numbered_writes
from lab.spare_hosts import copy_ca, inventory_of, take_out
from tests.rehearsal.helpers.interruptions import At, kill
from tests.rehearsal.helpers.killed_runs import changes
from tests.rehearsal.helpers.openshift_masters import configured_urls
from tests.rehearsal.helpers.runbook_runs import Done, assert_cluster_complete, assert_outcome, run, written

OLD = ("etcd-0", "etcd-1", "etcd-2")
NEW = ("etcd-3", "etcd-4", "etcd-5")
ELECTION_SECONDS = 3
"""An election takes up to twice the election timeout of one second. The rest is for a busy machine."""


def assert_planned(done: Done) -> None:
    assert_outcome(done, exit=0, outcome="recovered", verdict="unfinished")
    assert done.summary["point_of_no_return"], "The member list has changed."
    account = json.dumps(done.summary["account"])
    assert not re.findall(r".*(?:fail|damage|\blost\b|\bloss\b|\bgone\b).*", f"{done.output}\n{account}", re.IGNORECASE)


def test_a_cluster_grows_from_one_member_and_moves_to_new_hosts(labs, tmp_path: Path) -> None:
    """The move is killed once its survivor, which was the leader, has been removed. It is resumed without the flag."""
    lab = labs(members=7)
    take_out(lab, [host.short for host in lab.hosts[1:]])
    lab.power_off("etcd-6")
    before = written(lab, 50, ["etcd-0"])

    assert_planned(run(lab, inventory=inventory_of(lab, OLD, tmp_path / "three.yaml")))
    assert_cluster_complete(lab, before, OLD)

    lab.lead("etcd-0")
    both = inventory_of(lab, (*OLD, *NEW), tmp_path / "six.yaml")
    retire = ("--retire", ",".join(OLD))
    refused = run(lab, *retire, inventory=both)
    assert (refused.exit, "retire-only-ca-key" in refused.output) == (6, True), refused.output
    copy_ca(lab, to="etcd-3")
    kill(lab, *retire, inventory=both, after=At("fence"))
    assert_outcome(run(lab, "--abort", inventory=both), exit=0, outcome="aborted", verdict="unfinished")

    plan = run(lab, "--plan", *retire, inventory=both)
    assert plan.exit == 0, plan.output
    clients = [numbered_writes(lab, [name], f"/move/{name}/", 5) for name in (*OLD, *NEW)]
    with Load(clients, 0.05, pause_after_error=0.2) as load:
        approved = ("--plan-file", str(plan.report.parent / "plan.json"))
        killed = kill(lab, *retire, *approved, inventory=both, after=At("retire_member", "RemoveMember"))
        resumed = run(lab, inventory=both)
        load.wait_for(20)
    assert_planned(resumed)
    assert_cluster_complete(lab, [*before, *load.acknowledged], NEW)
    # There are six voters before the first removal, and so never fewer than three.
    shown = "\n".join(change.shown for done in (killed, resumed) for change in changes(done))
    commands = re.findall(r"^etcdctl (?:member )?(promote|move-leader|remove) ", shown, re.MULTILINE)
    assert commands == ["promote", "promote", "promote", "move-leader", "remove", "remove"]  # One result is unrecorded.
    times = sorted(write.ended for write in load.acknowledged)
    pause = max(later - earlier for earlier, later in itertools.pairwise(times))
    assert pause < ELECTION_SECONDS
    for name in OLD:
        lab.run(name, "test -s /var/lib/etcd/member/snap/db && ! pidof etcd")

    repeated = run(lab, *retire, inventory=both)
    assert_outcome(repeated, exit=0, outcome="healthy", verdict="healthy")
    assert repeated.summary["missing"] == []
    checked = run(lab, "checks/", inventory=inventory_of(lab, NEW, tmp_path / "new.yaml"))
    assert checked.exit == 0, checked.output


def test_clients_follow_a_move(labs, tmp_path: Path) -> None:
    """The masters and flanneld list only etcd-0 once the others are retired, and only those once it is retired in turn."""
    lab = labs(masters=2, nodes=1, flannel=True)
    masters.wait_ready(lab)
    flannel.wait_ready(lab)
    writes = written(lab, 20)

    def assert_moved(retired: Sequence[str], staying: Sequence[str]) -> None:
        assert_planned(run(lab, "--retire", ",".join(retired)))
        assert_cluster_complete(lab, writes, staying)
        for master in lab.record.masters:
            assert len(configured_urls(lab, master)) == len(staying)
        # The checks compare each client's endpoints with the members.
        checked = run(lab, "checks/", inventory=inventory_of(lab, staying, tmp_path / "edited.yaml"))
        assert checked.exit == 0, checked.output

    lab.lead("etcd-2")  # The survivor is then one of the retired members.
    assert_moved(retired=OLD[1:], staying=OLD[:1])
    for name in OLD[1:]:
        lab.run(name, "rm -r /var/lib/etcd/member")
    copy_ca(lab, to="etcd-1")
    assert_moved(retired=OLD[:1], staying=OLD[1:])
