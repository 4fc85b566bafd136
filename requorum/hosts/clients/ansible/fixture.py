"""The object behind the `ansible` fixture: the etcd group of the operator's Ansible inventory."""

from dataclasses import replace
from pathlib import Path

from requorum.common.problems import Problem
from requorum.hosts.changes.files import RemoveFile, WriteFile
from requorum.hosts.clients.ansible import edits
from requorum.hosts.clients.ansible.changes import (
    CopyLocalFile,
    EditLocalFile,
    RemoveUnfinishedLocalFile,
    WriteLocalCopy,
)
from requorum.hosts.clients.ansible.facts import BY_HAND, RECORD_NAME, AnsibleFile, Original, parse_record, read
from requorum.hosts.clients.ansible.groups import NotEditableError
from requorum.hosts.clients.ansible.inventory import GROUP
from requorum.hosts.diagnosis.preflight import certificates
from requorum.hosts.recovery.fixtures.cluster import Cluster
from requorum.hosts.recovery.run import Run
from requorum.remote import UnexpectedOutputError
from requorum.run.change import Change
from requorum.run.roles import CONTROL_NODE

_WRONG_CA = (
    "openshift-ansible expects the CA (/etc/etcd/ca) on the first host of the group. "
    "A scale-up would silently sign with another CA, which no member trusts."
)


def surveyed_file(run: Run) -> AnsibleFile | None:
    """Return the Ansible inventory as the survey read it; None if Requorum's inventory refers to none."""
    return run.local_state.get(AnsibleFile)


class AnsibleGroup:
    """The group [etcd] in the file that `ansible_inventory` refers to."""

    def __init__(self, run: Run) -> None:
        file = surveyed_file(run)
        if file is None:
            raise ValueError(f"{run.inventory.path} does not set `ansible_inventory`")
        self._run = run
        self.surveyed = file
        self._record_path = run.folder.parent / RECORD_NAME
        self.copy = run.backup_folder / "ansible-inventory"

    def __repr__(self) -> str:
        return str(self.surveyed.path)

    @property
    def manual_reason(self) -> str:
        """Why editing the file is left to the operator; empty if Requorum edits it."""
        return edits.manual_edit_reason(self.surveyed)

    @property
    def now(self) -> AnsibleFile:
        """The current file, which is simulated under `--plan`. Raises UnexpectedOutputError if it cannot be edited."""
        model = self._run.model
        if model is not None:
            return self._simulated(model.written)
        file = replace(read(self.surveyed.path, self._record_path.parent), known=self.surveyed.known)
        if not file.editable:
            raise self._not_editable(file.error or file.manual_reason, file.advice or BY_HAND)
        return file

    def _simulated(self, written: dict[str, str | None]) -> AnsibleFile:
        file = self.surveyed
        text = written.get(str(file.path))
        record_text = written.get(str(self._record_path))
        if record_text is not None:
            record = parse_record(record_text)
            is_new = file.record is None or file.record.sha256 != record.sha256
            saved = written.get(str(self._record_path.parent / record.copy))
            file = replace(file, record=record, original=saved or (file.text if is_new else file.original))
        return file if text is None else replace(file, text=text)

    def _not_editable(self, reason: str, advice: str) -> UnexpectedOutputError:
        return UnexpectedOutputError(
            CONTROL_NODE, expected=f"an editable group [{GROUP}] in {self}", found=reason, advice=advice
        )

    # Before the recovery

    @property
    def leaving(self) -> tuple[str, ...]:
        """The hosts whose members will be removed, or already have been."""
        run = self._run
        remaining = edits.remaining_hosts(run.inventory, run.survey, run.current_diagnosis)
        return tuple(name for name in run.inventory.host_names if name not in remaining)

    def problems(self) -> list[Problem]:
        """Return what prevents the group from being edited to follow the member list."""
        obstacles = edits.edit_obstacles(self._run.inventory, self.surveyed, self.leaving)
        if self.manual_reason and not obstacles:
            self._run.defer_if_assumed(f"the file is edited by hand: {self.manual_reason}")
        return [Problem("ansible-not-editable", "", obstacle, self.advice) for obstacle in obstacles]

    @property
    def advice(self) -> str:
        """The remedy for `problems`."""
        return self.surveyed.advice or (
            f"In {self}, give the host the same name as under etcd.hosts, or set its `ansible_host` or `etcd_ip`.\n"
            "Or remove `ansible_inventory` from Requorum's inventory, and edit the group by hand afterwards."
        )

    def notes(self) -> list[str]:
        """Return what the operator should know about the edit, or do instead of it."""
        if self.manual_reason:
            task = "No host has to be removed from it."
            if self.leaving:
                task = f"Remove {', '.join(self.leaving)} from [{GROUP}] by hand until they are members again."
            saved = f" Its original is {self._original_path(self.surveyed)}." if self.surveyed.record else ""
            return [f"{self} is not edited: {self.manual_reason.rstrip('.')}. {task}{saved}"]
        run = self._run
        ca_hosts = self._ca_hosts
        notes = edits.edit_notes(run.inventory, self.surveyed, self.leaving, run.current_diagnosis.joiners)
        removed, first = edits.first_after(run.inventory, self.surveyed, self.leaving, ca_hosts)
        if removed:
            note = f"{removed}, the first host of [{GROUP}], is removed until it is a member again. {first} becomes the first."
            if first in ca_hosts:
                notes.append(f"{note} It also has the CA's key.")
            else:
                notes.append(
                    f"{note} It is not known to have the key of the CA that the members trust. {_WRONG_CA} "
                    f"Before a scale-up, put {removed} first again, or copy /etc/etcd/ca to {first}."
                )
        return notes

    # Backing up and editing

    def back_up(self) -> list[Change]:
        """Return the change that backs up the file as this run found it."""
        file = self.surveyed
        return [] if self.manual_reason else [CopyLocalFile(CONTROL_NODE, str(file.path), str(self.copy), file.sha256)]

    def check_unchanged(self) -> list[Problem]:
        """Return a problem if the file has changed since the survey."""
        if self.manual_reason:
            self._run.defer_if_assumed("the file is edited by hand")
            return []
        if self.now.text == self.surveyed.text:
            return []
        return [Problem("ansible-changed", "", f"{self} was edited after the survey.", "Run the same command again.")]

    def remove_hosts(self) -> list[Change]:
        """Return the changes that remove the `leaving` hosts from the group."""
        if self.manual_reason:
            return []
        inventory = self._run.inventory
        current = self.now
        full_copy = self.copy.with_name("ansible-inventory-whole")
        file = edits.with_edits(inventory, current)
        save_original = list[Change]()
        if file.record and file.original != current.original:
            file = replace(file, record=replace(file.record, copy=str(full_copy)))
            save_original = [WriteLocalCopy(CONTROL_NODE, str(full_copy), file.original, mode="0600")]
        text, first = self._without(file, {*self.leaving, *edits.absent(inventory, file)})
        removed = edits.outside(file, text)
        record = edits.original_record(file, self._run.recovery, str(self.copy), removed, first)
        edit = _edit(file, text)
        # The record comes before the edit, so that an interrupted run can resume.
        return [*save_original, self._write(record), *edit] if edit else []

    def _write(self, record: Original) -> Change:
        return WriteFile(
            CONTROL_NODE, str(self._record_path), record.text(), mode="0600", is_generated=True, describes_run=True
        )

    def _update(self, record: Original) -> Change:
        """Return the change that writes the record, or deletes it once every host is back in the group."""
        return self._write(record) if record.out else RemoveFile(CONTROL_NODE, str(self._record_path))

    def restore_hosts(self, cluster: Cluster) -> list[Change]:
        """Return the changes that add the hosts of all members back to the group."""
        if self.manual_reason or (file := self.now).record is None:
            return []
        text, first = self._without(file, set(self._run.inventory.host_names) - self._members(cluster))
        record = replace(file.record, out=edits.outside(file, text), first=first)
        return [*_edit(file, text), self._update(record)]

    def still_out(self, cluster: Cluster) -> list[str]:
        """Return the members' hosts that a recovery has removed from the group and not added back."""
        if self.manual_reason:
            return []
        members = self._members(cluster)
        return [host for host in edits.taken_out(self._run.inventory, self.now) if host in members]

    def still_in(self) -> list[str]:
        """Return the `leaving` hosts that are still in the group."""
        if self.manual_reason:
            return []
        return [host for host in self.leaving if host not in edits.absent(self._run.inventory, self.now)]

    def _members(self, cluster: Cluster) -> set[str]:
        listed = cluster.survivor.read_facts("members").members
        return edits.voter_hosts(self._run.inventory, self._run.survey, listed)

    @property
    def _ca_hosts(self) -> set[str]:
        """The hosts that are known to have the key of the CA that the survivor trusts."""
        return certificates.ca_hosts(self._run.reached, self._run.reached[self._run.current_diagnosis.survivor])

    def _without(self, file: AnsibleFile, hosts: set[str]) -> tuple[str, str]:
        """Return the content without these hosts in the group, and the host that was moved to the top, if any."""
        try:
            first = edits.new_first_host(self._run.inventory, file, hosts, self._ca_hosts)
            return edits.edited(self._run.inventory, file, hosts, first), first
        except NotEditableError as error:
            raise self._edit_failed(file, error) from None

    def _original_path(self, file: AnsibleFile) -> Path:
        return self._record_path.parent / file.record.copy if file.record else self.copy

    def _edit_failed(self, file: AnsibleFile, error: NotEditableError) -> UnexpectedOutputError:
        return self._not_editable(str(error), f"{BY_HAND} The original is {self._original_path(file)}.")

    # Rolling back

    @property
    def needs_rollback(self) -> bool:
        """The recovery that is being aborted has removed hosts from the group on this control node."""
        record = self.surveyed.record
        return record is not None and record.recovery == self._run.rollback_plan.recovery

    def rollback_obstacles(self) -> list[Problem]:
        """Return a problem if the group has to be restored and cannot be."""
        file = self.surveyed
        if not self._record_path.exists() or file.editable:
            return []
        if file.record is not None and not self.needs_rollback:  # It is readable, and belongs to another recovery.
            return []
        summary = f"{self} cannot be restored: {(file.error or file.manual_reason).rstrip('.')}."
        return [Problem("ansible-not-restorable", "", summary, file.advice or BY_HAND)]

    def roll_back(self) -> list[Change]:
        """Return the changes that restore the group to its state before the recovery."""
        if not self.needs_rollback or not self.surveyed.record:
            return []
        file = self.now
        record = self.surveyed.record
        try:
            text = edits.restored(file)
        except NotEditableError as error:
            raise self._edit_failed(file, error) from None
        # Keep the record of hosts that earlier recoveries removed: this abort may be interrupted and repeated.
        before = replace(record, out=record.before, first=record.first_before)
        # If no edit is needed, an interrupted one may still have left its temporary file.
        edit = _edit(file, text) or [RemoveUnfinishedLocalFile(CONTROL_NODE, str(file.path))]
        return [*edit, self._update(before)] if file.record else edit

    def still_out_after_rollback(self) -> list[str]:
        """Return the hosts that the aborted recovery has removed from the group, and that the file still lacks."""
        record = self.surveyed.record
        if not self.needs_rollback or record is None:
            return []
        removed = tuple(entry for entry in record.out if entry not in record.before)
        # The surveyed record is used because the rollback has updated or deleted the one on disk.
        file = replace(self.surveyed, text=self.now.text, record=replace(record, out=removed))
        return list(edits.taken_out(self._run.inventory, file))

    # After the recovery, and in the checks

    def first_host(self) -> str:
        """Return the first host of the group; empty if the file cannot be read or that host is not an etcd host."""
        return edits.first(self._run.inventory, self.now) if self.surveyed.editable else ""

    def describe_unknown_ca(self) -> str:
        """Return why `first_without_ca` cannot determine whether the right host is first; empty if it can."""
        first = self.first_host()
        run = self._run
        unreachable = [name for name in run.inventory.host_names if name not in run.reached]
        if first in unreachable:
            return f"{first}, the first host of [{GROUP}], is unreachable"
        return f"the CA's key may be on {', '.join(unreachable)}" if unreachable and not self._ca_hosts else ""

    def first_without_ca(self) -> list[Problem]:
        """Return a problem if the first host of the group lacks the CA's key while another host has it."""
        first = self.first_host()
        ca_hosts = sorted(self._ca_hosts)
        if first not in self._run.reached or first in ca_hosts or not ca_hosts:
            return []
        return [
            Problem(
                "ansible-first-host-no-ca",
                first,
                f"This is the first host of [{GROUP}], but the key of the CA that the members trust is on "
                f"{', '.join(ca_hosts)}. {_WRONG_CA}",
                f"Put {ca_hosts[0]} first in the group, or copy /etc/etcd/ca from there to {first}.",
            )
        ]

    def disagreements(self, cluster: Cluster) -> list[Problem]:
        """Return how the group differs from the current member list, or from the surveyed one if etcd is down."""
        run = self._run
        if not self.surveyed.editable:
            differences = edits.disagreements(run.inventory, self.surveyed, ())
        else:
            diagnosis = run.current_diagnosis
            is_down = diagnosis.down and not run.changes  # a recovery calls this at its end, when etcd is up
            members = edits.remaining_hosts(run.inventory, run.survey, diagnosis) if is_down else self._members(cluster)
            differences = edits.disagreements(run.inventory, self.now, members)
        return [
            Problem("ansible-group-differs", "", difference, f"Edit the group [{GROUP}] in {self}.")
            for difference in differences
        ]


def _edit(file: AnsibleFile, text: str) -> list[Change]:
    return [] if text == file.text else [EditLocalFile(CONTROL_NODE, str(file.path), text, before=file.text)]
