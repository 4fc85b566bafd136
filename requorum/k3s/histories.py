"""Decide which of the servers' data is kept.

Invariant: data that may have a write which the kept data lacks is discarded only with the operator's consent.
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
    """Raises RefusalError if the operator has to decide, and RemoteError."""
    groups = survey.groups
    has_idle_data = any(server.has_data and not server.is_serving for server in survey.servers.values())
    if len(groups) == 1 and not has_idle_data and not copies.spares:
        return Kept(groups[0])
    written = [copy for copy in copies.members if has_known_writes(copy.inspection)]
    spare = _choose_spare(copies.spares, written, consent)
    if not written and spare is None:
        return Kept(groups[0] if groups else ())

    sides = _find_sides([spare, *written] if spare else written)
    side = sides[0]
    if len(sides) > 1:
        side = _choose_side(sides, spare, consent)
    newest = side[0]
    serving = next((copy for copy in side if copy.is_serving), None)
    needs_salvage = spare is not None
    if serving and not spare and is_newer(newest.inspection, serving.inspection):
        needs_salvage = _keeps_newer_data(newest, serving, consent)
        newest = newest if needs_salvage else serving
    elif not serving and not spare and _has_only_damaged_copy(side):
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
    if not intact:
        return False
    best = max(intact, key=lambda inspection: inspection.last)
    for inspection in damaged:
        if (inspection.revision or 0) > best.highest_revision or inspection.committed > best.last[1]:
            return True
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
    best = ahead[0]
    found = f"the members are at revision {revision}" if written else "no server has data in its data directory"
    flags = flags_for(LossKind.ORIGINAL_DATA, best.server.name)
    remedy = lines(
        "If a restore is under way, repeat its `plan` command with `--restore`. Otherwise, to restore this data, run:",
        plan_command(flags),
        f"If you do not want it, move it out of {best.server.settings.server_dir}.",
    )
    code = "backup-data-lost" if best.path == best.server.snapshot else "misplaced-data"
    summary = f"{best.path} has data up to revision {best.inspection.highest_revision}, but {found}."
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
            sides += [[copy, *(other for other in ordered if other not in serving)] for copy in serving]
        else:
            sides.append(ordered)
    return sides


def _choose_side(sides: Sequence[list[Copy]], spare: Copy | None, consent: Consent) -> list[Copy]:
    survivor = consent.survivor_for(LossKind.OTHER_HISTORY)
    named = [side for side in sides if (spare in side if spare else survivor in _list_own_servers(side, sides))]
    if survivor and named:
        return named[0]

    summary = ["The servers have data that cannot be part of one cluster."]
    founders = []
    for number, side in enumerate(sides, 1):
        state = "serving" if any(copy.is_serving for copy in side) else "not serving"
        holders = side[0].label if side[0].path else ", ".join(_list_own_servers(side, sides))
        summary.append(f"  {number}. {holders}: revision {side[0].inspection.highest_revision}, {state}")
        founders.append(_find_founder(side, sides))
    wanted = named or [side for side, founder in zip(sides, founders, strict=True) if not founder] or list(sides)
    choices = [flags_for(LossKind.OTHER_HISTORY, _list_own_servers(side, sides)[0]) for side in wanted]
    remedy = ["Writes that only the other data has will be missing from the cluster. Its files are kept."]
    for flags in choices:
        remedy += [f"To keep the data of {flags.survivor}, run:", plan_command(flags)]
    bootstrapped = "It has started without data, and has bootstrapped a second cluster."
    problems = [Problem("other-cluster-bootstrapped", name, bootstrapped) for name in founders if name]
    recommended = choices[0] if len(choices) == 1 else Decisions()
    choice = Problem("split-history", "", lines(*summary), lines(*remedy), recommended, Evidence.CONFLICTING_DATA)
    raise RefusalError([*problems, choice])


def _list_own_servers(side: Sequence[Copy], sides: Sequence[Sequence[Copy]]) -> list[str]:
    """Return the servers of a side, without those whose data is from before the sides parted."""
    own = [copy for copy in side if copy is side[0] or sum(copy in other for other in sides) == 1]
    return [server.name for copy in own for server in copy.servers]


def _find_founder(side: Sequence[Copy], sides: Sequence[Sequence[Copy]]) -> str:
    """Return the server that has bootstrapped this data from nothing, although other data lists it as a member."""
    listed: set[str] = set()
    for other in sides:
        if other is not side:
            listed.update(host_of(url) for member in other[0].inspection.members for url in member.peer_urls)
    for copy in side:
        log = copy.inspection.log
        if copy.path or log is None or log.is_restored or any(change.forced for change in log.conf_changes):
            continue
        if len(bootstrap_entries(log.conf_changes)) != 1:
            continue
        founder = host_of(log.conf_changes[0].peer_urls[0])
        for server in copy.servers:
            if founder in server.addresses and founder in listed:
                return server.name
    return ""


def _keeps_newer_data(newest: Copy, serving: Copy, consent: Consent) -> bool:
    """Return whether the operator wants the data of a member that is ahead of the quorum."""
    name = newest.server.name
    if consent.survivor_for(LossKind.ORIGINAL_DATA) == name:
        return True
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
    if not copies.has_fetched:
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
