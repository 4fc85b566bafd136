"""Stopped members are started with the data that they have."""

import pytest

from lab import Lab
from lab.parallel import in_parallel
from lab.writer import Write
from requorum.hosts.survey.damage import SMALL_BYTES
from tests.rehearsal.conftest import Labs
from tests.rehearsal.helpers import restores
from tests.rehearsal.helpers.following import ask, follow
from tests.rehearsal.helpers.hazards import (
    LOST,
    assert_never_forced,
    empty,
    restarts,
    start,
    stop,
)
from tests.rehearsal.helpers.member_logs import assert_explained
from tests.rehearsal.helpers.runbook_runs import (
    assert_cluster_complete,
    assert_outcome,
    left_behind,
    run,
    written,
)


@pytest.mark.follows("member-stopped", "data-permissions")
def test_the_advice_of_a_check_starts_stopped_members(past3: Lab) -> None:
    """Only etcd-1 has the last writes, and it cannot open them."""
    stop(past3, ["etcd-0"])
    writes = written(past3, 20, LOST)
    stop(past3, LOST)
    empty(past3, ["etcd-2"])
    past3.run("etcd-0", "chmod 600 /var/lib/etcd/member/snap")
    past3.run("etcd-1", "chown -R root: /var/lib/etcd/member")
    start(past3, ["etcd-1"])
    assert_explained(past3, "etcd-1", "no-access")

    assert_never_forced(follow(past3, ask(past3, "check"), "member-stopped", "data-permissions"))
    assert_cluster_complete(past3, writes)
    assert left_behind(past3) == []


def stop_with_torn_page(lab: Lab, host: str) -> list[Write]:
    """Stop a member, and wipe a page that the survey does not read. Its log shows no crash yet."""
    for _ in range(SMALL_BYTES // 1_000_000):  # The survey would inspect smaller data.
        restores.put(lab, lab.host(host), b"filler", bytes(1_000_000))
    lab.etcdctl(host, "put torn-key $(head -c 9000 /dev/zero | tr '\\0' x)")
    writes = written(lab)
    lab.etcdctl(host, "defrag")
    stop(lab, [host])
    page = "$(($(grep -abo torn-key db | cut -d: -f1) / 4096))"
    lab.run(host, f"cd /var/lib/etcd/member/snap && dd if=/dev/zero of=db bs=4096 seek={page} count=1 conv=notrunc")
    return writes


def test_member_that_exits_on_its_data_is_replaced_by_the_next_run(lab3: Lab) -> None:
    writes = stop_with_torn_page(lab3, "etcd-2")
    members = lab3.etcdctl("etcd-0", "member list").stdout
    first = run(lab3)
    assert_outcome(first, exit=1, outcome="failed", verdict="degraded")
    assert first.failed_steps == {"start_members"}
    assert lab3.etcdctl("etcd-0", "member list").stdout == members
    assert_outcome(run(lab3), exit=0, outcome="recovered", verdict="degraded")
    assert_cluster_complete(lab3, writes)
    assert left_behind(lab3) == []


def test_hung_members_are_restarted(labs: Labs) -> None:
    lab = labs(topology="container")
    writes = written(lab, 20)
    in_parallel(lambda host: lab.run(host, "kill -STOP $(pidof etcd)"), lab.hosts[1:])
    restarts(lab, writes)


@pytest.mark.follows("member-exits")
def test_the_advice_for_a_rejected_setting_brings_the_member_back(past3: Lab) -> None:
    path = "/etc/etcd/etcd.conf"
    stop(past3, ["etcd-0"])
    past3.run("etcd-0", f"echo ETCD_SNAPSHOT_COUNT=many >> {path}")
    past3.run("etcd-0", past3.runtime.start, timeout=120)
    # The screen must name the setting, so that the operator can correct it.
    by_hand = {"ETCD_SNAPSHOT_COUNT": lambda: past3.run("etcd-0", f"sed -i '/=many$/d' {path}")}
    follow(past3, ask(past3, "recover"), "member-exits", by_hand=by_hand)
    past3.wait_healthy()
