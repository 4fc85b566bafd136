"""The exact changes that each operation returns for given facts, and their simulated effect under `--plan`."""

from dataclasses import replace
from pathlib import Path, PurePosixPath

import pytest

from requorum.etcd.config import env_file
from requorum.hosts import operations
from requorum.hosts.changes.backup import CopyTree, SaveSnapshot
from requorum.hosts.changes.data_dir import MoveAside
from requorum.hosts.changes.fetch import FetchTree
from requorum.hosts.changes.files import RemoveFile, WriteFile
from requorum.hosts.changes.membership import AddMember, PromoteMember, RemoveMember, UpdatePeerUrls
from requorum.hosts.changes.service import EnableEtcd, ReloadUnits, StallRestart, StartEtcd, StopEtcd
from requorum.hosts.facts import marker as marks
from requorum.hosts.facts.host import HostFacts
from requorum.hosts.launchers.facts.service import FENCE, FORCE, FORCE_ENVIRONMENT
from requorum.hosts.operations.backup import BackupPaths
from requorum.run.change import Change
from requorum.run.unknown import MissingFactError
from tests.unit.builders import (
    CRASHED,
    STOPPED,
    client,
    conf,
    data,
    emptied,
    facts,
    healthy,
    healthy_api,
    leaderless,
    machine,
    member,
    members,
    name,
    node,
    parse_conf,
    peer,
    process,
    recovery_marker,
    stopped,
    unit,
)

ONE = name(0)
PATHS = BackupPaths(PurePosixPath("/backup"), "r1", Path("/run/backup"))
DATA_DIR = "/var/lib/etcd"


def applied(changes: list[Change], to: HostFacts) -> HostFacts:
    """Return the facts after simulating all changes."""
    for change in changes:
        to = change.after(to)
    return to


def written(change: Change) -> str:
    assert isinstance(change, WriteFile)
    return change.content


def test_the_fence_is_in_place_before_etcd_stops() -> None:
    drop_in, *rest = operations.fence.fence_host(leaderless(0, marker=recovery_marker()))
    assert rest == [ReloadUnits(ONE, FENCE, True), StopEtcd(ONE)]
    assert "[Unit]\nAssertPathExists=/" in written(drop_in)
    assert "recovery 20261105-0300 by ada@desk" in written(drop_in)
    assert applied([drop_in, *rest], leaderless(0)).fenced


def test_fencing_removes_a_leftover_force_flag() -> None:
    """Regression: a run died before the forced start, the next chose another survivor, and Puppet started this etcd forced."""
    left = facts(0, unit=unit(STOPPED, fenced=True, forced=True), processes=(), marker=recovery_marker())
    assert not left.fenced
    changes = operations.fence.fence_host(left)
    assert changes == [*UNFORCED, *operations.fence.fence_host(stopped(0, marker=recovery_marker()))]
    assert applied(changes, left).fenced


def test_unfencing_removes_the_drop_in() -> None:
    assert operations.fence.unfence_host(leaderless(0)) == [RemoveFile(ONE, FENCE), ReloadUnits(ONE, FENCE, False)]


def test_stop_and_start() -> None:
    assert operations.etcd.stop(leaderless(0)) == [StopEtcd(ONE)]
    assert operations.etcd.start_joiner(leaderless(0), healthy(1)) == [EnableEtcd(ONE), StartEtcd(ONE)]


def test_a_joiner_gets_time_to_receive_a_large_database() -> None:
    """Regression: etcd is ready only once it has the whole database, and 60 s were never enough for several gigabytes."""
    through = healthy(1)
    assert through.api.status is not None
    large = replace(through, api=replace(through.api, status=replace(through.api.status, db_bytes=8 << 30)))
    *_, start = operations.etcd.start_joiner(leaderless(0), large)
    assert start == StartEtcd(ONE, patience=60 + 1717)


@pytest.mark.parametrize(
    ("is_learner", "version", "size", "restarts"),
    [(True, "3.5.6", 1, True), (False, "3.5.6", 1, False), (True, "3.5.5", 1, False), (True, "3.5.6", 1 << 30, True)],
    ids=["learner", "voter", "old etcd", "large database"],
)
def test_which_joiners_restart_if_they_stall(is_learner: bool, version: str, size: int, restarts: bool) -> None:
    through, joiner = healthy(1), replace(emptied(0), machine=replace(emptied(0).machine, etcd_version=version))
    assert through.api.status is not None
    through = replace(through, api=replace(through.api, status=replace(through.api.status, db_bytes=size)))
    *_, start = operations.etcd.start_joiner(joiner, through, is_learner=is_learner)
    assert isinstance(start, StartEtcd)
    assert start.if_stalled == (StallRestart(f"{DATA_DIR}/member/snap", (StopEtcd(ONE),)) if restarts else None)


UNFORCED = [RemoveFile(ONE, FORCE), ReloadUnits(ONE, FORCE, False), RemoveFile(ONE, FORCE_ENVIRONMENT)]
"""The changes that remove `--force-new-cluster`."""


def test_the_force_flag_is_set_in_the_environment_with_short_timers() -> None:
    """The flag is under /run and overrides a fence, which takes effect again after a reboot."""
    changes = operations.etcd.force_new_cluster(stopped(0))
    assert changes[:3] == operations.fence.fence_host(stopped(0))
    environment, drop_in, *rest = changes[3:]
    assert environment == WriteFile(
        ONE,
        FORCE_ENVIRONMENT,
        "ETCD_FORCE_NEW_CLUSTER=true\nETCD_HEARTBEAT_INTERVAL=20\nETCD_ELECTION_TIMEOUT=100\n",
    )
    assert written(drop_in).endswith(f"[Unit]\nAssertPathExists=\n[Service]\nEnvironmentFile=-{FORCE_ENVIRONMENT}\n")
    assert rest == [ReloadUnits(ONE, FORCE, True), StartEtcd(ONE)]


@pytest.mark.parametrize("flag", ["--heartbeat-interval=100", "--election-timeout 1000", "-election-timeout=1000"])
def test_forcing_sets_no_timer_that_a_flag_already_sets(flag: str) -> None:
    """etcd 3.4 and later refuse to start if a flag shadows a variable."""
    old = stopped(0)
    old = replace(old, unit=replace(old.unit, exec_start=f"/usr/bin/etcd {flag}"))
    assert written(operations.etcd.force_new_cluster(old)[3]) == "ETCD_FORCE_NEW_CLUSTER=true\n"
    wrapped = replace(stopped(0), processes=(replace(process(), argv=("etcd", *flag.split())),))
    assert written(operations.etcd.force_new_cluster(wrapped)[3]) == "ETCD_FORCE_NEW_CLUSTER=true\n"


def test_removing_the_force_flag_restarts_only_a_forced_process() -> None:
    forced = replace(healthy(0, members(0)), processes=(process(forced=True),))
    plain = [*UNFORCED, *operations.fence.unfence_host(forced)]
    assert operations.etcd.restart_without_force(forced) == [*plain, StopEtcd(ONE), StartEtcd(ONE)]
    assert operations.etcd.restart_without_force(healthy(0, members(0))) == [*plain, StartEtcd(ONE)]


def test_forcing_and_restarting_leaves_no_force_flag() -> None:
    forced = applied(operations.etcd.force_new_cluster(stopped(0)), stopped(0))
    assert (forced.forced, forced.unit.forced) == (True, False)  # after a crash it restarts without the flag
    assert forced.members == members(0)
    plain = applied(operations.etcd.restart_without_force(forced), forced)
    assert (plain.forced, plain.unit.forced, plain.unit.active) == (False, False, "active")


def value(changes: list[Change], key: str) -> str:
    """Return the value of a setting in the file that the single change writes."""
    [change] = changes
    assert isinstance(change, WriteFile)
    assert change.path == env_file.PATH
    assert change.before is not None
    return parse_conf(change.content).get(key)


def test_the_survivor_lists_only_itself() -> None:
    """With `existing` it cannot bootstrap an empty cluster if it boots without its data, even if it was listed alone before."""
    for found in (leaderless(0), facts(0, conf=conf(0, (0,)))):
        changes = operations.etcd.list_only_itself(found)
        assert value(changes, "initial-cluster") == f"m0={peer(0)}"
        assert value(changes, "initial-cluster-state") == "existing"
        assert operations.etcd.list_only_itself(applied(changes, found)) == []


def test_a_name_that_needs_quoting_raises_missing_fact_error() -> None:
    """A step reports that error and rolls back, which removes the learner it has added."""
    listed = (replace(member(0), name="etcd 0"), member(2, started=False, learner=True))
    with pytest.raises(MissingFactError, match="settings that can be edited, found ETCD_INITIAL_CLUSTER cannot be"):
        operations.etcd.list_members_for_joiner(emptied(2), healthy(0, listed))


def test_a_joiner_lists_the_current_members_and_itself() -> None:
    """The joiner has no name in the member list yet, or is not in it at all."""
    for listed in ((member(0), member(2, started=False, learner=True)), (member(0),)):
        changes = operations.etcd.list_members_for_joiner(emptied(2), healthy(0, listed))
        assert value(changes, "initial-cluster") == f"m0={peer(0)},m2={peer(2)}"
        assert value(changes, "initial-cluster-state") == "existing"


def test_a_renamed_member_keeps_its_configured_name_in_initial_cluster() -> None:
    through = healthy(2, (replace(member(0), name="m1"), member(1), member(2)))
    assert operations.etcd.list_members(through, through, [healthy(0)]) == []


def test_members_keep_the_order_of_the_file() -> None:
    old = facts(1, conf=conf(1, (2, 0, 1)))
    assert operations.etcd.list_members(old, healthy(0)) == []
    changes = operations.etcd.list_members(old, healthy(0, members(0, 1, 2, 3)))
    assert value(changes, "initial-cluster") == ",".join(f"m{n}={peer(n)}" for n in (2, 0, 1, 3))


def test_a_renamed_member_is_listed_under_its_new_name() -> None:
    renamed = replace(member(1), name="new")
    changes = operations.etcd.list_members(facts(0), healthy(0, (member(0), renamed, member(2))))
    assert f"new={peer(1)}" in value(changes, "initial-cluster")


def test_an_unknown_member_list_is_an_error() -> None:
    with pytest.raises(MissingFactError, match="expected a member list, found etcd is not active"):
        operations.etcd.list_members(facts(0), leaderless(1))


def test_data_is_moved_to_a_directory_that_etcd_ignores() -> None:
    to = f"{DATA_DIR}/openshift-backup-requorum-r1"
    assert operations.etcd.move_member_aside(stopped(0), "r1") == [
        MoveAside(ONE, DATA_DIR, to, names=("member", "proxy"))
    ]


@pytest.mark.parametrize("version", ["3.4.23", "3.5.16", "3.10.0"])
def test_a_learner_is_added_if_learners_are_supported(version: str) -> None:
    through = replace(healthy(0), machine=machine(0, etcd_version=version))
    assert operations.membership.add_learner(through, emptied(1), [through]) == [AddMember(ONE, "m1", (peer(1),), True)]
    assert operations.membership.add_voter(through, emptied(1), [through]) == []


@pytest.mark.parametrize(
    ("version", "etcdctl"),
    [("3.3.25", "3.3.25"), ("3.4.23", "3.3.25"), ("3.3.25", "3.4.23"), ("3.4.23", "")],
)
def test_a_voter_is_added_if_learners_are_not_supported(version: str, etcdctl: str) -> None:
    through = replace(healthy(0), machine=machine(0, etcd_version=version, etcdctl_version=etcdctl))
    assert_voter(through, through)


def assert_voter(through: HostFacts, *members: HostFacts) -> None:
    """Assert that a host joins these members as a voter."""
    assert operations.membership.add_learner(through, emptied(1), members) == []
    assert operations.membership.add_voter(through, emptied(1), members) == [AddMember(ONE, "m1", (peer(1),), False)]
    assert operations.membership.promote(through, emptied(1), members) == []


@pytest.mark.parametrize(("serves", "installed"), [("3.3.25", "3.3.25"), ("3.3.25", "3.4.23")])
def test_a_voter_is_added_if_one_member_is_not_upgraded_yet(serves: str, installed: str) -> None:
    """It would panic at the entry that adds a learner, which breaks a quorum of two (observed with 3.4.23 and 3.3.25)."""
    old = replace(healthy(2), machine=machine(2, etcd_version=installed))
    assert old.api.status
    old = replace(old, api=replace(old.api, status=replace(old.api.status, version=serves)))
    assert_voter(healthy(0), healthy(0), old)


def test_a_learner_is_added_if_the_survivor_restarts_as_a_newer_version() -> None:
    """Its package was upgraded without a restart, and then quorum was lost."""
    running = healthy(0).api.status
    assert running
    lost = stopped(0)
    lost = replace(lost, api=replace(lost.api, status=replace(running, version="3.3.25")))
    assert operations.membership.add_voter(lost, emptied(1), [lost]) == []


def test_promote_and_remove() -> None:
    promoted = PromoteMember(ONE, "m1", (peer(1),), (client(1),))
    assert operations.membership.promote(healthy(0), facts(1), []) == [promoted]
    assert operations.membership.remove(healthy(0), members(1, 2)) == [
        RemoveMember(ONE, "m1", (peer(1),), node(1)),
        RemoveMember(ONE, "m2", (peer(2),), node(2)),
    ]
    assert operations.membership.remove_all_but_itself(healthy(0, members(0))) == []
    left = healthy(0, members(0, 3, learners=[3]))
    assert operations.membership.remove_all_but_itself(left) == [RemoveMember(ONE, "m3", (peer(3),), node(3))]
    with pytest.raises(MissingFactError):
        operations.membership.remove_all_but_itself(leaderless(0))


def test_a_peer_url_is_updated_only_if_it_differs() -> None:
    assert operations.membership.update_peer_urls(healthy(0)) == []
    wrong = replace(member(0), peer_urls=("http://localhost:2380",))
    changes = operations.membership.update_peer_urls(healthy(0, (wrong,)))
    assert changes == [UpdatePeerUrls(ONE, "m0", (peer(0),), node(0))]
    assert operations.membership.update_peer_urls(applied(changes, healthy(0, (wrong,)))) == []
    with pytest.raises(MissingFactError):
        operations.membership.update_peer_urls(leaderless(0))


def test_the_marker_is_written_and_removed() -> None:
    [change] = operations.marker.write_marker(facts(0), recovery_marker())
    assert change == WriteFile(
        ONE, marks.PATH, operations.marker.marker_for(facts(0), recovery_marker()).text(), mode="0600"
    )
    assert operations.marker.remove_marker(facts(0), whole=True, reached=()) == [RemoveFile(ONE, marks.PATH)]


def test_the_force_marker_is_removed_when_no_member_is_missing() -> None:
    [change] = operations.marker.write_force_marker(facts(0), recovery_marker())
    remembering = change.after(facts(0))
    assert remembering.forced_by == recovery_marker()
    assert operations.marker.remove_marker(remembering, whole=False, reached=()) == [RemoveFile(ONE, marks.PATH)]
    both = operations.marker.remove_marker(remembering, whole=True, reached=())
    assert both == [RemoveFile(ONE, marks.PATH), RemoveFile(ONE, marks.FORCED_PATH)]
    assert applied(both, remembering) == facts(0)


def test_a_join_rollback_is_recorded_in_the_marker() -> None:
    [change] = operations.marker.mark_join_rollback(facts(0), replace(recovery_marker(), forces=False), members(1)[0])
    wanted = replace(recovery_marker(), way_back=f"{node(1):x}")
    assert change.after(facts(0)).marker == operations.marker.marker_for(facts(0), wanted)


def test_an_abort_removes_only_its_own_force_marker() -> None:
    both = replace(facts(0, marker=recovery_marker()), forced_by=recovery_marker())
    assert applied(operations.marker.remove_marker_after_abort(both), both) == facts(0)
    earlier = replace(both, forced_by=replace(recovery_marker(), recovery="20250101-0000"))
    assert applied(operations.marker.remove_marker_after_abort(earlier), earlier).forced_by is not None


def test_a_failed_joiner_is_removed_by_its_id() -> None:
    now = healthy(0, (*members(0), member(1, learner=True, started=False)))
    assert operations.membership.remove_joiner(now, healthy(0, members(0)), facts(1)) == [
        RemoveMember(ONE, "", (peer(1),), node(1))
    ]
    assert operations.membership.remove_joiner(healthy(0, members(0)), healthy(0, members(0)), facts(1)) == []


def test_a_member_that_voted_before_the_run_is_not_removed() -> None:
    both = healthy(0, members(0, 1))
    assert operations.membership.remove_joiner(both, both, facts(1)) == []


def test_a_leftover_force_flag_is_removed() -> None:
    assert operations.etcd.clear_leftover_force(facts(0)) == []
    left = facts(0, unit=unit(forced=True))
    assert not applied(operations.etcd.clear_leftover_force(left), left).unit.forced
    unread = facts(0, unit=replace(unit(), force_file=True))
    assert not applied(operations.etcd.clear_leftover_force(unread), unread).unit.forced


def test_a_leftover_fence_is_removed_from_a_healthy_member() -> None:
    """This applies even if systemd has not loaded the fence, because the next boot would."""
    assert operations.etcd.clear_force_and_fence(healthy(0)) == []
    for left in (unit(fenced=True), replace(unit(), fence_file=True), unit(fenced=True, forced=True)):
        found = applied(operations.etcd.clear_force_and_fence(healthy(0, unit=left)), healthy(0, unit=left)).unit
        assert (found.fenced, found.forced) == (False, False)


def test_backups_and_their_paths() -> None:
    copy = CopyTree(ONE, DATA_DIR, "/backup/etcd-data-2.100-r1")
    fetched = FetchTree(ONE, "/backup/etcd-data-2.100-r1", f"/run/backup/{ONE}-data.tar.gz")
    assert operations.backup.back_up_data(leaderless(0), PATHS) == [copy, fetched]
    assert operations.backup.back_up_data(leaderless(0), replace(PATHS, fetched=None)) == [copy]
    assert operations.backup.back_up_data(emptied(0), PATHS) == []
    assert operations.backup.back_up_configuration(emptied(0), replace(PATHS, fetched=None)) == [
        CopyTree(ONE, "/etc/etcd", "/backup/etcd-config-r1")
    ]
    saved, _ = operations.backup.save_snapshot(healthy(0), PATHS, "end")
    assert saved == SaveSnapshot(ONE, "/backup/etcd-snapshot-end-2.100-r1")
    assert PATHS.database(leaderless(0)) == PurePosixPath("/backup/etcd-data-2.100-r1/member/snap/db")


def test_newer_data_gets_a_new_backup() -> None:
    """The recovery was interrupted, the members ran for weeks, and quorum is lost again under the same marker."""
    first = PATHS.data(leaderless(0))
    assert PATHS.data(leaderless(0, data(0, last=(3, 9000)))) != first
    assert PATHS.data(leaderless(0, data(0, last=(3, 100)))) != first, "overwritten by another leader"
    assert PATHS.wal(leaderless(0, data(0, last=(3, 9000)))) != PATHS.wal(leaderless(0))
    assert PATHS.v2(leaderless(0, data(0, last=(3, 9000)))) != PATHS.v2(leaderless(0))
    later = healthy(0)
    assert later.api.status is not None
    later = replace(later, api=replace(later.api, status=replace(later.api.status, raft_index=9000)))
    assert PATHS.snapshot("before", later) != PATHS.snapshot("before", healthy(0))


def test_a_resumed_recovery_finds_its_backup() -> None:
    """A failed election raises the term, and a stop writes the commit index and the database, but neither adds data."""
    assert PATHS.data(stopped(0, data(0, commit=100, consistent=100, revision=51))) == PATHS.data(leaderless(0))
    assert PATHS.v2(healthy(0)) == PurePosixPath("/backup/etcd-v2-r1"), "one per recovery for a member with quorum"


SEQUENCES: list[tuple[HostFacts, list[Change]]] = [
    (old, changes)
    for old in (
        leaderless(0), stopped(0), stopped(0, masked=True), stopped(0, fenced=True), emptied(0), emptied(0, STOPPED),
        healthy(0), healthy(0, members(0, 1)), facts(0, unit=unit(CRASHED), data=data(0)),
        replace(facts(0, data=data(0), unit=unit(forced=True), api=healthy_api(0, members(0))), marker=recovery_marker()),
    )
    for changes in (
        operations.fence.fence_host(old),
        operations.fence.unfence_host(old),
        operations.etcd.force_new_cluster(old),
        operations.etcd.restart_without_force(old),
        operations.etcd.list_only_itself(old),
        operations.etcd.list_members(old, healthy(0, members(0, 1))),
        operations.etcd.start_joiner(old, old),
        operations.etcd.move_member_aside(old, "r1"),
        operations.marker.write_marker(old, recovery_marker()),
        operations.marker.remove_marker(old, whole=True, reached=()),
        operations.marker.write_force_marker(old, recovery_marker()),
        operations.etcd.clear_leftover_force(old),
        operations.membership.add_learner(old, facts(4), [old]),
        operations.membership.promote(old, facts(1), [old]),
        operations.membership.remove(old, members(1)),
        operations.backup.back_up_configuration(old, PATHS),
    )
]  # fmt: skip


@pytest.mark.parametrize(("old", "changes"), SEQUENCES)
def test_simulated_changes_are_idempotent(old: HostFacts, changes: list[Change]) -> None:
    """Repeating one change, or the whole sequence, leaves the facts as they are."""
    facts = old
    for change in changes:
        facts = change.after(facts)
        assert change.after(facts) == facts
        assert change.host == old.name
        assert change.describe()
    assert applied(changes, facts) == facts


@pytest.mark.parametrize(
    ("listed", "written"),
    [
        (("m2", "m1", ""), (f"m2-{member(0).hex_id}", "m1", "m2")),
        (("m1", "m1", ""), ("m1", f"m1-{member(1).hex_id}", "m2")),
        (("m0", "m1", "m1"), ("m0", "m1", "m2")),
    ],
)
def test_names_in_initial_cluster_are_unique(listed: tuple[str, ...], written: tuple[str, ...]) -> None:
    """A copy of a member's data renames that member when it starts."""
    through = healthy(0, tuple(replace(member(n), name=one) for n, one in enumerate(listed)))
    joiner = emptied(2)
    joiner = applied(operations.etcd.list_members_for_joiner(joiner, through), joiner)
    assert joiner.conf.initial_cluster == tuple((one, peer(n)) for n, one in enumerate(written))


@pytest.mark.parametrize(
    ("version", "restarts"), [("3.3.25", True), ("3.4.21", True), ("3.4.22", False), ("3.5.5", True), ("3.5.6", False)]
)
def test_an_old_joiner_restarts_to_load_authentication(version: str, restarts: bool) -> None:
    joiner = replace(healthy(1), machine=replace(healthy(1).machine, etcd_version=version))
    changes = operations.etcd.load_received_auth(joiner, healthy(0))
    assert [type(one).__name__ for one in changes] == (["StopEtcd", "StartEtcd"] if restarts else [])
