"""What an abort leaves as it is: old peers stay fenced, and an earlier force is there afterwards, as it was before."""

from __future__ import annotations

import json
from collections.abc import Callable
from dataclasses import replace

import pytest

from requorum import operations
from requorum.changes import Change
from requorum.diagnosis.rollback import RollbackPlan, member_lines, plan_rollback
from requorum.facts import marker as marks
from requorum.facts.host import HostFacts, UnreachableHost
from requorum.operations.marker import marker_for
from requorum.platforms.flannel import config as flanneld_conf
from requorum.platforms.flannel.facts import Flannel
from requorum.platforms.openshift import config as master_config
from requorum.platforms.openshift.facts import COMPONENTS, Master
from tests.unit.builders import deaf, healthy, inventory, mark, members, name, silent, stopped, survey

FORCED = replace(mark(), recovery="20260101-0000")
"""The earlier recovery, which forced host 0."""

ALONE = replace(healthy(0, members(0)), forced_by=FORCED)
BEGUN = replace(mark(), members=member_lines(ALONE))


def bears(now: HostFacts, before: HostFacts, *, removed: bool = False) -> HostFacts:
    return replace(now, marker=marker_for(before, BEGUN, removed=removed))


def found(*hosts: HostFacts | UnreachableHost, lost: tuple[int, ...] = ()) -> RollbackPlan:
    return plan_rollback(inventory(len(hosts), lost=lost), survey(*hosts))


def applied(changes: list[Change], to: HostFacts) -> HostFacts:
    for change in changes:
        to = change.after(to)
    return to


NAMING = "etcdClientInfo:\n  urls:\n  - https://etcd-{}.example.com:2379\n"

SURVIVOR = bears(ALONE, ALONE)
OLD = [bears(stopped(n, fenced=True), deaf(n), removed=True) for n in (1, 2)]


# -- old peers


def test_an_old_peer_stays_fenced() -> None:
    """Step 11 fences it before step 20 signs it, from a survey that is older than the fence."""
    rollback_plan = found(SURVIVOR, *OLD)
    assert rollback_plan.acts
    assert rollback_plan.words == tuple(f"{name(n)}: only the mark goes" for n in range(3))
    for n, host in enumerate(OLD, 1):
        assert operations.fence.restore_fence(host) == []
        assert operations.etcd.restore_run_state(host) == []
        [said] = [line for line in rollback_plan.left if line.startswith(f"{name(n)} stays fenced")]
        assert "its member was removed" in said
        assert "do not start etcd there" in said


def test_what_was_found_of_an_old_peer_is_what_step_11_made_of_it() -> None:
    """The same mark as where the run was killed between the two steps, and the next one signs."""
    again = marker_for(stopped(1, fenced=True), BEGUN)
    assert marker_for(deaf(1), BEGUN, removed=True) == again
    [change] = operations.marker.write_marker(deaf(1), BEGUN, removed=True)
    assert change.after(deaf(1)).marker == again


def test_a_fence_that_is_lifted_is_not_told_as_left() -> None:
    others = [bears(stopped(n, fenced=True), deaf(n)) for n in (1, 2)]
    assert not [line for line in found(SURVIVOR, *others).left if "stays fenced" in line]


# -- an earlier force


@pytest.mark.parametrize("hosts", [(SURVIVOR, *OLD), (ALONE, silent(1), silent(2))], ids=["to undo", "nothing to undo"])
def test_an_earlier_force_is_told(hosts: tuple[HostFacts | UnreachableHost, ...]) -> None:
    rollback_plan = found(*hosts, lost=(1, 2))
    [said] = [line for line in rollback_plan.left if "was forced" in line]
    assert said.startswith(f"{name(0)} was forced by recovery {FORCED.recovery}")
    assert "not undone" in said


def test_an_earlier_force_is_told_where_this_recovery_has_noted_down_its_own() -> None:
    [change] = operations.marker.write_force_marker(SURVIVOR, BEGUN)
    [said] = [line for line in found(change.after(SURVIVOR), *OLD).left if "was forced" in line]
    assert FORCED.recovery in said


def test_no_force_no_word() -> None:
    begun = replace(mark(), members=member_lines(deaf(0)))
    hosts = [replace(deaf(n), marker=marker_for(deaf(n), begun)) for n in range(3)]
    noted = applied(operations.marker.write_force_marker(hosts[0], begun), hosts[0])
    assert not [line for line in found(noted, *hosts[1:]).left if "was forced" in line]


def test_an_abort_gives_the_earlier_force_back() -> None:
    """Killed in step 42 right after it was written down, and carried on, and killed again."""
    noted = applied(operations.marker.write_force_marker(SURVIVOR, BEGUN), SURVIVOR)
    noted = applied(operations.marker.write_force_marker(noted, BEGUN), noted)
    assert noted.forced_by is not None
    assert (noted.forced_by.recovery, noted.forced_by.earlier) == (BEGUN.recovery, FORCED)
    undone = applied(operations.marker.remove_marker_after_abort(noted), noted)
    assert (undone.forced_by, undone.marker) == (FORCED, None)


def test_of_earlier_forces_the_last_one_counts() -> None:
    """The one before it was overwritten by a force that was made: no abort goes back there."""
    twice = replace(SURVIVOR, forced_by=replace(FORCED, earlier=replace(FORCED, recovery="20250101-0000")))
    [change] = operations.marker.write_force_marker(twice, BEGUN)
    noted = change.after(twice).forced_by
    assert noted is not None
    assert noted.earlier == FORCED


def test_forced_json_is_read_as_it_was_written() -> None:
    noted = replace(BEGUN, earlier=FORCED)
    assert marks.parse(noted.text()) == noted
    fields = json.loads(FORCED.text())
    assert "earlier" not in fields, "an earlier version refuses what it does not know"
    assert marks.parse(json.dumps({**fields, "earlier": None})) == FORCED, "of a version that wrote it"


# -- masters


@pytest.mark.parametrize(
    ("forces", "now", "restarts"),
    [(False, healthy, True), (False, deaf, False), (True, deaf, False), (True, healthy, False)],
    ids=["with a quorum", "it is lost since", "without one", "it came back by itself"],
)
def test_masters_are_restarted_where_the_recovery_had_a_quorum_and_there_is_one(
    forces: bool, now: Callable[[int], HostFacts], restarts: bool
) -> None:
    """An API that is restarted without one stays away. Else it is told what to do by hand."""
    sign = replace(mark(), members=member_lines(deaf(0)), forces=forces)
    edited = Master(master_config.parse(NAMING.format("0")), master_config.parse(NAMING.format("1")))
    hosts = [replace(now(n), marker=marker_for(deaf(n), sign), master=edited if n == 0 else None) for n in range(3)]
    rollback_plan = found(*hosts)
    assert rollback_plan.acts
    assert rollback_plan.restarts == restarts
    assert [line.partition(":")[0] for line in rollback_plan.left if "master-restart api" in line] == [name(0)] * (
        not restarts
    )


@pytest.mark.parametrize("began", [False, True])
def test_a_restart_that_was_cut_off_before_the_quorum_was_lost_is_told(began: bool) -> None:
    """Its note is there still, and the API may run with the edited file all the same."""
    config, was = (master_config.parse(NAMING.format(n)) for n in "01")
    edited = Master(config, was, pending_restarts=COMPONENTS, began=("api",) if began else ())
    conf, conf_was = (flanneld_conf.parse(f"FLANNEL_ETCD_ENDPOINTS=http://etcd-{n}:2379\n") for n in "01")
    assert conf is not None
    daemon = Flannel(conf, conf_was, pending_restarts=True, active="active", began=began)
    bearing = replace(bears(deaf(0), deaf(0)), master=edited, flannel=daemon)
    left = [line for line in found(bearing, deaf(1), deaf(2)).left if "not restarted" in line]
    assert len(left) == 2 * began
