"""The operator's Ansible inventory as a `Platform`."""

from dataclasses import replace
from typing import ClassVar

from requorum.common.problems import Problem
from requorum.hosts.clients.ansible import edits
from requorum.hosts.clients.ansible.facts import AnsibleFile, read
from requorum.hosts.clients.ansible.fixture import AnsibleGroup, surveyed_file
from requorum.hosts.clients.ansible.inventory import GROUP
from requorum.hosts.diagnosis.endpoints import host_addresses
from requorum.hosts.diagnosis.verdict.result import HostDiagnosis
from requorum.hosts.platform import Platform
from requorum.hosts.recovery.run import Run


class AnsiblePlatform(Platform[Run]):
    """A file on the control node. It has no state on the hosts and nothing to restart."""

    name: ClassVar[str] = "ansible"

    def read_local(self, run: Run) -> AnsibleFile | None:
        if not run.inventory.ansible_inventory:
            return None
        file = read(run.inventory.ansible_inventory, run.folder.parent)
        return replace(file, known=host_addresses(run.inventory, run.survey))

    def amend_diagnosis(self, run: Run, diagnosis: HostDiagnosis) -> HostDiagnosis:
        file = surveyed_file(run)
        return edits.add_pending_edits(run.inventory, file, diagnosis) if file else diagnosis

    def planned_changes(self, run: Run) -> list[tuple[str, str]]:
        file = surveyed_file(run)
        if file is None:
            return []
        group = AnsibleGroup(run)
        if run.mode == "abort":
            return [("Ansible", f"The group [{GROUP}] in {group} will be restored.")] if group.needs_rollback else []
        if file.error or group.manual_reason:
            return []
        absent, diagnosis = edits.absent(run.inventory, file), run.current_diagnosis
        leaving = [name for name in group.leaving if name not in absent]
        returning = [
            name for name in edits.taken_out(run.inventory, file) if name in {*diagnosis.joiners, *diagnosis.members}
        ]
        lines = []
        if leaving:
            lines.append(
                f"{', '.join(leaving)} will be removed from [{GROUP}] in {group}, and added back after rejoining. "
                "The file is backed up first."
            )
        if returning:
            lines.append(f"{', '.join(returning)} will be added back to [{GROUP}] in {group}.")
        return [("Ansible", line) for line in lines]

    def rollback_obstacles(self, run: Run) -> list[Problem]:
        return AnsibleGroup(run).rollback_obstacles() if surveyed_file(run) else []
