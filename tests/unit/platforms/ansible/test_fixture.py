"""A recovery's way through the operator's Ansible inventory, on this machine, cut off wherever it can be."""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace

import pytest

from requorum.changes import Change
from requorum.changes.executor import ChangeStoppedError, Model
from requorum.diagnosis.rollback import RollbackPlan
from requorum.diagnosis.verdict import Verdict, diagnose
from requorum.engine.run import Run, new_run
from requorum.engine.survey import UnexpectedOutputError
from requorum.platforms.ansible.fixture import AnsibleGroup
from requorum.platforms.ansible.original import NAME, Original
from requorum.platforms.ansible.reader import read
from tests.unit.builders import emptied, healthy, inventory, members, name, names, survey

BEFORE = b"# all\n[etcd]\netcd-[0:2].example.com a=1 \r\n[x]"
ALONE = BEFORE.replace(b"etcd-[0:2]", b"etcd-0")
ONE_LEFT = survey(healthy(0), emptied(1), emptied(2))


class Machine:
    """An operator's machine; each `run` looks at it anew, as another process would."""

    def __init__(self, folder: Path) -> None:
        self.hosts, self.reports = folder / "hosts", folder / "reports"
        self.hosts.write_bytes(BEFORE)
        self.runs: list[Run] = []

    def look(self, verdict: Verdict = Verdict.LOST, recovery: str = "r1") -> tuple[Run, AnsibleGroup]:
        ours = replace(inventory(), ansible_inventory=self.hosts)
        run = new_run("recovery", ours, self.reports, ())
        run.survey, run.recovery = ONE_LEFT, recovery
        found = diagnose(inventory(), survey(healthy(0), healthy(1), healthy(2)))
        run.diagnosis = replace(found, verdict=verdict, survivor=name(0))
        run.ansible = read(self.hosts, run.folder.parent)
        self.runs.append(run)
        return run, AnsibleGroup(run)

    @property
    def note(self) -> Path:
        return self.reports / "prod" / NAME


def make(run: Run, changes: list[Change]) -> None:
    run.executor("test_step[bastion]").apply(changes)


def listing(*numbers: int) -> SimpleNamespace:
    """A cluster whose survivor lists these members."""
    return SimpleNamespace(survivor=SimpleNamespace(read_facts=lambda noun: SimpleNamespace(members=members(*numbers))))


@pytest.fixture
def machine(tmp_path: Path) -> Machine:
    return Machine(tmp_path)


def taken_out(machine: Machine) -> None:
    run, group = machine.look()
    make(run, [*group.keep(), *group.take_out()])
    assert group.kept()
    assert group.still_in() == []
    assert machine.hosts.read_bytes() == ALONE


def test_out_and_back(machine: Machine) -> None:
    taken_out(machine)
    run, group = machine.look()
    make(run, group.take_out())  # again: it holds
    assert machine.hosts.read_bytes() == ALONE
    assert group.still_out(listing(0, 1)) == [name(1)]
    make(run, group.put_back(listing(0, 1)))
    assert machine.hosts.read_bytes() == BEFORE.replace(b"[0:2]", b"[0:1]")
    run, group = machine.look(Verdict.UNFINISHED)
    make(run, group.put_back(listing(0, 1, 2)))
    assert machine.hosts.read_bytes() == BEFORE
    assert not machine.note.exists()
    assert group.still_out(listing(0, 1, 2)) == []


def test_a_later_recovery_puts_them_back(machine: Machine) -> None:
    """The note outlives the recovery that took them out, and its original is the one of before."""
    taken_out(machine)
    run, group = machine.look(Verdict.DEGRADED, recovery="r2")
    make(run, [*group.keep(), *group.take_out(), *group.put_back(listing(0, 1, 2))])
    assert machine.hosts.read_bytes() == BEFORE


@pytest.mark.parametrize("made", [0, 1, 2, 3])
def test_cut_off_while_they_are_taken_out(machine: Machine, made: int) -> None:
    run, group = machine.look()
    make(run, [*group.keep(), *group.take_out()][:made])
    run, group = machine.look()
    make(run, [*group.keep(), *group.take_out()])
    assert machine.hosts.read_bytes() == ALONE
    make(run, group.put_back(listing(0, 1, 2)))
    assert machine.hosts.read_bytes() == BEFORE
    assert not machine.note.exists()


@pytest.mark.parametrize("made", [0, 1, 2])
def test_cut_off_while_they_are_put_back(machine: Machine, made: int) -> None:
    taken_out(machine)
    run, group = machine.look()
    make(run, group.put_back(listing(0, 1, 2))[:made])
    run, group = machine.look(Verdict.UNFINISHED)
    make(run, group.put_back(listing(0, 1, 2)))
    assert machine.hosts.read_bytes() == BEFORE
    assert not machine.note.exists()


@pytest.mark.parametrize("made", [1, 2, 3])
@pytest.mark.parametrize("unmade", [0, 1, 2])
def test_undone_and_cut_off(machine: Machine, made: int, unmade: int) -> None:
    run, group = machine.look()
    make(run, [*group.keep(), *group.take_out()][:made])
    for last in (False, True):
        run, group = machine.look()
        run.rollback_plan = RollbackPlan("r1", name(0), "ada@desk", names(0))
        assert group.rollback_obstacles() == []
        make(run, group.undo() if last else group.undo()[:unmade])
    assert machine.hosts.read_bytes() == BEFORE
    assert not machine.note.exists()


def test_an_abort_removes_what_a_kill_in_the_middle_of_the_edit_has_left(machine: Machine) -> None:
    """It holds whatever the inventory does, passwords too, and nobody writes that file again."""
    run, group = machine.look()
    make(run, [*group.keep(), *group.take_out()][:2])
    left = machine.hosts.with_name(".hosts.requorum.new-a1B2c3")
    left.write_bytes(BEFORE)
    run, group = machine.look()
    run.rollback_plan = RollbackPlan("r1", name(0), "ada@desk", names(0))
    make(run, group.undo())
    assert not left.exists()
    assert machine.hosts.read_bytes() == BEFORE


def test_an_abort_of_a_later_recovery_leaves_out_who_was_out(machine: Machine) -> None:
    taken_out(machine)
    run, group = machine.look(recovery="r2")
    make(run, group.put_back(listing(0, 1)))
    before = machine.hosts.read_bytes()
    run, group = machine.look(recovery="r3")
    make(run, [*group.keep(), *group.take_out()])
    assert machine.hosts.read_bytes() == ALONE
    for made in (1, 2, 2):  # cut off behind the edit; then in a later step, before the marks go
        run, group = machine.look()
        run.rollback_plan = RollbackPlan("r3", name(0), "ada@desk", names(0))
        make(run, group.undo()[:made])
        assert machine.hosts.read_bytes() == before
        assert machine.note.exists()


def test_another_recoverys_abort_touches_nothing(machine: Machine) -> None:
    taken_out(machine)
    run, group = machine.look()
    run.rollback_plan = RollbackPlan("r9", name(0), "ada@desk", names(0))
    assert group.undo() == []


def test_what_somebody_edits_meanwhile_is_kept(machine: Machine) -> None:
    taken_out(machine)
    machine.hosts.write_bytes(b"# theirs\n" + ALONE)
    run, group = machine.look(Verdict.UNFINISHED)
    make(run, group.put_back(listing(0, 1, 2)))
    lines = machine.hosts.read_bytes().splitlines(keepends=True)
    assert lines == [
        b"# theirs\n", b"# all\n", b"[etcd]\n", *(b"etcd-%d.example.com a=1 \r\n" % n for n in range(3)), b"[x]",
    ]  # fmt: skip
    assert not machine.note.exists()


def test_an_edit_between_the_look_and_the_step_is_seen(machine: Machine) -> None:
    run, group = machine.look()
    changes = group.take_out()
    assert not group.changed_since()
    machine.hosts.write_bytes(BEFORE + b"\n# theirs")
    assert group.changed_since()
    with pytest.raises(ChangeStoppedError, match="somebody else edits it"):
        make(run, changes)
    assert machine.hosts.read_bytes() == BEFORE + b"\n# theirs"


def test_a_file_that_is_spoilt_meanwhile_stops_the_step(machine: Machine) -> None:
    _, group = machine.look()
    machine.hosts.write_bytes(b"[etcd]\na b\n")
    with pytest.raises(UnexpectedOutputError, match=":2: expected name=value"):
        group.take_out()


def test_left_aside_nothing_is_done(machine: Machine) -> None:
    machine.hosts.chmod(0o755)
    _, group = machine.look()
    assert group.problems() == []
    assert [*group.keep(), *group.take_out(), *group.put_back(listing(0)), *group.undo()] == []
    assert group.disagreements(listing(0, 1)) == []
    assert group.still_in() == group.still_out(listing(0, 1, 2)) == []
    (note,) = group.notes()
    assert f"it is executable: Ansible runs it, and it makes the inventory; take {name(1)}, {name(2)} out" in note


def test_the_plan_writes_nothing(machine: Machine) -> None:
    run, group = machine.look()
    run.model = Model({})
    out = group.take_out()
    make(run, [*group.keep(), *out])
    assert group.now.text.encode() == ALONE
    back = group.put_back(listing(0, 1, 2))
    assert [change.describe().splitlines()[-1] for change in back][-1] == f"rm {machine.note}"
    assert "+etcd-[0:2].example.com a=1" in back[0].describe()
    assert machine.hosts.read_bytes() == BEFORE
    assert not machine.note.exists()


def test_an_abort_does_not_pass_over_a_note_that_it_cannot_read(machine: Machine) -> None:
    taken_out(machine)
    machine.note.write_text("{}")
    run, group = machine.look()
    run.rollback_plan = RollbackPlan("r1", name(0), "ada@desk", names(0))
    assert "expected Requorum's note" in group.rollback_obstacles()[0]


def test_who_replaced_a_lost_host_by_hand_is_put_back_and_the_lost_one_is_not(machine: Machine) -> None:
    """A host that is lost for good stays in the note; the one in its place was never in the original."""
    found = b"[etcd]\nold-1.example.com\netcd-0.example.com\netcd-2.example.com a=1\n[x]\n"
    machine.hosts.write_bytes(found)
    run, group = machine.look()
    make(run, group.keep())
    copy, sha256 = str(group.copy.relative_to(machine.note.parent)), group.surveyed.sha256
    kept = Original(str(machine.hosts), "r1", copy, sha256, "644", "0:0", ("old-1.example.com", name(2)))
    machine.note.write_text(kept.text())
    machine.hosts.write_bytes(b"[etcd]\netcd-0.example.com\netcd-1.example.com new=1\n[x]\n")

    run, group = machine.look(recovery="r2")
    make(run, [*group.keep(), *group.take_out()])
    assert group.still_in() == []
    assert machine.hosts.read_bytes() == b"[etcd]\netcd-0.example.com\n[x]\n"
    run, group = machine.look(Verdict.UNFINISHED, recovery="r2")
    assert group.still_out(listing(0, 1, 2)) == [name(1), name(2)]
    make(run, group.put_back(listing(0, 1, 2)))
    back = b"[etcd]\netcd-0.example.com\netcd-2.example.com a=1\netcd-1.example.com new=1\n[x]\n"
    assert machine.hosts.read_bytes() == back


def test_an_abort_puts_back_who_replaced_a_lost_host(machine: Machine) -> None:
    taken_out(machine)
    run, group = machine.look(recovery="r2")
    make(run, group.put_back(listing(0, 1)))
    found = machine.hosts.read_bytes().replace(b"[x]", b"m9 etcd_ip=10.0.0.12\n[x]")  # the third host, by another name
    machine.hosts.write_bytes(found)
    run, group = machine.look(recovery="r3")
    make(run, [*group.keep(), *group.take_out()])
    assert machine.hosts.read_bytes() == ALONE
    run, group = machine.look()
    run.rollback_plan = RollbackPlan("r3", name(0), "ada@desk", names(0))
    make(run, group.undo())
    assert machine.hosts.read_bytes() == found


def test_an_abort_puts_back_who_had_come_back_by_hand(machine: Machine) -> None:
    """An earlier recovery had taken it out; its line is as the administrator wrote it."""
    taken_out(machine)
    found = ALONE.replace(b"[etcd]\n", b"[etcd]\netcd-1.example.com new=1\n")
    machine.hosts.write_bytes(found)
    run, group = machine.look(recovery="r2")
    make(run, [*group.keep(), *group.take_out()])
    assert machine.hosts.read_bytes() == ALONE
    run, group = machine.look()
    run.rollback_plan = RollbackPlan("r2", name(0), "ada@desk", names(0))
    make(run, group.undo())
    assert machine.hosts.read_bytes() == found


def test_who_came_back_by_hand_under_another_name_is_not_put_back_beside_it(machine: Machine) -> None:
    taken_out(machine)
    machine.hosts.write_bytes(ALONE.replace(b"[x]", b"m9 etcd_ip=10.0.0.12\n[x]"))
    run, group = machine.look(Verdict.UNFINISHED)
    assert group.still_out(listing(0, 1, 2)) == [name(1)]
    make(run, group.put_back(listing(0, 1, 2)))
    assert b"etcd-2" not in machine.hosts.read_bytes().replace(b"[0:2]", b"")
    assert group.still_out(listing(0, 1, 2)) == []


def test_whom_somebody_took_out_by_hand_before_the_recovery_is_told_afterwards(machine: Machine) -> None:
    """It is a member again, no recovery took it out, and the group lacks it: the run must not end as if all were done."""
    machine.hosts.write_bytes(BEFORE.replace(b"[0:2]", b"[0:1]"))
    taken_out(machine)
    run, group = machine.look(Verdict.UNFINISHED)
    make(run, group.put_back(listing(0, 1, 2)))
    assert group.still_out(listing(0, 1, 2)) == []
    assert group.disagreements(listing(0, 1, 2)) == [f"{name(2)} is a member, and not in [etcd]"]


def test_at_the_end_of_the_run_that_has_forced_nobody_is_told_to_take_out_who_is_a_member_again(
    machine: Machine,
) -> None:
    """The verdict is still that of its beginning: nobody answered."""
    run, group = machine.look()
    assert run.diagnosis is not None
    run.diagnosis = replace(run.diagnosis, down=True)
    make(run, [*group.keep(), *group.take_out()])
    make(run, group.put_back(listing(0, 1, 2)))
    assert group.disagreements(listing(0, 1, 2)) == []
