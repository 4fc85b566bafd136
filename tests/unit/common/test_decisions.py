"""The operator's flags: how they are read, what a refusal asks for, and what a resumed run remembers.

The survey is a fake. The diagnosis and the markers are real.
"""

from collections.abc import Iterator
from dataclasses import dataclass, replace
from pathlib import Path

import pytest

from requorum.api import Verdict
from requorum.audit.journal.records import Mode, VerdictGiven
from requorum.common import invocation
from requorum.common.decisions import UNDECIDED, Decisions, parse_size
from requorum.common.problems import Problem
from requorum.common.request import Request
from requorum.etcd.restore import Restore, RestoredMember
from requorum.hosts.diagnosis.health import inventory_cleanup_notes
from requorum.hosts.diagnosis.remembered import recall_decisions, record_decisions
from requorum.hosts.facts import marker
from requorum.hosts.facts.host import HostFacts
from requorum.hosts.facts.machine.nearby_data import ExtraWrites, NearbyData
from requorum.hosts.facts.marker import Marker
from requorum.hosts.facts.without_member import EmptiedHost, HostWithoutMember
from requorum.hosts.plugin.outcome import describe_awaited
from requorum.hosts.plugin.survey import list_members
from requorum.hosts.procedures import inspection
from requorum.hosts.procedures.outlook import look_ahead
from requorum.hosts.procedures.registry import Procedures
from requorum.hosts.recovery.run import Run
from requorum.hosts.survey.authentication import LoginCheck
from requorum.hosts.survey.errors import IdleHostError, ReprovisionedError
from requorum.internal.preflight import check_verdict
from requorum.inventory import load
from requorum.inventory.decisions import DecisionError, resolve_decisions, with_decisions
from requorum.inventory.model import Launching
from requorum.remote import Remote
from requorum.run.causes import Repairable
from requorum.run.diagnosis import RepairWork
from requorum.run.performance.findings import Performance
from requorum.run.unknown import UnreachableHost
from runbook.members import test_stale_members
from tests.unit.builders import (
    data,
    emptied,
    healthy,
    healthy_api,
    inventory,
    leaderless,
    member,
    members,
    name,
    names,
    peer,
    recovery_marker,
    stopped,
    survey,
    unreachable,
)

Host = HostFacts | UnreachableHost
FIVE = members(*range(5))
BEHIND = leaderless(0, data(0, FIVE, last=(2, 90), commit=90, consistent=90, revision=45))
AHEAD = stopped(1, data(1, FIVE))
ACCEPTED = Decisions(survivor=name(0), accept_loss=True)


@dataclass
class FakeCluster:
    folder: Path
    patch: pytest.MonkeyPatch
    are_settings_unknown: bool = False
    has_data: bool = False

    def examine(
        self, *hosts: Host, flags: Decisions = UNDECIDED, mode: Mode = "plan", blank: tuple[str, ...] = ()
    ) -> Run:
        def inspect(run: Run) -> None:
            if undeclared := [host for host in blank if host not in run.surveyor.lost]:
                kind = IdleHostError if self.has_data else ReprovisionedError
                error = kind(undeclared[0], expected="etcd", found="no etcd", advice="Install it.")
                error.has_no_definition = True
                error.attempts = {**survey(*hosts), error.host: error}
                error.host_remedy = error.advice
                error.facts = HostWithoutMember(error.host, error.found, error.advice)
                if self.are_settings_unknown:
                    error.question = Launching(settings={"name": f"of-{error.host}"})
                raise error
            run.survey = survey(*hosts)

        self.patch.setattr(Run, "inspect_hosts", inspect)
        invocation.remember(replace(invocation.current(), inventory="prod.yaml", decisions=flags))
        source = "etcd:\n  hosts:\n" + "".join(f"    - {host.name}\n" for host in hosts)
        written = replace(inventory(len(hosts)), source=source.encode())
        run = Run(mode, with_decisions(written, flags), self.folder, "20261219T180000Z", "eve@desk", 1, ())
        inspection.examine(run)
        return run


@pytest.fixture
def cluster(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[FakeCluster]:
    monkeypatch.setattr(LoginCheck, "run", lambda check: (False, []))
    monkeypatch.setattr(inspection, "measure_members", lambda _: Performance())
    monkeypatch.setattr("requorum.hosts.clients.patroni.fixture._read_clusters", lambda remote, facts: ())
    monkeypatch.setattr(Remote, "_connected", lambda remote: pytest.fail("a made-up host was to be contacted"))
    with invocation.remembering(Request(typed=("requorum", "plan", "-i", "prod.yaml"))):
        yield FakeCluster(tmp_path, monkeypatch)


def marked(facts: HostFacts, written: Marker) -> HostFacts:
    return replace(facts, marker=marker.parse(written.text()))


def codes(run: Run) -> list[str]:
    return [problem.code for problem in run.current_diagnosis.problems]


@pytest.mark.parametrize(
    ("text", "size"),
    [("8GiB", 2**33), ("8g", 2**33), ("1.5 GB", 15 * 10**8), ("4096", 4096), ("-1", 0), ("8XB", 0), ("9" * 99, 0)],
)
def test_sizes(text: str, size: int) -> None:
    assert parse_size(text) == size
    decisions = Decisions(names(1), name(0), accept_loss=True, replace=names(2), quota=size)
    assert Decisions.parse(decisions.flags) == decisions


@pytest.mark.parametrize(
    ("typed", "says"),
    [
        *((Decisions(lost=(one,)), f"Did you mean {name(1)}?") for one in ("ectd1", "10.0.0.11")),
        (Decisions(replace=("web",)), "not in the inventory.\nThe etcd hosts are"),
        (Decisions(lost=names(0), survivor=name(0).upper()), "--survivor and --lost both name"),
        (Decisions(lost=names(0, 1), replace=names(2)), "no data would be kept"),
    ],
)
def test_flags_that_do_not_fit_are_refused(typed: Decisions, says: str) -> None:
    with pytest.raises(DecisionError) as raised:
        resolve_decisions(inventory(), typed, members=())
    assert says in str(raised.value)


def test_a_host_can_be_named_without_its_domain() -> None:
    typed = Decisions(lost=("ETCD-1", name(1)), survivor="etcd-0", replace=("etcd-2",))
    assert resolve_decisions(inventory(), typed) == Decisions(lost=names(1), survivor=name(0), replace=names(2))


@pytest.mark.parametrize("typed", [Decisions(lost=("etcd",)), Decisions(survivor="etcd")])
def test_an_ambiguous_short_name_is_refused(typed: Decisions) -> None:
    two_sites = load(Path("prod.yaml"), b"cluster: prod\netcd: [etcd.a.example, etcd.b.example]")
    with pytest.raises(DecisionError, match=r"can mean etcd\.a\.example or etcd\.b\.example"):
        resolve_decisions(two_sites, typed, members=())


STRANDED = leaderless(0, data(0, members(0, 7, 8)))


def test_members_without_a_host_can_be_declared_lost(cluster: FakeCluster) -> None:
    assert cluster.examine(STRANDED).current_diagnosis.advice[-1].endswith("--lost m7 --lost m8")
    flags = resolve_decisions(inventory(1), Decisions(lost=("m7", member(8).hex_id)))
    assert cluster.examine(STRANDED, flags=flags).acts
    (problem,) = cluster.examine(
        replace(STRANDED, listening_peer_urls=(peer(7),)), flags=flags
    ).current_diagnosis.problems
    assert (problem.code, problem.decisions) == ("member-not-in-inventory", UNDECIDED)


@pytest.mark.parametrize("typo", ["m9", "m0", "ectd0"])
def test_a_mistyped_member_is_an_error(cluster: FakeCluster, typo: str) -> None:
    with pytest.raises(DecisionError, match=f"(?s){typo}.*these members: m7, m8"):
        cluster.examine(STRANDED, flags=Decisions(lost=("m7", "m8", typo)))


def test_a_lost_member_is_remembered_but_not_for_its_namesake(cluster: FakeCluster) -> None:
    flags = Decisions(lost=("m7", "m8"))
    decided = record_decisions(with_decisions(inventory(1), flags), survey(STRANDED), name(0), ())
    written = replace(recovery_marker(), decided=decided)
    assert cluster.examine(marked(STRANDED, written)).inventory.decisions == flags
    assert cluster.examine(marked(healthy(0, members(0)), written), flags=flags).acts
    namesake = leaderless(0, data(0, (*members(0, 7), replace(member(9), name="m8"))))
    assert cluster.examine(marked(namesake, written)).inventory.decisions.lost == ("m7",)


def test_a_flag_leaves_nothing_to_remove_from_the_inventory() -> None:
    assert inventory_cleanup_notes(with_decisions(inventory(), ACCEPTED | Decisions(lost=names(1))), names(0, 1)) == []


def test_the_command_keeps_other_options_and_replaces_contradicted_flags() -> None:
    typed = ("requorum", "recover", "--survivor", "a", "--lost=c", "--reason", "a b", "--", "-x")
    with invocation.remembering(Request(Decisions(lost=("c",), survivor="a"), inventory="prod.yaml", typed=typed)):
        line = invocation.again(Decisions(survivor="b"))
    assert line == "requorum recover --reason 'a b' --lost c --survivor b -- -x"


def test_one_refusal_has_every_decision_and_its_command_continues(cluster: FakeCluster) -> None:
    hosts = (BEHIND, stopped(1, data(1, FIVE, revision=45, stale=True)), *map(unreachable, (2, 3, 4)))
    run, needed = cluster.examine(*hosts), ACCEPTED | Decisions(lost=names(2, 3, 4))
    assert codes(run) == [*["host-not-declared-lost"] * 3, "survivor-behind"]
    assert run.current_diagnosis.advice[-1].endswith(f"decisions, run:\n  requorum plan -i prod.yaml {needed}")
    assert (run.acts, run.inventory.etcd) == (False, inventory(5).etcd)
    assert cluster.examine(*hosts, flags=needed).acts


def test_manual_steps_are_withheld_until_the_decision_is_made(cluster: FakeCluster) -> None:
    run = cluster.examine(leaderless(0), unreachable(1), unreachable(2))
    manual = Problem("members-stopped", "", "They are fenced.", "systemctl start etcd")
    outlook = look_ahead(run, run.current_diagnosis.problems, lambda other: [manual])
    (later,) = outlook.later
    assert manual.remedy not in later.remedy
    assert outlook.advice("plan").startswith("If you agree with these decisions, run:")


def test_a_blocker_is_named_before_the_command(cluster: FakeCluster) -> None:
    last = cluster.examine(leaderless(0), unreachable(1), unreachable(2, alive=True)).current_diagnosis.advice[-1]
    assert last.endswith(f"resolve host-login-failed first. Then run:\n  requorum plan -i prod.yaml --lost {name(1)}")


def test_a_reinstalled_host_is_asked_for_with_the_others_and_remembered(cluster: FakeCluster) -> None:
    away, lost = (unreachable(1), unreachable(2)), Decisions(lost=names(1, 2))
    with pytest.raises(inspection.UnansweredError) as raised:
        cluster.examine(leaderless(0), *away, blank=names(1))
    assert raised.value.advice.endswith(str(lost))
    first = cluster.examine(leaderless(0), *away, blank=names(1), flags=lost)
    resumed = cluster.examine(marked(leaderless(0), first.marker), *away, blank=names(1))
    assert (resumed.acts, resumed.marker) == (True, first.marker)
    inspection.record_verdict(resumed)
    assert [e.record.decisions for e in resumed.journal.entries() if isinstance(e.record, VerdictGiven)] == [lost.flags]


@pytest.mark.parametrize("is_ahead", [False, True])
def test_a_retired_host_can_be_lost_and_its_data_counts(cluster: FakeCluster, is_ahead: bool) -> None:
    cluster.has_data = True
    copies = (NearbyData("/old/member", data(1), extra=ExtraWrites(7)),) * is_ahead
    others = (HostWithoutMember(name(1), "no unit", "", folders=("/old/member",), left_behind=copies), emptied(2))
    with pytest.raises(inspection.UnansweredError) as raised:
        cluster.examine(leaderless(0), *others, blank=names(1))
    assert f"--lost {name(1)}" in raised.value.advice
    assert ("7 writes" in raised.value.advice) == is_ahead
    assert "\n  requorum" not in raised.value.advice, "a command to paste would give up a member that is only unknown"

    first = cluster.examine(leaderless(0), *others, blank=names(1), flags=Decisions(lost=names(1)))
    assert first.acts != is_ahead
    if is_ahead:
        [problem] = [one for one in first.current_diagnosis.problems if one.code == "damaged-member-ahead"]
        assert problem.decisions == UNDECIDED
        assert "salvage COPY" in problem.remedy
        flags = Decisions(lost=names(1), accept_loss=True)
        first = cluster.examine(leaderless(0), *others, blank=names(1), flags=flags)
        assert first.acts
    assert ("7 writes" in str(first.current_diagnosis.loss)) == is_ahead
    assert (first.current_diagnosis.possible_loss.extent == "some") == is_ahead
    assert cluster.examine(marked(leaderless(0), first.marker), *others, blank=names(1)).acts


def test_lost_is_not_offered_in_place_of_a_question_about_settings(cluster: FakeCluster) -> None:
    cluster.are_settings_unknown = True
    with pytest.raises(inspection.UnansweredError) as raised:
        cluster.examine(leaderless(0), unreachable(1), unreachable(2), blank=names(1, 2))
    assert "--lost" not in str(raised.value)
    assert all(f"name: of-{host}" in raised.value.advice for host in names(1, 2))


def test_emptied_hosts_are_asked_about_at_the_end_unless_there_is_no_other(cluster: FakeCluster) -> None:
    hosts = [EmptiedHost(name(n), "unknown settings", "", suggestions={"name": f"m{n}"}) for n in range(3)]
    with pytest.raises(inspection.UnansweredError) as raised:
        cluster.examine(*hosts)
    assert raised.value.advice.count("settings:") == 3
    run = cluster.examine(leaderless(0), *hosts[1:])
    ending = "\n".join(describe_awaited(run, replace(run.current_diagnosis, joiners=()), names(1, 2)))
    assert (ending.count("NOT FENCED"), ending.count("settings:")) == (1, 2)
    assert ending.endswith("name: m2")


def test_a_lost_host_that_responds_is_stopped_and_never_called_unreachable(cluster: FakeCluster) -> None:
    up = [HostWithoutMember(host, "unknown settings", "Give them.", stop_command="stop-it") for host in names(1, 2)]
    run = cluster.examine(leaderless(0), *up, blank=names(1, 2), flags=Decisions(lost=names(1, 2)))
    assert run.acts
    assert run.hosts(test_stale_members.without_member) == names(1, 2)
    diagnosis = run.current_diagnosis
    ending = "\n".join(describe_awaited(run, replace(diagnosis, joiners=()), diagnosis.missing))
    assert ending.count("NOT FENCED") == 2
    inspection.record_survey(run)
    confirmation = [list(procedure.consequences()) for procedure in Procedures(run).active]
    said = [ending, list_members(run), confirmation, [entry.record for entry in run.journal.entries()]]
    assert "Unfenced" in str(confirmation)
    assert "unreachable" not in str(said).lower()


def test_a_reset_node_is_told_to_join_or_to_leave_the_inventory(cluster: FakeCluster) -> None:
    reset = HostWithoutMember(name(2), "no manifest", "Advice from the start.", is_reset_node=True)
    run = cluster.examine(leaderless(0), unreachable(1), reset, blank=names(2), flags=Decisions(lost=names(1, 2)))
    final = replace(run.current_diagnosis, joiners=())
    *ways_back, retirement = describe_awaited(run, final, final.missing)
    assert "kubeadm token create --print-join-command --certificate-key" in str(ways_back)
    assert "Advice from the start" not in str(ways_back)
    assert all(f"{host} (line {run.inventory.host(host).line})" in retirement for host in names(1, 2))


@pytest.mark.parametrize("is_listed", [False, True])
def test_a_blank_host_is_to_be_retired_once_it_has_no_member(cluster: FakeCluster, is_listed: bool) -> None:
    listed = members(0, 1, 2) if is_listed else members(0, 1)
    serving = [replace(healthy(n), api=healthy_api(n, listed)) for n in (0, 1)]
    with pytest.raises(inspection.UnansweredError) as raised:
        cluster.examine(*serving, HostWithoutMember(name(2), "no etcd", ""), blank=names(2))
    assert ("remove its entry from the inventory" in raised.value.advice) != is_listed


def test_a_host_that_came_back_is_not_lost_a_second_time(cluster: FakeCluster) -> None:
    first = cluster.examine(leaderless(0), unreachable(1), unreachable(2), flags=Decisions(lost=names(1, 2)))
    second = cluster.examine(marked(leaderless(0), first.marker), emptied(1), unreachable(2))
    third = cluster.examine(marked(leaderless(0), second.marker), unreachable(1), unreachable(2))
    assert (second.acts, third.acts, third.inventory.decisions.lost) == (True, False, names(2))


def test_a_remembered_acceptance_covers_no_new_loss(cluster: FakeCluster) -> None:
    rest = tuple(map(emptied, (2, 3, 4)))
    survivor = marked(BEHIND, cluster.examine(BEHIND, AHEAD, *rest, flags=ACCEPTED).marker)
    resumed = cluster.examine(survivor, AHEAD, *rest)
    assert (resumed.acts, resumed.current_diagnosis.survivor) == (True, name(0))
    grown = stopped(1, data(1, FIVE, last=(2, 101)))
    assert codes(cluster.examine(survivor, grown, *rest)) == ["survivor-behind"]
    assert codes(cluster.examine(survivor, emptied(1), stopped(2, data(2, FIVE)), *rest[1:])) == ["survivor-behind"]
    assert cluster.examine(survivor, grown, *rest, flags=Decisions(accept_loss=True)).acts
    assert not cluster.examine(survivor, AHEAD, *rest, flags=Decisions(survivor=name(1))).inventory.etcd.accept_loss


def recorded(flags: Decisions, *hosts: Host) -> Marker:
    decided = record_decisions(with_decisions(inventory(), flags), survey(*hosts), name(0), ())
    return replace(recovery_marker(), decided=decided)


@pytest.mark.parametrize(
    ("was_restore", "last", "applies"), [(True, 100, True), (True, 101, False), (False, 100, False)]
)
def test_a_restore_remembers_only_its_own_loss(was_restore: bool, last: int, applies: bool) -> None:
    restore = Restore("0" * 64, "snapshot.db", (RestoredMember(name(0), "m0", (peer(0),)),), "token")
    written = recorded(Decisions(accept_loss=True), stopped(0), emptied(1), emptied(2))
    written = replace(written, restore=restore if was_restore else None)
    hosts = survey(marked(stopped(0, data(0, last=(2, last))), written), emptied(1), emptied(2))
    assert recall_decisions(inventory(), hosts, [written], restores=True).decisions.accept_loss == applies


@pytest.mark.parametrize("typed", [UNDECIDED, Decisions(replace=names(2))], ids=["remembered", "typed again"])
def test_a_member_is_replaced_once(typed: Decisions) -> None:
    written, given = recorded(Decisions(replace=names(2)), *map(healthy, range(3))), with_decisions(inventory(), typed)
    before = survey(marked(healthy(0), written), healthy(1), healthy(2))
    assert recall_decisions(given, before, [written]).decisions.replace == names(2)
    listed = (*members(0, 1), replace(member(2), id=0xF2))
    for _ in range(2):  # the marker that a resumed run writes must still know of it
        after = survey(marked(healthy(0, listed), written), healthy(1, listed), emptied(2))
        assert recall_decisions(given, after, [written]).decisions == UNDECIDED
        written = replace(written, decided=record_decisions(inventory(), after, name(0), [written]))


def test_a_check_names_the_fault_and_the_command_that_repairs_it(cluster: FakeCluster) -> None:
    behind = stopped(2, data(2, last=(1, 1), commit=1, consistent=1, revision=1))
    run = cluster.examine(healthy(0), healthy(1), behind, mode="checks")
    fault = check_verdict(run.current_diagnosis, Verdict.HEALTHY)[0]
    assert (fault.code, fault.host) == ("member-stopped", name(2))
    assert fault.remedy == "`requorum recover` repairs this:\n  requorum recover -i prod.yaml"


def test_a_repair_without_findings_of_its_own_is_named_by_its_title(cluster: FakeCluster) -> None:
    run = cluster.examine(*map(healthy, range(3)), flags=Decisions(quota=2**33), mode="checks")
    faults = {(fault.code, fault.summary) for fault in run.current_diagnosis.plan(Repairable).faults}
    assert faults == {("repair-needed", "It needs a repair: Raise the quota.")}


@pytest.mark.parametrize(("last", "asked"), [(100, ()), (101, names(1))])
def test_damaged_data_needs_a_decision_only_if_its_wal_has_more(
    cluster: FakeCluster, last: int, asked: tuple[str, ...]
) -> None:
    samples = {96: (2, 7)}
    damaged = replace(data(1, last=(2, last), samples=samples, error="the database cannot be read"), db=None)
    run = cluster.examine(leaderless(0, data(0, samples=samples)), stopped(1, damaged), unreachable(2))
    flags = Decisions(lost=names(2), replace=asked)
    assert run.current_diagnosis.advice[-1].endswith(f", run:\n  requorum plan -i prod.yaml {flags}")


@pytest.mark.parametrize("mode", ["plan", "abort"])
def test_an_unknown_repair_is_neither_finished_nor_undone(cluster: FakeCluster, mode: Mode) -> None:
    written = replace(recovery_marker(), forces=False, repairs=(RepairWork("future", names(1)),))
    run = cluster.examine(marked(healthy(0), written), healthy(1), healthy(2), mode=mode)
    found = run.current_diagnosis
    assert (run.acts, [problem.code for problem in (found.rollback or found).problems]) == (False, ["repair-unknown"])
