"""The right outcomes. Each function returns a test that takes a fake cluster of any deployment."""

import re
from collections.abc import Callable

from requorum.common.decisions import UNDECIDED, Decisions
from tests.unit.safeguards.outcome import FakeCluster, Plan, Result
from tests.unit.safeguards.situation import Data

Expectation = Callable[[FakeCluster], None]


def _follow_advice(cluster: FakeCluster) -> Result:
    """Return the result of the last run of an operator who pastes each printed command."""
    flags = UNDECIDED
    result = cluster.recover()
    while result.errors and flags | result.advised != flags:
        flags |= result.advised
        result = cluster.recover(flags)
    return result


def _require_error(result: Result, pattern: str) -> None:
    assert any(re.search(pattern, error) for error in result.errors), result


def check_passes(cluster: FakeCluster) -> None:
    result = cluster.check()
    assert result == Result(), result


def check_fails(pattern: str) -> Expectation:
    """`check` fails, with a problem code or a message that matches."""
    return lambda cluster: _require_error(cluster.check(), pattern)


def changes_nothing(cluster: FakeCluster) -> None:
    result = cluster.recover()
    assert result == Result(), result


def refuses_nothing(cluster: FakeCluster) -> None:
    result = cluster.recover()
    assert result.plan, result


def refuses(pattern: str) -> Expectation:
    """`recover` refuses, with a problem code or a message that matches."""
    return lambda cluster: _require_error(cluster.recover(), pattern)


def refuses_without_flags_to_paste(pattern: str) -> Expectation:
    """`recover` refuses, and prints no command that would give up a member or its data."""

    def verify(cluster: FakeCluster) -> None:
        result = cluster.recover()
        _require_error(result, pattern)
        assert not result.advised, result

    return verify


def recommends_no_other_survivor(name: str) -> Expectation:
    """`recover` leaves the choice to the operator. If it recommends a survivor, it is this one, and that command works."""

    def verify(cluster: FakeCluster) -> None:
        result = cluster.recover()
        _require_error(result, f"--survivor {name}")
        assert result.advised.survivor in ("", name), result
        result = cluster.recover(result.advised | Decisions(survivor=name, accept_loss=True))
        assert result.plan, result
        assert result.plan.revision == cluster.situation.member(name).data.revision(), result

    return verify


def rebuilds_with(data: Data) -> Expectation:
    """The recovery, or the command that it prints, makes a new cluster that has this data."""

    def verify(cluster: FakeCluster) -> None:
        result = _follow_advice(cluster)
        assert result.plan, result
        assert (result.plan.rebuilds, result.plan.revision) == (True, data.revision()), result

    return verify


def rebuilds_without_lost_members(data: Data) -> Expectation:
    """As `rebuilds_with`, and the operator is not asked to declare a member lost."""

    def verify(cluster: FakeCluster) -> None:
        result = cluster.recover()
        assert not result.advised.lost, result
        rebuilds_with(data)(cluster)

    return verify


def never_loses(data: Data, pattern: str) -> Expectation:
    """Unless the operator adds a flag, the recovery keeps this data, or is refused with a problem that matches."""
    return refuses_unless(lambda plan: plan.revision == data.revision(), pattern)


def keeps_entries_of(data: Data) -> Expectation:
    """The recovery, or the command that it prints, keeps every change in this data, even without a new revision."""

    def verify(cluster: FakeCluster) -> None:
        result = _follow_advice(cluster)
        assert result.plan, result
        assert result.plan.index >= data.index(), result

    return verify


def keeps_serving(*, starts: tuple[str, ...] = (), replaces: tuple[str, ...] = ()) -> Expectation:
    """The recovery does only this. It makes no new cluster, and leaves the other members alone."""

    def verify(cluster: FakeCluster) -> None:
        result = cluster.recover()
        assert result.plan, result
        assert (result.plan.rebuilds, result.plan.starts, result.plan.replaces) == (False, starts, replaces), result

    return verify


def leaves_out_lost(data: Data, pattern: str = "") -> Expectation:
    """The recovery keeps this data, and ends without the members that `--lost` names.

    It may instead refuse with a problem that matches. A StatefulSet cannot leave out a pod that can run, and says so.
    """

    def verify(cluster: FakeCluster) -> None:
        result = cluster.recover()
        assert result.advised.survivor not in cluster.situation.flags.lost, result
        if result.plan:
            assert result.plan.members, result
            assert result.plan.members.isdisjoint(cluster.situation.flags.lost), result
            assert result.plan.revision == data.revision(), result
        else:
            _require_error(result, "|".join(filter(None, [r"(?s)StatefulSet.*\(member-declared-lost", pattern])))

    return verify


def refuses_unless(is_safe: Callable[[Plan], bool], pattern: str) -> Expectation:
    """The recovery removes the danger, or else it refuses with a problem that matches."""

    def verify(cluster: FakeCluster) -> None:
        result = cluster.recover()
        if not (result.plan and is_safe(result.plan)):
            _require_error(result, pattern)

    return verify
