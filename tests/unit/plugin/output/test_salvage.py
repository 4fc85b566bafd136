"""What the operator decides, reads and approves when the snapshot comes from a replay."""

from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace

import pytest

from requorum.audit.plan_file import with_placeholders
from requorum.common import invocation
from requorum.common.decisions import Decisions
from requorum.common.request import Request
from requorum.common.rescued import Rescued
from requorum.etcd.snapshot import RESCUE, Replayed
from requorum.etcd.storage.data_dir import unreadable
from requorum.hosts.diagnosis.restores import RestorePlan
from requorum.hosts.diagnosis.verdict.diagnose import diagnose
from requorum.hosts.diagnosis.verdict.members import classify
from requorum.hosts.facts import marker
from requorum.hosts.facts.host import HostFacts
from requorum.hosts.procedures.registry import Procedures
from requorum.hosts.procedures.restore.rules import check_before_replay
from requorum.hosts.procedures.restore.salvage.procedure import SalvageProcedure
from requorum.hosts.procedures.restore.salvage.rules import describe_repeat, may_have_data_elsewhere, needs_salvage
from requorum.inventory.decisions import with_decisions
from requorum.plugin.output.confirm import confirmation_text
from requorum.plugin.output.layout import flatten
from requorum.plugin.plans.approval import placeholders_of
from tests.unit.builders import emptied, inventory, name, stopped, survey, unreachable
from tests.unit.plugin.output.restoring_run import EMPTIED, HEALTHY, restoring

WHOLE = Replayed(base="a:/db", wal="a:/wal", last_index=12, member_ids=(1, 2))
TORN = replace(WHOLE, losses=("Entries after 12 may be lost.",))
DAMAGED = stopped(0, unreadable("crc mismatch"))


@pytest.mark.parametrize(
    ("hosts", "expected"), [((DAMAGED, *EMPTIED[1:]), True), (EMPTIED, False), ((DAMAGED, *HEALTHY[1:]), False)]
)
def test_salvage_needs_files_and_no_usable_member(hosts: tuple[HostFacts, ...], expected: bool) -> None:
    assert needs_salvage(diagnose(inventory(), survey(*hosts)), hosts) is expected


def test_misplaced_data_comes_before_a_salvage() -> None:
    moved = replace(emptied(1), machine=replace(emptied(1).machine, nearby_data=("/var/lib/etcd.old/member",)))
    assert may_have_data_elsewhere(inventory(), [DAMAGED, moved])
    assert not may_have_data_elsewhere(inventory(lost=[1]), [DAMAGED, moved])


def test_an_unreachable_host_must_be_declared_lost() -> None:
    [problem] = check_before_replay(classify(inventory(), survey(DAMAGED, emptied(1), unreachable(2))))
    assert problem.decisions == Decisions(lost=(name(2),))


def test_a_salvage_without_loss_needs_no_flag(tmp_path: Path) -> None:
    text = flatten(confirmation_text(restoring(tmp_path, replayed=WHOLE)))
    assert "at revision 7. Base: a:/db WAL: a:/wal Result: Revision 7, 1,200 keys." in text
    assert "Data loss: None." in text


@pytest.mark.parametrize(("hosts", "replayed"), [(EMPTIED, TORN), (HEALTHY, WHOLE)], ids=["torn", "serving"])
def test_a_possible_loss_must_be_accepted(tmp_path: Path, hosts: tuple[HostFacts, ...], replayed: Replayed) -> None:
    [problem] = restoring(tmp_path, *hosts, replayed=replayed).current_diagnosis.problems
    assert (problem.code, problem.decisions) == ("replay-would-lose-data", Decisions(accept_loss=True))
    accepted = restoring(tmp_path, *hosts, chosen=inventory(accept_loss=True), replayed=replayed)
    assert accepted.acts
    assert "lost." in accepted.current_diagnosis.loss


def test_the_marker_records_the_request(tmp_path: Path) -> None:
    written = restoring(tmp_path, chosen=inventory(accept_loss=True), replayed=TORN).marker
    read = marker.parse(written.text())
    assert read is not None
    assert read.restore is not None
    assert read.restore.replayed == TORN
    assert "replayed" not in restoring(tmp_path).marker.text()


def test_a_plan_binds_the_revision_and_not_the_file(tmp_path: Path) -> None:
    first, same, other = (
        Procedures(restoring(tmp_path, replayed=WHOLE, sha256=digit * 64, revision=revision)).leading.snapshot_hash
        for digit, revision in (("a", 7), ("b", 7), ("a", 8))
    )
    assert first == same != other


def test_advice_for_another_revision_drops_the_accepted_loss() -> None:
    request = Request(Decisions(accept_loss=True), "s.db", "7", inventory="p.yaml", typed=("requorum", "recover"))
    with invocation.remembering(request):
        assert invocation.command("plan") == "requorum plan -i p.yaml --restore s.db --to-revision 7 --accept-loss"
        assert invocation.command("recovery", to_revision="5").endswith("--restore s.db --to-revision 5")
        assert invocation.command("recovery", restore="") == "requorum recover -i p.yaml"


def test_a_repeated_request_says_that_later_writes_stay() -> None:
    assert "from revision 61 to 62, and those writes are not undone" in describe_repeat(61, 62)
    assert "not undone" not in describe_repeat(61, 61)


def test_a_rescue_turns_authentication_off_only_by_its_own_decision(tmp_path: Path) -> None:
    rescued = replace(TORN, rescued=Rescued(1100, 90, 10, 12, ((3, 5),), 1, auth="unknown"))
    [problem] = restoring(tmp_path, chosen=inventory(accept_loss=True), replayed=rescued).current_diagnosis.problems
    assert (problem.code, str(problem.decisions)) == ("rescue-auth-unknown", "--accept-no-auth")
    run = restoring(tmp_path, chosen=with_decisions(inventory(accept_loss=True), problem.decisions), replayed=rescued)
    text = flatten(confirmation_text(run))
    assert "1,100 from intact pages, 90 from the WAL, 10 uncertain. Revisions that may be missing: 3 to 5." in text
    assert "turned OFF" in text
    assert marker.parse(run.marker.text()) == run.marker


def test_an_earlier_salvage_does_not_count_as_a_rescue() -> None:
    assert not Replayed(RESCUE).is_same_request(WHOLE)
    assert Replayed(RESCUE).is_same_request(replace(WHOLE, rescued=Rescued()))


def test_an_approved_replay_is_not_voided_by_another_file_or_a_larger_bump(tmp_path: Path) -> None:
    """Clients keep writing between the plan and the run, and each replay writes a different file."""
    stable = set()
    for digit, bump in (("a", 1_000_123), ("b", 1_000_456)):
        run = restoring(tmp_path, replayed=WHOLE, sha256=digit * 64)
        run.diagnosis = run.diagnosis.with_plan(RestorePlan(replace(run.diagnosis.restore, bump=bump)))
        stable.add(
            with_placeholders(f"restore {digit * 64} {digit * 16}.db --bump-revision {bump}", placeholders_of(run))
        )
    assert len(stable) == 1


@pytest.mark.parametrize(("wal", "is_offered"), [("a:/wal", True), ("", False)])
def test_a_plain_restore_offers_the_later_writes_of_a_wal(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, wal: str, is_offered: bool
) -> None:
    monkeypatch.setattr(SalvageProcedure, "_replayer", SimpleNamespace(find_later_writes=lambda _: wal))
    run = restoring(tmp_path, DAMAGED, *EMPTIED[1:])
    run.diagnosis = SalvageProcedure(run)._with_later_writes(run.current_diagnosis)
    assert ("--to-revision latest" in flatten(confirmation_text(run))) is is_offered
