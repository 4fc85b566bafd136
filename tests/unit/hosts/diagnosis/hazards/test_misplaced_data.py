"""Data on a host without a WAL. It may be the member's own, and the newest of the cluster."""

from dataclasses import replace

import pytest

from requorum.common import invocation
from requorum.common.decisions import Decisions
from requorum.etcd.storage.backend import read_image
from requorum.etcd.storage.data_dir import DataDir, inspect_data, unreadable
from requorum.hosts.diagnosis.assessment.survivor import candidates
from requorum.hosts.diagnosis.hazards.misplaced_data import chosen_copy
from requorum.hosts.diagnosis.hazards.stale_copies import drop_stale_copies
from requorum.hosts.diagnosis.verdict.data_loss import with_missing_evidence
from requorum.hosts.diagnosis.verdict.diagnose import diagnose
from requorum.hosts.diagnosis.verdict.result import HostDiagnosis
from requorum.hosts.facts.host import HostFacts
from requorum.hosts.facts.machine.nearby_data import ExtraWrites, NearbyData
from requorum.inventory.decisions import with_decisions
from requorum.run.verdict import Verdict
from tests.unit.builders import (
    conf,
    data,
    emptied,
    healthy,
    inventory,
    leaderless,
    machine,
    members,
    name,
    process,
    recovery_marker,
    stopped,
    survey,
    unreachable,
)
from tests.unit.hosts.diagnosis.hazards.nearby_copies import BAK, near, wal_data
from tests.unit.hosts.diagnosis.messages import codes, proof
from tests.unit.hosts.diagnosis.observed_members import DOCKER
from tests.unit.hosts.facts.samples import VERSIONS, Sample
from tests.unit.hosts.runtimes.data_only_hosts import in_container


def database_only(revision: int) -> HostFacts:
    """Return etcd-1 with a database but no WAL. The survivor's database is at revision 50."""
    return replace(near(data_entries=("member",)), db_only_revision=revision)


def found(one: HostFacts, *, lost: bool = False) -> HostDiagnosis:
    return diagnose(inventory(lost=[1] if lost else []), survey(leaderless(0), one, emptied(2)))


def started(*paths: str) -> HostFacts:
    """Return etcd-1, emptied by hand and started since. Nothing was ever written to its data."""
    own = data(1, last=(2, 4), commit=4, consistent=4, revision=1, unwritten=True)
    return stopped(1, own) if not paths else replace(stopped(1, own), machine=machine(1, nearby_data=paths))


@pytest.mark.parametrize(
    ("host", "expected"),
    [
        (near(BAK), f"etcd data in {BAK}"),
        (started(BAK), f"etcd data in {BAK}"),
        (near(nearby_search_timed_out=True), "did not finish within 10 s"),
    ],
)
def test_misplaced_data_blocks_a_forced_start(host: HostFacts, expected: str) -> None:
    refused = found(host)
    assert (refused.verdict, refused.acts) == (Verdict.UNPROVEN, False)
    assert expected in proof(refused)
    assert (refused.problems[-1].code, refused.problems[-1].host) == ("misplaced-data", name(1))
    assert expected in refused.problems[-1].summary
    assert f"--replace {name(1)}" in refused.problems[-1].remedy
    replacing = with_decisions(inventory(), Decisions(replace=(name(1),)))
    assert name(1) in diagnose(replacing, survey(leaderless(0), host, emptied(2))).joiners
    declared = found(host, lost=True)
    assert (declared.verdict, declared.acts) == (Verdict.LOST, True)
    assert f"{name(1)} is declared lost, so its data was not inspected" in declared.loss
    assert expected in declared.loss
    flags = with_decisions(inventory(), Decisions(survivor=name(0), accept_loss=True))
    accepted = diagnose(flags, survey(leaderless(0), host, emptied(2)))
    assert (accepted.verdict, accepted.acts, expected in accepted.loss) == (Verdict.LOST, True, True)


@pytest.mark.parametrize(
    ("host", "code"),
    [(near(BAK), "misplaced-data"), (database_only(51), "damaged-member-ahead")],
    ids=["aside", "no WAL"],
)
def test_misplaced_data_on_a_host_that_joined_later_blocks_it_too(host: HostFacts, code: str) -> None:
    """It replaced a lost member while the remaining member was down, so that member's WAL does not list it."""
    hosts = survey(stopped(0, data(0, members(0, 2, 3))), host, unreachable(2), unreachable(3))
    refused = diagnose(inventory(4, lost=[2, 3]), hosts)
    assert (refused.verdict, refused.acts) == (Verdict.UNPROVEN, False)
    assert (code, name(1)) in [(problem.code, problem.host) for problem in refused.problems]
    accepted = Decisions(survivor=name(0), accept_loss=True)
    declared = diagnose(with_decisions(inventory(4, lost=[2, 3]), accepted), hosts)
    assert (declared.verdict, declared.survivor, declared.acts) == (Verdict.LOST, name(0), True)


def test_a_database_without_a_wal_is_compared_with_the_unapplied_entries_too() -> None:
    """Revision 45 alone would mislead, because that member's WAL has 10 entries more than its database."""
    stored = data(0, last=(2, 100), consistent=90, revision=45)
    for index, acts in ((100, True), (101, False), (0, False)):
        host = replace(database_only(46), db_only_index=index)
        assert diagnose(inventory(), survey(leaderless(0, stored), host, emptied(2))).acts == acts


@pytest.mark.parametrize("host", [database_only(0), database_only(50), emptied(1), started()])
def test_database_that_is_not_newer_blocks_nothing(host: HostFacts) -> None:
    assert found(host).verdict is Verdict.LOST
    assert "is declared lost" not in found(host, lost=True).loss


def test_running_quorum_needs_no_other_data() -> None:
    hosts = survey(healthy(0), near(BAK), healthy(2))
    degraded = diagnose(inventory(), hosts)
    assert (degraded.verdict, degraded.acts) == (Verdict.DEGRADED, True)
    assert [member.id for member in degraded.removals] == [members(1)[0].id]


def test_misplaced_data_is_reported_when_no_host_has_its_data() -> None:
    refused = diagnose(inventory(), survey(near(BAK), unreachable(0), unreachable(2)))
    assert refused.verdict is Verdict.UNPROVEN
    assert f"{name(1)}: Its data is gone. There is etcd data in {BAK}." in proof(refused)
    assert refused.problems[0].code == "misplaced-data"


SHARED = frozenset({name(0)})


def diagnose_with_copy(
    copy: DataDir, *, own: HostFacts | None = None, shared: frozenset[str] = SHARED
) -> HostDiagnosis:
    """Return the diagnosis when etcd-1 is emptied and has this copy nearby."""
    host = replace(own or near(BAK), nearby_data=(NearbyData(BAK, copy, shared),))
    return diagnose(inventory(), survey(leaderless(0, wal_data(0)), host, emptied(2)))


@pytest.mark.parametrize("own", [near(BAK), started(BAK)])
def test_old_copy_blocks_nothing(own: HostFacts) -> None:
    lost = diagnose_with_copy(wal_data(1), own=own)
    assert (lost.verdict, lost.acts) == (Verdict.LOST, True)
    expected = f"{name(1)}: {BAK} is an old copy and contains nothing new. It ends at entry 60 of term 2, revision 40."
    assert any(line.startswith(expected) for line in lost.proof)
    assert diagnose_with_copy(wal_data(2)).acts, "a copy of another member"
    assert diagnose_with_copy(wal_data(1, listed=members(1))).acts, "a copy from when the member was alone"
    assert diagnose_with_copy(wal_data(1, last=(2, 100), commit=99, consistent=99, revision=50)).acts, (
        "the same entries"
    )


@pytest.mark.parametrize(
    "copy",
    [
        wal_data(1, last=(2, 101)),
        wal_data(1, last=(3, 60)),
        wal_data(1, last=(1, 101)),
        wal_data(1, revision=51),
        wal_data(1, cluster=0xC2),
        wal_data(1, samples={32: (2, 8)}),
        wal_data(1, revision=5),  # 39 entries cannot produce 45 revisions, so a snapshot was restored
        wal_data(1, error="its log cannot be read"),
        unreadable("the line broke", unread=True),
        replace(wal_data(1), last_start=901),  # from a cluster that emptied hosts bootstrapped later
        replace(wal_data(1), last_start=0),
    ],
)
def test_copy_that_may_be_newer_is_not_ignored(copy: DataDir) -> None:
    refused = diagnose_with_copy(copy)
    assert (refused.verdict, refused.acts) == (Verdict.UNPROVEN, False)
    assert ("misplaced-data", name(1)) in codes(refused)


@pytest.mark.parametrize("version", VERSIONS)
def test_old_copy_is_recognised_in_real_member_data(version: str) -> None:
    """The member whose WAL ends first serves as the copy."""
    sample = Sample(version)
    read = [inspect_data(sample.segments(member), read_image(sample.db(member))) for member in ("m0", "m1", "m2")]
    ranked = sorted(read, key=lambda one: one.last or (0, 0))
    for copy, own, old in ((ranked[0], ranked[-1], True), (ranked[-1], ranked[0], False)):
        holder, host = leaderless(0, own), replace(near(BAK), nearby_data=(NearbyData(BAK, copy, SHARED),))
        [newest] = candidates([holder], keep_tail=True)
        remaining, copies = drop_stale_copies(survey(holder, host), newest)
        assert (len(copies), remaining[name(1)]) == (
            (1, replace(host, machine=machine(1, has_wal=False))) if old else (0, host)
        )


def test_copy_without_a_record_in_common_is_not_ignored() -> None:
    """All hosts were emptied, and the cluster that they bootstrapped has since overtaken the old one."""
    assert diagnose_with_copy(wal_data(1), shared=frozenset()).verdict is Verdict.UNPROVEN


def test_copy_is_not_compared_with_a_wal_that_cannot_be_forced() -> None:
    """The learner's WAL continues past the copy, but the one that would be forced ends before it."""
    listed = members(0, 1, 2, learners=[2])
    own = data(0, listed, last=(2, 50), commit=50, consistent=50, revision=30, samples={32: (2, 7)})
    learner = wal_data(2, listed=listed, last=(2, 100), commit=100, consistent=100, revision=50)
    host = replace(near(BAK), nearby_data=(NearbyData(BAK, wal_data(1, listed=listed), frozenset({name(0), name(2)})),))
    refused = diagnose(inventory(accept_loss=True), survey(leaderless(0, own), host, leaderless(2, learner)))
    assert (refused.verdict, refused.acts) == (Verdict.UNPROVEN, False)
    assert any(f"etcd data in {BAK}, but none" in line for line in refused.proof)


def test_only_the_copy_that_may_be_newer_is_reported() -> None:
    host = replace(
        near("/old", BAK),
        nearby_data=(NearbyData("/old", wal_data(1), SHARED), NearbyData(BAK, wal_data(1, last=(2, 101)), SHARED)),
    )
    refused = diagnose(inventory(), survey(leaderless(0, wal_data(0)), host, emptied(2)))
    assert any(f"etcd data in {BAK}, but none" in line for line in refused.proof)


def test_wal_in_the_default_place_is_not_gone_because_the_settings_point_elsewhere() -> None:
    """`wal-dir` was set without moving the WAL. The member must not count as lost."""
    one = replace(near("/var/lib/etcd/member/wal", data_entries=("member",)), conf=conf(1, ETCD_WAL_DIR="/fast/wal"))
    refused = found(one)
    assert (refused.verdict, refused.acts) == (Verdict.UNPROVEN, False)
    assert "WAL in /var/lib/etcd/member/wal, but none in /fast/wal" in proof(refused)


KEEP = Decisions(survivor=name(1))


@pytest.mark.parametrize(
    ("copy", "decisions"),
    [
        (wal_data(1, last=(2, 101), revision=51), KEEP),
        (wal_data(2, last=(2, 101), revision=51), Decisions(replace=(name(1),))),
        (wal_data(1, last=(2, 101), revision=51, cluster=0xC2), Decisions(replace=(name(1),))),
        (wal_data(1, last=(2, 101), revision=51, error="torn"), Decisions(replace=(name(1),))),
    ],
    ids=["own", "another member's", "another cluster's", "damaged"],
)
def test_only_the_members_own_newest_data_is_proposed(copy: DataDir, decisions: Decisions) -> None:
    assert diagnose_with_copy(copy).problems[-1].decisions == decisions


def test_copy_is_put_back_only_by_a_flag_without_quorum_and_with_every_host_accounted_for() -> None:
    host = replace(near(BAK), nearby_data=(NearbyData("/old", wal_data(1)), NearbyData(BAK, data(1))))
    hosts, chosen = survey(emptied(0), host, emptied(2)), with_decisions(inventory(), KEEP)
    assert chosen_copy(chosen, hosts) == BAK
    assert chosen_copy(replace(chosen, decisions=Decisions()), hosts) == ""
    assert chosen_copy(chosen, survey(healthy(0), host, healthy(2))) == ""
    assert codes(diagnose(chosen, hosts)) == [("data-not-in-place", name(1))]
    # Another plan would only end here again.
    assert diagnose(chosen, hosts).problems[0].remedy.endswith(invocation.command("recovery"))
    assert codes(diagnose(chosen, survey(emptied(0), host, unreachable(2)))) == [("host-not-declared-lost", name(2))]


def ahead(copy: DataDir, *, has_diverged: bool = False) -> HostFacts:
    """Return etcd-1, emptied, with a nearby copy that has ten writes which no member has."""
    copies = (NearbyData(BAK, copy, extra=ExtraWrites(10, has_diverged, ("/app/k51",), 9)),)
    return replace(near(BAK), nearby_data=copies, left_behind=copies)


NEWER = wal_data(1, last=(2, 110), commit=110, consistent=110, revision=60)
WAL_ONLY = replace(NEWER, db=None, error="the database cannot be read")
DATABASE_ONLY = replace(NEWER, log=None, error="the write-ahead log cannot be read")


@pytest.mark.parametrize("copy", [NEWER, WAL_ONLY, DATABASE_ONLY], ids=["intact", "WAL", "database"])
def test_the_printed_command_keeps_the_writes_of_a_copy(copy: DataDir) -> None:
    hosts = survey(leaderless(0, wal_data(0)), ahead(copy), emptied(2))
    without_quorum = diagnose(inventory(), hosts).problems[-1]
    [with_quorum] = diagnose(inventory(), survey(healthy(0), ahead(copy), healthy(2))).problems
    for problem in (without_quorum, with_quorum):
        assert (problem.code, problem.decisions) == ("misplaced-data", KEEP)
        assert "10 writes" in problem.summary
    chosen = with_decisions(inventory(), KEEP)
    assert chosen_copy(chosen, hosts) == chosen_copy(chosen, survey(healthy(0), ahead(copy), healthy(2))) == BAK
    for later in (hosts, survey(healthy(0), ahead(copy), healthy(2))):
        assert not any(problem.decisions.lost for problem in diagnose(chosen, later).problems)


def test_no_flag_is_recommended_if_either_choice_loses_writes() -> None:
    host = ahead(wal_data(1, samples={32: (2, 8)}), has_diverged=True)
    without_quorum = diagnose(inventory(), survey(leaderless(0, wal_data(0)), host, emptied(2))).problems[-1]
    [with_quorum] = diagnose(inventory(), survey(healthy(0), host, healthy(2))).problems
    for problem in (without_quorum, with_quorum):
        assert (problem.code, problem.decisions) == ("misplaced-data", Decisions())
        assert str(KEEP) in problem.remedy


def test_the_writes_of_a_host_that_is_declared_lost_are_counted_and_named() -> None:
    for others in ((leaderless(0, wal_data(0)), emptied(2)), (healthy(0), healthy(2))):
        hosts = survey(*others, ahead(NEWER))
        for flags in (Decisions(lost=(name(1),)), Decisions(replace=(name(1),))):
            refused = diagnose(with_decisions(inventory(), flags), hosts)
            assert (refused.problems[-1].code, refused.problems[-1].host) == ("damaged-member-ahead", name(1))
        lost = diagnose(with_decisions(inventory(lost=[1]), Decisions(accept_loss=True)), hosts)
        loss = str(with_missing_evidence(lost.possible_loss, hosts))
        assert lost.acts
        assert loss.count("up to 10 writes that no member has (keys: /app/k51 and 9 more)") == 1


@pytest.mark.parametrize(("revision", "codes"), [(50, []), (900, ["damaged-member-ahead"])])
def test_the_database_of_a_lost_host_counts_without_its_wal_disk(revision: int, codes: list[str]) -> None:
    hidden = replace(near(dangling_link="wal -> /fast/wal"), data=unreadable("hidden"), db_only_revision=revision)
    problems = found(hidden, lost=True).problems
    assert [problem.code for problem in problems if problem.host == hidden.name] == codes
    assert not any(problem.decisions.survivor for problem in problems)  # That flag would only ask for the disk again.


def test_a_damaged_copy_is_proposed_if_no_member_has_data():
    """No writes could be counted in it, but it is all that is left of the cluster."""
    host = replace(near(BAK), nearby_data=(NearbyData(BAK, WAL_ONLY),))
    problem = diagnose(inventory(), survey(emptied(0), host, emptied(2))).problems[0]
    assert (problem.code, problem.decisions) == ("misplaced-data", KEEP)


def test_a_copy_that_could_not_be_fetched_is_neither_given_up_nor_called_useless():
    copies = (NearbyData(BAK, unreadable("the connection dropped", unread=True), extra=ExtraWrites(0)),)
    problem = found(replace(near(BAK), nearby_data=copies, left_behind=copies)).problems[-1]
    assert (problem.code, problem.decisions) == ("misplaced-data", Decisions())
    assert "may have writes that no member has" in problem.summary
    assert "could not be fetched" in problem.remedy


def test_another_members_copy_can_be_examined_with_a_whole_command():
    copies = (NearbyData(BAK, data(2)),)
    problem = found(replace(near(BAK), nearby_data=copies)).problems[-1]
    commands = [line for line in problem.remedy.splitlines() if line.startswith("  ")]
    assert f"--restore {name(1)}:{BAK}/snap/db" in commands[-1]


def test_a_database_without_a_wal_is_reported_if_no_member_has_data():
    refused = diagnose(inventory(), survey(emptied(0), database_only(51), emptied(2)))
    [problem] = [problem for problem in refused.problems if problem.code == "misplaced-data"]
    assert (refused.acts, problem.host) == (False, name(1))
    assert "revision 51" in problem.summary
    assert "salvage" in problem.remedy


@pytest.mark.parametrize("is_volume", [True, False])
def test_data_in_an_unused_volume_may_be_another_applications(is_volume):
    problem = found(near("/volumes/shop", volume_data=("/volumes/shop",) * is_volume)).problems[-1]
    assert ("another application's" in problem.summary) == is_volume


def test_a_copy_is_not_put_back_if_that_would_remove_the_container():
    host = replace(near(BAK), nearby_data=(NearbyData(BAK, data(1)),), processes=(process(),))
    hosts = survey(emptied(0), in_container(host, replace(DOCKER, is_lost_on_stop=True)), emptied(2))
    refused = diagnose(with_decisions(inventory(), KEEP), hosts)
    assert codes(refused) == [("container-removed-on-stop", name(1))]


@pytest.mark.parametrize("has_newest_diverged", [True, False])
def test_the_copy_that_would_be_put_back_decides_whether_the_flag_is_recommended(has_newest_diverged):
    earlier = wal_data(1, last=(2, 105), commit=105, consistent=105, revision=55)
    copies = (
        NearbyData("/var/lib/etcd/member.1", earlier, extra=ExtraWrites(5, not has_newest_diverged)),
        NearbyData(BAK, NEWER, extra=ExtraWrites(10, has_newest_diverged)),
    )
    host = replace(near(*(copy.folder for copy in copies)), nearby_data=copies, left_behind=copies)
    [problem] = diagnose(inventory(), survey(healthy(0), host, healthy(2))).problems
    assert problem.decisions == (Decisions() if has_newest_diverged else KEEP)


def with_copy(n, copy):
    seen = machine(n, has_wal=False, nearby_data=(BAK,))
    return replace(emptied(n), machine=seen, nearby_data=(NearbyData(BAK, copy),))


@pytest.mark.parametrize(
    "host",
    [
        pytest.param(with_copy(1, replace(NEWER, busy=True)), id="in use"),
        pytest.param(with_copy(1, replace(NEWER, unread=True)), id="not fetched"),
        pytest.param(with_copy(1, data(7)), id="of an unlisted member"),
        pytest.param(with_copy(1, data(7, members(8), error="torn")), id="of another cluster"),
        pytest.param(replace(with_copy(1, NEWER), marker=recovery_marker()), id="during a recovery"),
        pytest.param(replace(stopped(1), nearby_data=(NearbyData(BAK, NEWER),)), id="next to member data"),
    ],
)
def test_a_copy_that_is_not_put_back_even_by_the_flag(host):
    assert chosen_copy(with_decisions(inventory(), KEEP), survey(host)) == ""


@pytest.mark.parametrize(
    ("other", "loses"),
    [
        (with_copy(2, wal_data(2, last=(2, 110), revision=60)), False),
        (with_copy(2, wal_data(2, revision=61)), True),
        (with_copy(2, wal_data(2, error="torn")), True),
        (with_copy(2, wal_data(2, cluster=0xC2)), True),
        (with_copy(2, wal_data(7, last=(2, 111))), True),
        (replace(emptied(2), db_only_revision=60), False),
        (replace(emptied(2), db_only_revision=61), True),
    ],
)
def test_the_proposed_flags_accept_a_loss_only_if_other_data_may_be_newer(other, loses):
    problem = diagnose(inventory(), survey(emptied(0), with_copy(1, NEWER), other)).problems[0]
    assert problem.decisions == replace(KEEP, accept_loss=loses)
