"""Decide which of the servers' data is kept.

Invariant: data that may have a write which the kept data lacks is discarded only with the operator's consent.

A side is a list of copies that can be part of one cluster, with the newest first. A spare is a snapshot on a server, or
data outside its data directory.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass

from requorum.common import invocation
from requorum.common.consent import Consent, LossKind, flags_for
from requorum.common.decisions import Decisions
from requorum.common.parsing.urls import host_of
from requorum.common.problems import Evidence, Problem, RefusalError
from requorum.common.wording import command, lines
from requorum.etcd.storage.keyless import find_lacking
from requorum.etcd.storage.membership import bootstrap_entries
from requorum.k3s.copies import Copies, Copy, is_ahead_of_members
from requorum.k3s.facts import Server, Survey
from requorum.offline.salvage.inspection.histories import Histories, has_known_writes, is_newer


@dataclass(frozen=True)
class Kept:
    serving: Sequence[Server] = ()
    idle: Sequence[Copy] = ()
    """The data of the same history on servers that do not serve. It may be damaged."""
    discarded: Sequence[Copy] = ()
    """The data of other histories."""
    newest: Copy | None = None
    """None if no data had to be read, or if there is none."""
    needs_salvage: bool = False
    """No member can start with the newest data."""


def plan_command(flags: Decisions) -> str:
    return command(invocation.command("plan", adding=flags))


def choose_data(survey: Survey, copies: Copies, consent: Consent) -> Kept:
    """Return the data that is kept. Raises RefusalError if the operator has to decide, and RemoteError."""
    groups = survey.groups
    has_idle_data = any(server.has_data and not server.is_serving for server in survey.servers.values())
    # Nothing competes with the serving cluster, so its data need not be fetched.
    if len(groups) == 1 and not has_idle_data and not copies.spares:
        return Kept(groups[0])
    written = [copy for copy in copies.members if has_known_writes(copy.inspection)]
    spare = _choose_spare(copies.spares, written, consent)
    # No data has a client's write, so there is nothing to choose or to lose.
    if not written and spare is None:
        return Kept(groups[0] if groups else ())

    sides = _find_sides([spare, *written] if spare else written)
    side = sides[0]
    if len(sides) > 1:
        side = _choose_side(sides, spare, consent)
    newest = side[0]
    serving = next((copy for copy in side if copy.is_serving), None)
    needs_salvage = False
    if spare:
        # No member starts with data that is outside its data directory.
        needs_salvage = True
    elif serving and is_newer(newest.inspection, serving.inspection):
        # The quorum lacks writes of a stopped member. Only a restore can bring those back.
        needs_salvage = _keeps_newer_data(newest, serving, consent)
        if not needs_salvage:
            newest = serving
    elif not serving and _has_only_damaged_copy(side):
        # The cluster is down anyway, so these writes are salvaged unless the operator accepts their loss.
        needs_salvage = not consent.allows(LossKind.DAMAGED_MEMBER)
    return Kept(
        serving=serving.servers if serving else (),
        idle=[copy for copy in side if not copy.is_serving and not copy.path],
        discarded=[copy for copy in written if copy not in side],
        newest=newest,
        needs_salvage=needs_salvage,
    )


def _has_only_damaged_copy(side: Sequence[Copy]) -> bool:
    """Return whether a damaged member has committed writes that the intact ones lack, so that a start would lose them."""
    intact = [copy.inspection for copy in side if copy.inspection.starts == "yes"]
    damaged = [copy.inspection for copy in side if copy.inspection.starts != "yes"]
    if not intact:  # No member can start, which leads to a restore anyway.
        return False
    best = max(intact, key=lambda inspection: inspection.last)
    for inspection in damaged:
        if (inspection.revision or 0) > best.highest_revision:
            return True
        # Without a readable database, only the WAL shows committed writes.
        if inspection.committed > best.last[1]:
            return True
        # A change of users, roles or leases does not raise the revision.
        if find_lacking(best.last_keyless, inspection.keyless):
            return True
    return False


def _choose_spare(spares: Sequence[Copy], written: Sequence[Copy], consent: Consent) -> Copy | None:
    """Return the snapshot or the misplaced data that the operator wants instead of the members' older data."""
    revision = max((copy.inspection.highest_revision for copy in written), default=1)
    members = [copy.inspection for copy in written]
    ahead = [copy for copy in spares if is_ahead_of_members(copy.inspection, members)]
    ahead.sort(key=lambda copy: copy.inspection.highest_revision, reverse=True)
    if not ahead:
        return None
    for copy in ahead:
        if copy.server.name == consent.survivor_for(LossKind.ORIGINAL_DATA):
            return copy
    # This may be the real data, or data that was abandoned on purpose. Only the operator knows which.
    best = ahead[0]
    contrast = f"the members are at revision {revision}" if written else "no server has data in its data directory"
    flags = flags_for(LossKind.ORIGINAL_DATA, best.server.name)
    searched = (best.server.settings.server_dir, best.server.settings.snapshot_dir)
    remedy = lines(
        "If a restore is under way, rerun its `plan` command with `--restore`. Otherwise, to restore this data, run:",
        plan_command(flags),
        f"If you do not want it, move it to a directory outside {' and '.join(filter(None, searched))}.",
    )
    code = "backup-data-lost" if best.path == best.server.snapshot else "misplaced-data"
    summary = f"{best.path} has data up to revision {best.inspection.highest_revision}, but {contrast}."
    if best.inspection.highest_revision == revision:
        summary = f"{best.path} has changes of users, roles or leases that the members lack."
    raise RefusalError([Problem(code, best.server.name, summary, remedy, flags, Evidence.MISSING_DATA)])


def _find_sides(copies: Sequence[Copy]) -> list[list[Copy]]:
    """Return the copies that can be used together, each list with its newest first. Two quorums never can."""
    copy_of = {copy.inspection: copy for copy in copies}
    sides = []
    for history in Histories(list(copy_of)).choices:
        ordered = [copy_of[inspection] for inspection in dict.fromkeys([history.newest, *history.kept])]
        serving = [copy for copy in ordered if copy.is_serving]
        if len(serving) > 1:
            # The survey has found other keys or members in these groups, even if their files look related.
            idle = [copy for copy in ordered if not copy.is_serving]
            for quorum in serving:
                sides.append([quorum, *idle])
        else:
            sides.append(ordered)
    return sides


def _choose_side(sides: Sequence[list[Copy]], spare: Copy | None, consent: Consent) -> list[Copy]:
    """Return the side that the operator has chosen. Raises RefusalError if there is no such choice."""
    survivor = consent.survivor_for(LossKind.OTHER_HISTORY)
    if spare:
        # The survivor's name has chosen the spare. That server's data directory may be on another side.
        named = [side for side in sides if spare in side]
    else:
        named = [side for side in sides if survivor in _list_own_servers(side, sides)]
    # Choosing a spare is not enough, because discarding another history also takes `--accept-loss`.
    if survivor and named:
        return named[0]
    raise RefusalError(_ask_for_side(sides, named))


def _ask_for_side(sides: Sequence[list[Copy]], named: Sequence[list[Copy]]) -> list[Problem]:
    """Return the refusal that lists the sides. If the operator has `named` some, only those are offered."""
    summary = ["The servers have data that cannot be part of one cluster."]
    founders = []
    for number, side in enumerate(sides, 1):
        state = "serving" if any(copy.is_serving for copy in side) else "not serving"
        holders = side[0].label if side[0].path else ", ".join(_list_own_servers(side, sides))
        summary.append(f"  {number}. {holders}: revision {side[0].inspection.highest_revision}, {state}")
        founders.append(_find_bootstrapping_server(side, sides))
    # A cluster that an emptied server has bootstrapped is not offered in place of the original one.
    original = [side for side, founder in zip(sides, founders, strict=True) if not founder]
    wanted = named or original or sides
    choices = [flags_for(LossKind.OTHER_HISTORY, _list_own_servers(side, sides)[0]) for side in wanted]
    remedy = ["Writes that only the other data has will be missing from the cluster. Its files are kept."]
    for flags in choices:
        remedy += [f"To keep the data of {flags.survivor}, run:", plan_command(flags)]
    bootstrapped = "It has started without data, and has bootstrapped a second cluster."
    problems = [Problem("other-cluster-bootstrapped", name, bootstrapped) for name in founders if name]
    recommended = choices[0] if len(choices) == 1 else Decisions()
    choice = Problem("split-history", "", lines(*summary), lines(*remedy), recommended, Evidence.CONFLICTING_DATA)
    return [*problems, choice]


def _list_own_servers(side: Sequence[Copy], sides: Sequence[Sequence[Copy]]) -> list[str]:
    """Return the servers of a side, without those whose data is from before the sides parted."""
    names = []
    for copy in side:
        is_only_here = sum(copy in other for other in sides) == 1
        # The newest copy always counts, so that every side has a name for `--survivor`.
        if copy is side[0] or is_only_here:
            names += [server.name for server in copy.servers]
    return names


def _find_bootstrapping_server(side: Sequence[Copy], sides: Sequence[Sequence[Copy]]) -> str:
    """Return the server that has bootstrapped this data from nothing, although other data lists it as a member."""
    listed: set[str] = set()
    for other in sides:
        if other is not side:
            for member in other[0].inspection.members:
                listed.update(map(host_of, member.peer_urls))
    for copy in side:
        founder = _find_bootstrap_address(copy)
        # The original cluster was bootstrapped by one server too. That is a fault only if it is a member elsewhere.
        if founder not in listed:
            continue
        for server in copy.servers:
            if founder in server.addresses:
                return server.name
    return ""


def _find_bootstrap_address(copy: Copy) -> str | None:
    """Return the address of the single member that has begun this WAL without data; None if it began otherwise."""
    if copy.path:  # The server does not run with a spare.
        return None
    log = copy.inspection.log
    if log is None:
        return None
    # A restore and a reset also leave a single member, but one that has data.
    if log.is_restored or any(change.forced for change in log.conf_changes):
        return None
    # k3s always bootstraps a cluster of one, which the others then join.
    if len(bootstrap_entries(log.conf_changes)) != 1:
        return None
    return host_of(log.conf_changes[0].peer_urls[0])


def _keeps_newer_data(newest: Copy, serving: Copy, consent: Consent) -> bool:
    """Return whether the operator wants the data of a member that is ahead of the quorum."""
    name = newest.server.name
    if consent.survivor_for(LossKind.ORIGINAL_DATA) == name:
        return True
    # `--accept-loss` alone covers the writes of a damaged member, and never those of an intact one.
    if consent.allows(LossKind.DAMAGED_MEMBER) and newest.inspection.damage:
        return False
    flags = flags_for(LossKind.ORIGINAL_DATA, name)
    summary = (
        f"It has entries up to {newest.inspection.last[1]}, and the quorum only up to {serving.inspection.last[1]}."
    )
    remedy = lines("To restore the cluster with these writes, run:", plan_command(flags))
    problem = Problem("damaged-member-ahead", name, summary, remedy, flags, Evidence.CONFLICTING_DATA)
    if newest.inspection.damage:
        loss = flags_for(LossKind.DAMAGED_MEMBER)
        problem = problem.offering(loss, "To lose them and keep the cluster serving, run:", plan_command(loss))
    raise RefusalError([problem])


def describe_data(survey: Survey, copies: Copies) -> dict[str, dict[str, str]]:
    """Return the cells about each server's data for the members table. Servers of one history have the same number."""
    cells = {}
    for number, group in enumerate(survey.groups, 1):
        cells.update({server.name: {"history": str(number)} for server in group})
    if not copies.has_fetched:  # No data is transferred only to fill the table.
        return cells
    written = [copy for copy in copies.members if has_known_writes(copy.inspection)]
    sides = _find_sides(written) if written else []
    for copy in copies.members:
        numbers = [str(number) for number, side in enumerate(sides, 1) if copy in side]
        is_damaged = copy.inspection.starts != "yes" or copy.server.crash
        for server in copy.servers:
            cells[server.name] = {
                "data": "damaged" if is_damaged and not copy.is_serving else "intact",
                "revision": str(copy.inspection.revision or "-"),
                "history": ",".join(numbers) or "-",
            }
    return cells
