"""Steps for the Ansible inventory: keep its group [etcd] in line with the member list, so no playbook undoes the recovery."""

from pathlib import PurePosixPath

import requorum.internal as internal
from requorum.api import (
    ABORT,
    ACTS,
    Cluster,
    Host,
    Role,
    action,
    note_each,
    postcondition,
    precondition,
    record_backup,
    require,
    step,
)


@step(16, "Check the Ansible inventory", on=Role.ANSIBLE, when=ACTS, read_only=True)
def test_ansible_inventory(ansible: internal.AnsibleGroup) -> None:
    """The group [etcd] must be editable without guessing which entry is which host."""
    with precondition("every host that must leave [etcd] can be identified there"):
        require(ansible.problems())
    with precondition("the file has not changed since the survey"):
        require(ansible.check_unchanged())
    note_each(ansible.notes())


@step(26, "Back up the Ansible inventory", on=Role.ANSIBLE, when=ACTS)
def test_back_up_ansible_inventory(host: Host, ansible: internal.AnsibleGroup) -> None:
    """Copy the file, with its owner and mode, to the run's other copies on the control node."""
    with action(
        "copy the Ansible inventory",
        otherwise="Correct what was found on the control node, and rerun.",
    ) as executor:
        executor.apply(ansible.back_up())
    with postcondition("the copy is identical to the file"):
        if not ansible.manual_reason:
            assert host.file(str(ansible.copy)).sha256sum == ansible.surveyed.sha256
            record_backup(PurePosixPath(ansible.surveyed.path), ansible.copy, "the original Ansible inventory")


@step(34, "Remove hosts from the Ansible group", on=Role.ANSIBLE, when=ACTS)
def test_leave_group(ansible: internal.AnsibleGroup) -> None:
    """Remove the hosts that are no longer members from [etcd]. Nothing else in the file changes."""
    with precondition("the file has not changed since the survey"):
        require(ansible.check_unchanged())
    with action("edit the group [etcd]") as executor:
        executor.apply(ansible.remove_hosts())
    with postcondition("none of these hosts is in the group"):
        assert ansible.still_in() == []


@step(64, "Return hosts to the Ansible group", on=Role.ANSIBLE, when=ACTS)
def test_rejoin_group(ansible: internal.AnsibleGroup, cluster: Cluster) -> None:
    """Restore the hosts that are members again. Once all are back, the file is identical to the original."""
    with action("edit the group [etcd]") as executor:
        executor.apply(ansible.restore_hosts(cluster))
    with postcondition("every member that was removed from the group is back in it"):
        assert ansible.still_out(cluster) == []
    note_each(ansible.first_without_ca())
    note_each(ansible.disagreements(cluster), topic="manual-task")  # Requorum adds only hosts that it removed.


@step(100, "Restore the Ansible inventory", on=Role.ANSIBLE, when=ABORT)
def test_restore_group(ansible: internal.AnsibleGroup) -> None:
    """Undo step 34 before the markers are removed, so that an abort that is interrupted here can be resumed."""
    with action("restore the original group [etcd]") as executor:
        executor.apply(ansible.roll_back())
    with postcondition("every host that the recovery removed from the group is back in it"):
        assert ansible.still_out_after_rollback() == []
