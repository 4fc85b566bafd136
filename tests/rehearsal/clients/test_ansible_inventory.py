"""The Ansible group [etcd] follows the member list. In the end, the file is identical to the original."""

from collections.abc import Callable
from pathlib import Path

import pytest

from lab import Lab, masters
from lab.spec import ON_MASTERS
from requorum.common.parsing.urls import HIDDEN
from tests.ansible_core import Ansible, assert_left
from tests.rehearsal.helpers.ansible_inventories import LOST, SURVIVOR, Inventories
from tests.rehearsal.helpers.killed_runs import Point, stopped
from tests.rehearsal.helpers.runbook_runs import (
    assert_cluster_complete,
    assert_outcome,
    broken,
    declared_lost,
    left_behind,
    not_undone,
    run,
)

INI = b"""# our cluster\x20\x20
[OSEv3:children]
masters
etcd

[OSEv3:vars]
ansible_user=root

[masters]
master-[0:1].example.com ansible_ssh_pass=hush

[etcd]\t# the first has the CA
\xe9 is invalid UTF-8 in a comment
etcd-[0:2].example.com   openshift_master=no \r
; the end""".replace(b"\xe9", b"# \xe9")

YAML = b"""---
all:
  children:
    OSEv3:
      vars: {ansible_user: root}
      children:
        masters:
          hosts:
            "master-[0:1].example.com":
        etcd:
          hosts:
            # the first has the CA
            etcd-0.example.com:
              etcd_ip: 192.0.2.1   # never used

            etcd-[1:2].example.com: {site: a}   # the others
        new_etcd: {}
"""

BY_RANGE = "[OSEv3:children]\nmasters\netcd\n\n[masters]\n{names}\n\n[etcd]\n{names} # all\n"
BY_RANGE_IN_YAML = """\
all:
  children:
    OSEv3:
      children:
        masters:
          hosts:
            {names}:
        etcd:
          hosts:
            {names}:   # all
"""


@pytest.mark.system("Ansible inventory, INI")
def test_two_hosts_lose_their_data(lab3: Lab, tmp_path: Path) -> None:
    """With an INI file: kill a run after it has edited the group, abort it, then run the full recovery."""
    inventories = Inventories(lab3, tmp_path, "hosts", INI)
    writes = broken(lab3, LOST, "destroyed")
    before = lab3.checksums()
    killed = Point("test_stop_survivor").reached
    stopped(lab3, "kill-group", killed, output=tmp_path / "killed.log", inventory=inventories.requorum)
    inventories.assert_survivor_alone()
    aborted = run(lab3, "--abort", inventory=inventories.requorum)
    restored = f"The group [etcd] in {inventories.ansible} will be restored."
    assert_outcome(aborted, exit=0, outcome="aborted", verdict="lost", says=[restored])
    inventories.assert_unchanged()
    assert not_undone(before, lab3.checksums(), ran_on=True) == []

    planned = run(lab3, "--plan", "-v", inventory=inventories.requorum)
    assert_outcome(planned, exit=0, outcome="plan", verdict="lost", says=[f"+{SURVIVOR} openshift_master={HIDDEN}"])
    assert "openshift_master=no" not in planned.output
    inventories.assert_unchanged()
    done = run(lab3, inventory=inventories.requorum)
    first = f"etcd-0.example.com, the first host of [etcd], is removed until it is a member again. {SURVIVOR}"
    assert_outcome(done, exit=0, outcome="recovered", verdict="lost", says=["3 of 3 members", first])
    assert f"etcd-0.example.com, etcd-1.example.com will be removed from [etcd] in {inventories.ansible}" in done.flat
    inventories.assert_unchanged()
    assert (done.copies / "ansible-inventory").read_bytes() == INI
    assert b"hush" not in done.journal.read_bytes()
    assert_cluster_complete(lab3, writes)
    assert left_behind(lab3) == []


@pytest.mark.parametrize(
    ("topology", "name", "content"),
    [
        *(
            pytest.param(one, "hosts", BY_RANGE, id=one, marks=pytest.mark.system("Ansible inventory, INI"))
            for one in ("colocated", "static-pod", "container")
        ),
        pytest.param(
            "static-pod",
            "hosts.yml",
            BY_RANGE_IN_YAML,
            id="static-pod-yaml",
            marks=pytest.mark.system("Ansible inventory, YAML"),
        ),
    ],
)
def test_other_topologies(labs: Callable[..., Lab], tmp_path: Path, topology: str, name: str, content: str) -> None:
    """The masters are in two groups. They leave [etcd] and stay in [masters]."""
    lab = labs(topology=topology)
    if topology in ON_MASTERS:
        masters.wait_ready(lab)
    names = lab.hosts[0].name.replace("-0", "-[0:2]")
    inventories = Inventories(lab, tmp_path, name, content.format(names=names).encode())
    writes = broken(lab, [host.short for host in lab.hosts[:2]], "destroyed")
    done = run(lab, inventory=inventories.requorum)
    gone = ", ".join(host.name for host in lab.hosts[:2])
    removal = f"{gone} will be removed from [etcd] in {inventories.ansible}"
    assert_outcome(done, exit=0, outcome="recovered", verdict="lost", says=["3 of 3 members", removal])
    inventories.assert_unchanged()
    assert_cluster_complete(lab, writes)
    assert left_behind(lab) == []


@pytest.mark.parametrize(
    "point",
    [
        Point("test_back_up_ansible_inventory"),
        Point("test_leave_group", 1),
        Point("test_leave_group", 2),
        Point("test_rejoin_group", 1),
        Point("test_rejoin_group", 2),
    ],
    ids=lambda point: f"{point.step}-{point.change}",
)
def test_killed_run_resumes(lab3: Lab, tmp_path: Path, point: Point) -> None:
    inventories = Inventories(lab3, tmp_path, "hosts", INI)
    writes = broken(lab3, LOST, "destroyed")
    stopped(lab3, "kill-group", point.reached, output=tmp_path / "killed.log", inventory=inventories.requorum)
    assert run(lab3, inventory=inventories.requorum).exit == 0
    inventories.assert_unchanged()
    assert_cluster_complete(lab3, writes)
    assert left_behind(lab3) == []


@pytest.mark.system("Ansible inventory, YAML")
def test_two_hosts_are_declared_lost_and_return_later(lab3: Lab, tmp_path: Path) -> None:
    """With a YAML file: the group lists only the survivor for as long as it is the only member."""
    inventories = Inventories(lab3, tmp_path, "hosts.yml", YAML, lost=True)
    writes = broken(lab3, LOST, "dead")
    assert_outcome(
        run(lab3, inventory=inventories.requorum), exit=0, outcome="recovered", verdict="lost", says=["1 of 3 members"]
    )
    inventories.assert_survivor_alone()
    alone = inventories.ansible.read_bytes()

    again = run(lab3, inventory=inventories.requorum)
    assert_outcome(again, exit=0, outcome="healthy", verdict="healthy")
    assert inventories.ansible.read_bytes() == alone
    checked = run(lab3, "checks/", inventory=inventories.requorum)
    assert "[etcd]" not in checked.output, checked.output

    lab3.boot(*LOST, wipe=True)
    done = run(lab3, inventory=inventories.requorum)
    assert_outcome(done, exit=0, outcome="recovered", verdict="unfinished", says=["3 of 3 members"])
    inventories.assert_unchanged()
    assert_cluster_complete(lab3, writes)
    assert run(lab3, "checks/", inventory=inventories.requorum).exit == 0


@pytest.mark.parametrize("change", [1, 2])
def test_abort_killed_while_restoring_the_group_resumes(lab3: Lab, tmp_path: Path, change: int) -> None:
    inventories = Inventories(lab3, tmp_path, "hosts", INI)
    broken(lab3, LOST, "destroyed")
    before = lab3.checksums()
    stopped(
        lab3,
        "kill-group",
        Point("test_stop_survivor").reached,
        output=tmp_path / "run.log",
        inventory=inventories.requorum,
    )
    point = Point("test_restore_group", change).reached
    stopped(lab3, "kill-group", point, "--abort", output=tmp_path / "abort.log", inventory=inventories.requorum)
    aborted = run(lab3, "--abort", inventory=inventories.requorum)
    assert_outcome(aborted, exit=0, outcome="aborted", verdict="lost")
    inventories.assert_unchanged()
    assert not_undone(before, lab3.checksums(), ran_on=True) == []


def test_degraded_cluster(lab3: Lab, tmp_path: Path) -> None:
    """With quorum, only the removed member leaves the group."""
    inventories = Inventories(lab3, tmp_path, "hosts.yml", YAML)
    declared_lost(lab3, ["etcd-1"], inventories.requorum)
    with inventories.requorum.open("a", encoding="utf-8") as file:
        file.write(f"ansible_inventory: {inventories.ansible}\n")
    writes = broken(lab3, ["etcd-1"], "dead")
    assert_outcome(run(lab3, inventory=inventories.requorum), exit=0, outcome="recovered", verdict="degraded")
    assert_left(inventories.before, Ansible(inventories.ansible), {"etcd-1.example.com"})
    lab3.boot("etcd-1", wipe=True)
    assert_outcome(run(lab3, inventory=inventories.requorum), exit=0, outcome="recovered", verdict="unfinished")
    inventories.assert_unchanged()
    assert_cluster_complete(lab3, writes)


def test_host_with_a_ca_copy_replaces_the_lost_first_host(lab3: Lab, tmp_path: Path) -> None:
    """It is moved to the top, where openshift-ansible expects the CA. It moves back when the first host returns."""
    copied = lab3.run("etcd-0", "tar -C /etc/etcd -c ca | base64 -w0").stdout
    lab3.run("etcd-2", "base64 -d | tar -C /etc/etcd -x", stdin=copied)
    inventories = Inventories(lab3, tmp_path, "hosts", INI)
    declared_lost(lab3, ["etcd-0"], inventories.requorum)
    with inventories.requorum.open("a", encoding="utf-8") as file:
        file.write(f"ansible_inventory: {inventories.ansible}\n")
    lab3.break_hosts(["etcd-0"], "dead")
    done = run(lab3, inventory=inventories.requorum)
    note = "etcd-2.example.com becomes the first. It also has the CA's key."
    assert_outcome(done, exit=0, outcome="recovered", verdict="degraded", says=[note])
    after = Ansible(inventories.ansible)
    assert after.direct["etcd"] == ["etcd-2.example.com", "etcd-1.example.com"]
    assert (after.direct["masters"], after.variables["etcd-2.example.com"]) == (
        inventories.before.direct["masters"],
        inventories.before.variables["etcd-2.example.com"],
    )
    checked = run(lab3, "checks/", inventory=inventories.requorum)
    assert "first host of [etcd]" not in checked.flat, checked.output
    lab3.boot("etcd-0", wipe=True)
    assert_outcome(run(lab3, inventory=inventories.requorum), exit=0, outcome="recovered", verdict="unfinished")
    inventories.assert_unchanged()


def test_pending_group_edit_is_found_later(lab3: Lab, tmp_path: Path) -> None:
    """The hosts rejoined through another control node. The group on this control node still lacks them."""
    inventories = Inventories(lab3, tmp_path, "hosts", INI, lost=True)
    broken(lab3, LOST, "dead")
    assert run(lab3, inventory=inventories.requorum).exit == 0
    lab3.boot(*LOST, wipe=True)
    assert run(lab3, reports=tmp_path / "elsewhere").exit == 0
    inventories.assert_survivor_alone()
    checked = run(lab3, "checks/", inventory=inventories.requorum)
    assert checked.exit == 1
    assert "etcd-0.example.com is a member but is not in [etcd]. A recovery removed it." in checked.flat
    done = run(lab3, inventory=inventories.requorum)
    assert_outcome(done, exit=0, outcome="recovered", verdict="unfinished", says=["has yet to be restored to [etcd]"])
    inventories.assert_unchanged()
    assert left_behind(lab3) == []


@pytest.mark.parametrize(
    ("name", "content", "says"),
    [
        ("hosts", b"[etcd]\netcd-[0:2.example.com\n", "hosts:2: expected a host name or a range"),
        ("hosts.yml", b"all:\n  hosts: [a]\n", "hosts.yml:2: expected a mapping"),
        ("hosts", b"[etcd]\netcd-0\netcd-1\netcd-2\n", "cannot be found in it"),
    ],
    ids=["ini", "yaml", "other-names"],
)
def test_bad_ansible_inventory_is_left_undone(lab3: Lab, tmp_path: Path, name: str, content: bytes, says: str) -> None:
    good = INI if name == "hosts" else YAML
    inventories = Inventories(lab3, tmp_path, name, good)
    original = inventories.ansible.read_bytes()
    inventories.ansible.write_bytes(content)
    writes = broken(lab3, LOST, "destroyed")
    done = run(lab3, inventory=inventories.requorum)
    assert_outcome(done, exit=1, outcome="failed", verdict="lost", says=[says, "Left undone on the control node"])
    assert_cluster_complete(lab3, writes)
    assert inventories.ansible.read_bytes() == content
    inventories.ansible.write_bytes(original)
    assert_outcome(run(lab3, inventory=inventories.requorum), exit=0, outcome="recovered", verdict="unfinished")
    assert left_behind(lab3) == []
