"""A control node with an Ansible inventory."""

import hashlib
from dataclasses import replace
from pathlib import Path

from requorum.hosts.clients.ansible.facts import RECORD_NAME, read
from requorum.hosts.clients.ansible.fixture import AnsibleGroup
from requorum.hosts.clients.registry import platforms_for
from requorum.hosts.diagnosis.verdict.diagnose import diagnose
from requorum.hosts.recovery.run import Run
from requorum.run.change import Change
from requorum.run.verdict import Verdict
from tests.unit.builders import emptied, healthy, inventory, name, survey

BEFORE = b"# all\n[etcd]\netcd-[0:2].example.com a=1 \r\n[x]"
ALONE = BEFORE.replace(b"etcd-[0:2]", b"etcd-0")
ONE_LEFT = survey(healthy(0), emptied(1), emptied(2))


class Machine:
    """A control node. Each run reads its files again, as a new process would."""

    def __init__(self, folder: Path) -> None:
        self.hosts, self.reports = folder / "hosts", folder / "reports"
        self.hosts.write_bytes(BEFORE)
        self.runs: list[Run] = []

    def start_run(self, verdict: Verdict = Verdict.LOST, recovery: str = "r1") -> tuple[Run, AnsibleGroup]:
        ours = replace(inventory(), ansible_inventory=self.hosts)
        run = Run.create("recovery", ours, self.reports, (), platforms=platforms_for(ours))
        run.survey, run.recovery = ONE_LEFT, recovery
        found = diagnose(inventory(), survey(healthy(0), healthy(1), healthy(2)))
        run.diagnosis = replace(found, verdict=verdict, survivor=name(0))
        run.local_state.put(read(self.hosts, run.folder.parent))
        self.runs.append(run)
        return run, AnsibleGroup(run)

    @property
    def record(self) -> Path:
        return self.reports / "prod" / RECORD_NAME


def apply(run: Run, changes: list[Change]) -> None:
    run.executor("test_step[bastion]").apply(changes)


def remove_hosts(machine: Machine) -> None:
    run, group = machine.start_run()
    apply(run, [*group.back_up(), *group.remove_hosts()])
    assert hashlib.sha256(group.copy.read_bytes()).hexdigest() == group.surveyed.sha256
    assert group.still_in() == []
    assert machine.hosts.read_bytes() == ALONE
