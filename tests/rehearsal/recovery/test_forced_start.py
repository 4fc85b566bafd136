"""Where a variable cannot force etcd, files under /run do. A reboot removes them, and the fence then holds."""

from collections.abc import Callable

import pytest

from lab import Lab
from lab.writer import Write
from tests.rehearsal.helpers.runbook_runs import assert_cluster_complete, assert_outcome, run, written
from tests.rehearsal.helpers.sabotage import LOST, sabotaged

pytestmark = pytest.mark.bump_revision(False)

Labs = Callable[..., Lab]
SURVIVOR = "etcd-0"
OURS = "find /run/requorum-force* /run/systemd/system /etc/systemd/system -name '*requorum*' 2>/dev/null; true"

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


def reboot_before_the_forced_start_and_resume(lab: Lab, writes: list[Write], unit: str, last_change: int) -> None:
    point = f"test_force_new_cluster[etcd-0.example.com] change {last_change}"
    killed = sabotaged(lab, {"point": point, "how": "after"})
    assert killed.returncode == -9, killed.stdout
    assert "zzz-requorum-force.conf" in lab.run(SURVIVOR, f"systemctl show {unit} -p DropInPaths").stdout

    lab.reboot(SURVIVOR)
    assert lab.run(SURVIVOR, OURS).stdout == f"/etc/systemd/system/{unit}.service.d/requorum-fence.conf\n"
    assert "Assertion failed" in lab.run(SURVIVOR, f"systemctl start {unit}", check=False).stderr

    resumed = run(lab)
    assert_outcome(resumed, exit=0, outcome="recovered", verdict="lost", says=["3 of 3 members"])
    assert_cluster_complete(lab, writes)
    assert lab.run(SURVIVOR, OURS).stdout == ""
    assert lab.run(SURVIVOR, "grep -ail force /proc/$(pidof etcd)/{cmdline,environ}; true").stdout == ""


def test_yaml_behind_a_script_of_a_simple_unit(labs: Labs) -> None:
    lab = labs(layout="yaml")
    writes = written(lab, 20)
    lab.run(SURVIVOR, SCRIPT_AND_YAML)
    lab.wait_healthy()
    lab.break_hosts(LOST, "destroyed")
    reboot_before_the_forced_start_and_resume(lab, writes, "etcd", 11)
    assert "\nforce-new-cluster: false\n" in lab.run(SURVIVOR, "cat /etc/etcd/etcd.conf.yml").stdout


def test_docker_with_options_and_other_paths_in_the_container(labs: Labs) -> None:
    lab = labs(topology="container")
    writes = written(lab, 20)
    lab.run(SURVIVOR, DOCKER_WITH_OPTIONS)
    lab.wait_healthy()
    lab.break_hosts(LOST, "destroyed")
    reboot_before_the_forced_start_and_resume(lab, writes, "store", 9)
