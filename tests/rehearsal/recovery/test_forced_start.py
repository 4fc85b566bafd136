"""Without a revision bump, the survivor itself runs with --force-new-cluster, which must not outlast the recovery."""

from contextlib import ExitStack
from itertools import pairwise

import pytest

from lab import Lab
from lab.writer import Write
from tests.rehearsal.conftest import Labs
from tests.rehearsal.helpers.hazards import LOST
from tests.rehearsal.helpers.interruptions import At, kill, paused
from tests.rehearsal.helpers.journals import step_name
from tests.rehearsal.helpers.killed_runs import changes
from tests.rehearsal.helpers.learners import keep_learner_in_raft_snapshot
from tests.rehearsal.helpers.loads import steady_load, unexpected_errors
from tests.rehearsal.helpers.runbook_runs import (
    assert_cluster_complete,
    assert_outcome,
    broken,
    left_behind,
    run,
    written,
)

pytestmark = pytest.mark.bump_revision(False)

SURVIVOR = "etcd-0"
OURS = "find /run/requorum-force* /run/systemd/system /etc/systemd/system -name '*requorum*' 2>/dev/null; true"
IS_FORCED = "grep -qa ETCD_FORCE_NEW_CLUSTER /proc/$(pidof etcd)/environ"
ELECTION_SECONDS = 2.5

SCRIPT_AND_YAML = r"""
echo 'force-new-cluster: false' >> /etc/etcd/etcd.conf.yml
printf '%s\n' '#!/bin/sh' 'set -e' 'exec /usr/bin/etcd --config-file=/etc/etcd/etcd.conf.yml' > /usr/local/bin/start-store
chmod 755 /usr/local/bin/start-store
mkdir -p /etc/systemd/system/etcd.service.d
printf '%s\n' '[Service]' Type=simple ExecStart= ExecStart=/usr/local/bin/start-store \
  > /etc/systemd/system/etcd.service.d/wrapper.conf
systemctl daemon-reload && systemctl restart --no-block etcd
"""
DOCKER_WITH_OPTIONS = r"""
old=$(systemctl show -p FragmentPath --value etcd_container)
systemctl disable --now etcd_container
options=$(sed -n 's|=/var/lib/etcd/|=/data|; s|=/etc/etcd/|=/tls/|; s/^ETCD_/-e &/p' /etc/etcd/etcd.conf | tr '\n' ' ')
sed "/^EnvironmentFile/d; s|:/var/lib/etcd/|:/data|; s|:/etc/etcd|:/tls|; s|--env-file=[^ ]*|$options|" "$old" \
  > /etc/systemd/system/store.service
rm "$old" /etc/etcd/etcd.conf
systemctl daemon-reload && systemctl enable --now store
"""


def reboot_before_the_forced_start_and_resume(lab: Lab, writes: list[Write], unit: str) -> None:
    """Where a variable cannot force etcd, files under /run do. A reboot removes them, and the fence then holds."""
    kill(lab, before=At("force_new_cluster", "StartEtcd"))
    assert "zzz-requorum-force.conf" in lab.run(SURVIVOR, f"systemctl show {unit} -p DropInPaths").stdout

    lab.reboot(SURVIVOR)
    assert lab.run(SURVIVOR, OURS).stdout == f"/etc/systemd/system/{unit}.service.d/requorum-fence.conf\n"
    assert "Assertion failed" in lab.run(SURVIVOR, f"systemctl start {unit}", check=False).stderr

    resumed = run(lab)
    assert_outcome(resumed, exit=0, outcome="recovered", verdict="lost")
    assert_cluster_complete(lab, writes)
    assert lab.run(SURVIVOR, OURS).stdout == ""
    assert lab.run(SURVIVOR, "grep -ail force /proc/$(pidof etcd)/{cmdline,environ}; true").stdout == ""


def test_yaml_behind_a_script_of_a_simple_unit(labs: Labs) -> None:
    lab = labs(layout="yaml")
    writes = written(lab, 20)
    lab.run(SURVIVOR, SCRIPT_AND_YAML)
    lab.wait_healthy()
    lab.break_hosts(LOST, "destroyed")
    reboot_before_the_forced_start_and_resume(lab, writes, "etcd")
    assert "\nforce-new-cluster: false\n" in lab.run(SURVIVOR, "cat /etc/etcd/etcd.conf.yml").stdout


def test_docker_with_options_and_other_paths_in_the_container(labs: Labs) -> None:
    lab = labs(topology="container")
    writes = written(lab, 20)
    lab.run(SURVIVOR, DOCKER_WITH_OPTIONS)
    lab.wait_healthy()
    lab.break_hosts(LOST, "destroyed")
    reboot_before_the_forced_start_and_resume(lab, writes, "store")


def test_the_forced_process_is_restarted_while_the_others_accept_writes(lab3: Lab) -> None:
    """It hands over the leadership, so no client waits for an election timeout. No later boot forces it again."""
    writes = broken(lab3, LOST, "destroyed")
    with ExitStack() as clients, paused(lab3, At("restart_survivor", "StopEtcd")) as recovery:
        lab3.run(SURVIVOR, IS_FORCED)
        load = clients.enter_context(steady_load(lab3, LOST))
    assert_outcome(recovery.done, exit=0, outcome="recovered", verdict="lost")
    assert lab3.run(SURVIVOR, IS_FORCED, check=False).returncode == 1
    assert unexpected_errors(load.failed) == []  # A write that is on its way to the old leader can be dropped.
    ends = [write.ended for write in load.writes if write.revision is not None]
    assert max(later - earlier for earlier, later in pairwise(ends)) < ELECTION_SECONDS

    lab3.reboot(*lab3.hosts)
    assert_cluster_complete(lab3, [*writes, *load.acknowledged])
    assert left_behind(lab3) == []


def test_a_rerun_removes_a_learner_that_has_outlasted_the_forced_start(labs: Labs) -> None:
    """The rerun finds the survivor stopped, so it learns of the learner only once it has started etcd."""
    lab = labs(release="trixie")
    writes = keep_learner_in_raft_snapshot(lab)
    lab.break_hosts(LOST, "destroyed")
    kill(lab, before=At("remove_learners", "RemoveMember"))
    lab.run(SURVIVOR, "systemctl stop etcd")
    done = run(lab)
    assert_outcome(done, exit=0, outcome="recovered", verdict="unfinished")
    assert "remove_learners_after_resume" in {step_name(change.step) for change in changes(done)}
    assert_cluster_complete(lab, writes)
    assert left_behind(lab) == []
