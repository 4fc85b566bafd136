"""The `ansible` fixture, run on local files and interrupted after every possible change."""

from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace

import pytest

from requorum.hosts.changes.model import HostModel
from requorum.hosts.clients.ansible.facts import RECORD_NAME, Original
from requorum.hosts.diagnosis.rollback import HostRollbackPlan
from requorum.remote import UnexpectedOutputError
from requorum.run.executor import ChangeStoppedError
from requorum.run.verdict import Verdict
from tests.unit.builders import healthy, members, name, names, survey
from tests.unit.hosts.clients.ansible.ansible_machine import ALONE, BEFORE, Machine, apply, remove_hosts
from tests.unit.hosts.diagnosis.preflight.certified_hosts import SIGNS

pytestmark = pytest.mark.always


def listing(*numbers: int) -> SimpleNamespace:
    """Return a cluster whose survivor lists these members."""
    return SimpleNamespace(survivor=SimpleNamespace(read_facts=lambda name: SimpleNamespace(members=members(*numbers))))


@pytest.fixture
def machine(tmp_path: Path) -> Machine:
    return Machine(tmp_path)


def test_hosts_are_removed_and_added_back(machine: Machine) -> None:
    remove_hosts(machine)
    run, group = machine.start_run()
    apply(run, group.remove_hosts())  # already applied
    assert machine.hosts.read_bytes() == ALONE
    assert group.still_out(listing(0, 1)) == [name(1)]
    apply(run, group.restore_hosts(listing(0, 1)))
    assert machine.hosts.read_bytes() == BEFORE.replace(b"[0:2]", b"[0:1]")
    run, group = machine.start_run(Verdict.UNFINISHED)
    apply(run, group.restore_hosts(listing(0, 1, 2)))
    assert machine.hosts.read_bytes() == BEFORE
    assert not machine.record.exists()
    assert group.still_out(listing(0, 1, 2)) == []


def test_later_recovery_adds_the_hosts_back(machine: Machine) -> None:
    """The record outlives the recovery that removed them, and still refers to the first original."""
    remove_hosts(machine)
    run, group = machine.start_run(Verdict.DEGRADED, recovery="r2")
    apply(run, [*group.back_up(), *group.remove_hosts(), *group.restore_hosts(listing(0, 1, 2))])
    assert machine.hosts.read_bytes() == BEFORE


@pytest.mark.parametrize("applied", [0, 1, 2, 3])
def test_interrupted_while_removing_hosts(machine: Machine, applied: int) -> None:
    run, group = machine.start_run()
    apply(run, [*group.back_up(), *group.remove_hosts()][:applied])
    run, group = machine.start_run()
    apply(run, [*group.back_up(), *group.remove_hosts()])
    assert machine.hosts.read_bytes() == ALONE
    apply(run, group.restore_hosts(listing(0, 1, 2)))
    assert machine.hosts.read_bytes() == BEFORE
    assert not machine.record.exists()


@pytest.mark.parametrize("applied", [0, 1, 2])
def test_interrupted_while_adding_hosts_back(machine: Machine, applied: int) -> None:
    remove_hosts(machine)
    run, group = machine.start_run()
    apply(run, group.restore_hosts(listing(0, 1, 2))[:applied])
    run, group = machine.start_run(Verdict.UNFINISHED)
    apply(run, group.restore_hosts(listing(0, 1, 2)))
    assert machine.hosts.read_bytes() == BEFORE
    assert not machine.record.exists()


@pytest.mark.parametrize("applied", [1, 2, 3])
@pytest.mark.parametrize("undone", [0, 1, 2])
def test_interrupted_abort(machine: Machine, applied: int, undone: int) -> None:
    run, group = machine.start_run()
    apply(run, [*group.back_up(), *group.remove_hosts()][:applied])
    for last in (False, True):
        run, group = machine.start_run()
        run.diagnosis = run.current_diagnosis.with_plan(HostRollbackPlan("r1", name(0), "ada@desk", names(0)))
        assert group.rollback_obstacles() == []
        apply(run, group.roll_back() if last else group.roll_back()[:undone])
    assert group.still_out_after_rollback() == []
    assert machine.hosts.read_bytes() == BEFORE
    assert not machine.record.exists()


def test_abort_removes_the_temporary_file_of_an_interrupted_edit(machine: Machine) -> None:
    """It contains everything that the inventory does, including passwords, and no later edit would replace it."""
    run, group = machine.start_run()
    apply(run, [*group.back_up(), *group.remove_hosts()][:2])
    left = machine.hosts.with_name(".hosts.requorum.new-a1B2c3")
    left.write_bytes(BEFORE)
    run, group = machine.start_run()
    run.diagnosis = run.current_diagnosis.with_plan(HostRollbackPlan("r1", name(0), "ada@desk", names(0)))
    apply(run, group.roll_back())
    assert not left.exists()
    assert machine.hosts.read_bytes() == BEFORE


def test_abort_of_a_later_recovery_keeps_earlier_removals(machine: Machine) -> None:
    remove_hosts(machine)
    run, group = machine.start_run(recovery="r2")
    apply(run, group.restore_hosts(listing(0, 1)))
    before = machine.hosts.read_bytes()
    run, group = machine.start_run(recovery="r3")
    apply(run, [*group.back_up(), *group.remove_hosts()])
    assert machine.hosts.read_bytes() == ALONE
    for applied in (1, 2, 2):  # interrupted after the edit, then again before the markers are removed
        run, group = machine.start_run()
        run.diagnosis = run.current_diagnosis.with_plan(HostRollbackPlan("r3", name(0), "ada@desk", names(0)))
        apply(run, group.roll_back()[:applied])
        assert machine.hosts.read_bytes() == before
        assert machine.record.exists()


def test_abort_of_another_recovery_changes_nothing(machine: Machine) -> None:
    remove_hosts(machine)
    run, group = machine.start_run()
    run.diagnosis = run.current_diagnosis.with_plan(HostRollbackPlan("r9", name(0), "ada@desk", names(0)))
    assert group.roll_back() == []


def test_external_edits_are_kept(machine: Machine) -> None:
    remove_hosts(machine)
    machine.hosts.write_bytes(b"# theirs\n" + ALONE)
    run, group = machine.start_run(Verdict.UNFINISHED)
    apply(run, group.restore_hosts(listing(0, 1, 2)))
    lines = machine.hosts.read_bytes().splitlines(keepends=True)
    assert lines == [
        b"# theirs\n", b"# all\n", b"[etcd]\n", *(b"etcd-%d.example.com a=1 \r\n" % n for n in range(3)), b"[x]",
    ]  # fmt: skip
    assert not machine.record.exists()


def test_edit_between_survey_and_step_is_detected(machine: Machine) -> None:
    run, group = machine.start_run()
    changes = group.remove_hosts()
    assert group.check_unchanged() == []
    machine.hosts.write_bytes(BEFORE + b"\n# theirs")
    assert [one.code for one in group.check_unchanged()] == ["ansible-changed"]
    with pytest.raises(ChangeStoppedError, match="edited outside Requorum"):
        apply(run, changes)
    assert machine.hosts.read_bytes() == BEFORE + b"\n# theirs"


def test_file_broken_after_the_survey_stops_the_step(machine: Machine) -> None:
    _, group = machine.start_run()
    machine.hosts.write_bytes(b"[etcd]\na b\n")
    with pytest.raises(UnexpectedOutputError, match=":2: expected name=value"):
        group.remove_hosts()


def test_file_left_to_the_operator_is_not_changed(machine: Machine) -> None:
    machine.hosts.chmod(0o755)
    _, group = machine.start_run()
    assert group.problems() == []
    assert [*group.back_up(), *group.remove_hosts(), *group.restore_hosts(listing(0)), *group.roll_back()] == []
    assert group.disagreements(listing(0, 1)) == []
    assert group.still_in() == group.still_out(listing(0, 1, 2)) == []
    (note,) = group.notes()
    assert "executable" in note
    assert f"Remove {name(1)}, {name(2)} from [etcd] by hand" in note


def test_plan_writes_nothing(machine: Machine) -> None:
    run, group = machine.start_run()
    run.model = HostModel({})
    out = group.remove_hosts()
    apply(run, [*group.back_up(), *out])
    assert group.now.text.encode() == ALONE
    back = group.restore_hosts(listing(0, 1, 2))
    assert [change.describe().splitlines()[-1] for change in back][-1] == f"rm {machine.record}"
    assert "+etcd-[0:2].example.com a=[redacted]" in back[0].describe()
    assert machine.hosts.read_bytes() == BEFORE
    assert not machine.record.exists()


def test_abort_is_refused_if_the_record_is_unreadable(machine: Machine) -> None:
    remove_hosts(machine)
    machine.record.write_text("{}")
    run, _ = machine.start_run()
    run.diagnosis = run.current_diagnosis.with_plan(HostRollbackPlan("r1", name(0), "ada@desk", names(0)))
    [problem] = run.client_rollback_obstacles()
    assert problem.code == "ansible-not-restorable"
    assert RECORD_NAME in problem.summary


def test_replacement_host_is_added_back_and_the_lost_one_is_not(machine: Machine) -> None:
    """A permanently lost host stays in the record. Its replacement was never in the original."""
    found = b"[etcd]\nold-1.example.com\netcd-0.example.com\netcd-2.example.com a=1\n[x]\n"
    machine.hosts.write_bytes(found)
    run, group = machine.start_run()
    apply(run, group.back_up())
    copy, sha256 = str(group.copy), group.surveyed.sha256
    kept = Original(str(machine.hosts), "r1", copy, sha256, "644", "0:0", ("old-1.example.com", name(2)))
    machine.record.write_text(kept.text())
    machine.hosts.write_bytes(b"[etcd]\netcd-0.example.com\netcd-1.example.com new=1\n[x]\n")

    run, group = machine.start_run(recovery="r2")
    apply(run, [*group.back_up(), *group.remove_hosts()])
    assert group.still_in() == []
    assert machine.hosts.read_bytes() == b"[etcd]\netcd-0.example.com\n[x]\n"
    run, group = machine.start_run(Verdict.UNFINISHED, recovery="r2")
    assert group.still_out(listing(0, 1, 2)) == [name(1), name(2)]
    apply(run, group.restore_hosts(listing(0, 1, 2)))
    back = b"[etcd]\netcd-0.example.com\netcd-2.example.com a=1\netcd-1.example.com new=1\n[x]\n"
    assert machine.hosts.read_bytes() == back


def test_abort_restores_a_replacement_host(machine: Machine) -> None:
    remove_hosts(machine)
    run, group = machine.start_run(recovery="r2")
    apply(run, group.restore_hosts(listing(0, 1)))
    found = machine.hosts.read_bytes().replace(b"[x]", b"m9 etcd_ip=10.0.0.12\n[x]")  # the third host, by another name
    machine.hosts.write_bytes(found)
    run, group = machine.start_run(recovery="r3")
    apply(run, [*group.back_up(), *group.remove_hosts()])
    assert machine.hosts.read_bytes() == ALONE
    run, group = machine.start_run()
    run.diagnosis = run.current_diagnosis.with_plan(HostRollbackPlan("r3", name(0), "ada@desk", names(0)))
    apply(run, group.roll_back())
    assert machine.hosts.read_bytes() == found


def test_abort_restores_a_host_that_was_added_back_by_hand(machine: Machine) -> None:
    """An earlier recovery had removed it. Its line is restored as the operator wrote it."""
    remove_hosts(machine)
    found = ALONE.replace(b"[etcd]\n", b"[etcd]\netcd-1.example.com new=1\n")
    machine.hosts.write_bytes(found)
    run, group = machine.start_run(recovery="r2")
    apply(run, [*group.back_up(), *group.remove_hosts()])
    assert machine.hosts.read_bytes() == ALONE
    run, group = machine.start_run()
    run.diagnosis = run.current_diagnosis.with_plan(HostRollbackPlan("r2", name(0), "ada@desk", names(0)))
    apply(run, group.roll_back())
    assert machine.hosts.read_bytes() == found


def test_host_added_back_under_another_name_is_not_duplicated(machine: Machine) -> None:
    remove_hosts(machine)
    machine.hosts.write_bytes(ALONE.replace(b"[x]", b"m9 etcd_ip=10.0.0.12\n[x]"))
    run, group = machine.start_run(Verdict.UNFINISHED)
    assert group.still_out(listing(0, 1, 2)) == [name(1)]
    apply(run, group.restore_hosts(listing(0, 1, 2)))
    assert b"etcd-2" not in machine.hosts.read_bytes().replace(b"[0:2]", b"")
    assert group.still_out(listing(0, 1, 2)) == []


def test_host_removed_by_hand_before_the_recovery_is_reported(machine: Machine) -> None:
    """It is a member again but is missing from the group. No recovery removed it, so the operator must be told."""
    machine.hosts.write_bytes(BEFORE.replace(b"[0:2]", b"[0:1]"))
    remove_hosts(machine)
    run, group = machine.start_run(Verdict.UNFINISHED)
    apply(run, group.restore_hosts(listing(0, 1, 2)))
    assert group.still_out(listing(0, 1, 2)) == []
    [problem] = group.disagreements(listing(0, 1, 2))
    assert problem.code == "ansible-group-differs"
    assert problem.summary.startswith(f"{name(2)} is a member")


def test_rejoined_members_are_not_reported_after_a_forced_recovery(
    machine: Machine,
) -> None:
    """The diagnosis is still the one from the start of the run, when etcd was down."""
    run, group = machine.start_run()
    assert run.diagnosis is not None
    run.diagnosis = replace(run.diagnosis, down=True)
    apply(run, [*group.back_up(), *group.remove_hosts()])
    apply(run, group.restore_hosts(listing(0, 1, 2)))
    assert group.disagreements(listing(0, 1, 2)) == []


def test_file_without_the_group_is_refused(machine: Machine) -> None:
    machine.hosts.write_bytes(BEFORE.replace(b"[etcd]", b"[nodes]"))
    _, group = machine.start_run()
    [problem] = group.problems()
    assert problem.code == "ansible-not-editable"
    assert f"{machine.hosts} has no group [etcd]" in problem.summary


@pytest.mark.parametrize(("with_key", "is_reported"), [((1,), True), ((0, 1), False), ((), False)])
def test_first_host_needs_the_ca_if_another_host_has_it(
    machine: Machine, with_key: tuple[int, ...], is_reported: bool
) -> None:
    run, group = machine.start_run()
    run.survey = survey(*(replace(healthy(n), ca=SIGNS) if n in with_key else healthy(n) for n in range(3)))
    found = [(problem.code, problem.host) for problem in group.first_without_ca()]
    assert found == [("ansible-first-host-no-ca", name(0))] * is_reported
