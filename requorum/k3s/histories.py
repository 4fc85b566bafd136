"""Describe the servers' data for `decide`, and word its questions.

A spare is a snapshot on a server, or data outside its data directory.
"""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace

from requorum.common import invocation
from requorum.common.consent import Consent, LossKind, flags_for
from requorum.common.decisions import Decisions
from requorum.common.parsing.urls import THIS_MACHINE, host_of
from requorum.common.problems import Evidence, Problem, RefusalError
from requorum.common.wording import command, lines
from requorum.etcd.alarms import CORRUPT
from requorum.etcd.storage.membership import bootstrap_entries
from requorum.etcd.survival.comparison import has_common_address
from requorum.etcd.survival.decision import Decision, Question, Terms, decide
from requorum.etcd.survival.histories import find_histories, list_own
from requorum.etcd.survival.records import History, Record
from requorum.k3s.copies import Copies, Copy
from requorum.k3s.facts import Server, Survey
from requorum.offline.salvage.inspection.histories import Histories, has_known_writes, record_input
from requorum.offline.salvage.inspection.member import Inspection
from requorum.run.choices import describe_empty_survivor

OTHER_WRITES_MISSING = "Writes that only the other data has will be missing from the cluster. Its files are kept."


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
    if len(groups) == 1 and not has_idle_data and not copies.spares and not _is_sole_source(groups[0], survey):
        return Kept(groups[0])
    written = [copy for copy in copies.members if has_known_writes(copy.inspection)]
    copy_of = {copy.inspection: copy for copy in (*written, *copies.spares)}
    records = []
    for copy in copy_of.values():
        is_unwanted = all(consent.gives_up_unreadable(server.name) for server in copy.servers)
        is_replaced = all(server.name in consent.flags.replace for server in copy.servers)
        records.append(replace(_record(copy, survey), is_unwanted=is_unwanted, is_replaced=is_replaced))
    compare = _ServerHistories(copy_of)
    decision = decide(records, compare, Terms(consent))
    if decision.question is Question.HISTORY:
        raise RefusalError(_ask_for_history(decision, compare, copy_of))
    if decision.question is Question.NOT_ELIGIBLE:
        raise RefusalError([describe_empty_survivor(consent.survivor, decision.flags)])
    if decision.subject:
        subject = copy_of[decision.subject.source]
        if decision.survivor:
            raise RefusalError([_ask_about_later_writes(subject, decision.survivor, decision.flags)])
        raise RefusalError([_ask_about_spare(subject, written)])
    # No data has a client's write, so there is nothing to choose or to lose.
    if decision.kept is None:
        return Kept(groups[0] if groups else ())

    kept = _list_copies(decision.kept.records, copy_of)
    serving = next((copy for copy in kept if copy.is_serving), None)
    is_newest_lost = decision.later and not decision.needs_salvage
    if serving and is_newest_lost:
        # An intact member that is ahead would start with the discarded writes, and differ from the quorum.
        ahead = [copy_of[record.source] for record in decision.later if not record.is_damaged]
        kept = [copy for copy in kept if copy not in ahead]
    return Kept(
        serving=serving.servers if serving else (),
        idle=[copy for copy in kept if not copy.is_serving and not copy.path],
        discarded=[copy for copy in written if copy not in kept],
        newest=serving if serving and is_newest_lost else kept[0],
        needs_salvage=decision.needs_salvage,
    )


def _record(copy: Copy, survey: Survey) -> Record[Inspection]:
    record = replace(record_input(copy.inspection), aliases=tuple(server.name for server in copy.servers))
    if copy.path:
        return replace(record, is_spare=True, is_misplaced=True, is_running=False)
    record = replace(record, is_running=copy.server.is_running, owner="" if _is_own_data(copy) else None)
    if copy.is_serving:
        # Only its snapshot is reliable. Several servers that serve the same data have confirmed each other.
        is_damaged = _is_sole_source(copy.servers, survey) and bool(copy.inspection.database.damage)
        status = copy.server.api.status
        is_disputed = CORRUPT in " ".join(status.errors) if status else None
        return replace(record, is_serving=True, quorum=copy.label, is_damaged=is_damaged, is_disputed=is_disputed)
    return record


def _is_own_data(copy: Copy) -> bool:
    """Return whether the data lists its own member at an address of the server that has it."""
    for member in copy.inspection.members:
        if member.id == copy.inspection.member_id:
            return any(host_of(url) in copy.server.addresses for url in member.peer_urls)
    return False


class _ServerHistories(Histories):
    """Adds what the servers' addresses show."""

    def __init__(self, copy_of: Mapping[Inspection, Copy]) -> None:
        super().__init__(list(copy_of))
        self._copy_of = copy_of

    def has_bootstrapped_since(self, record: Record[Inspection], original: Record[Inspection]) -> bool | None:
        if _find_bootstrapping_server([self._copy_of[record.source]], [[self._copy_of[original.source]]]):
            return True
        log = record.source.log
        # Only the bootstrap of k3s itself is recognized, which has one member.
        if log is None or (len(bootstrap_entries(log.conf_changes)) > 1 and not log.is_restored):
            return None
        return False

    def is_unrelated(
        self, other: History[Inspection], kept: History[Inspection], others: Sequence[History[Inspection]]
    ) -> bool:
        if other.best.cluster_id == kept.best.cluster_id:
            return False
        list_addresses = self._list_addresses
        return not has_common_address(list_addresses(other), list_addresses(kept), map(list_addresses, others))

    def _list_addresses(self, history: History[Inspection]) -> set[str]:
        urls: list[str] = []
        for inspection in history.sources:
            urls += [server.peer_url for server in self._copy_of[inspection].servers if server.peer_url]
            for member in inspection.members:
                urls += member.peer_urls
        return set(map(host_of, urls)).difference(THIS_MACHINE)


def _list_copies(records: Sequence[Record[Inspection]], copy_of: Mapping[Inspection, Copy]) -> list[Copy]:
    """Return the first record's copy, and then the others in the order of the servers."""
    first, *others = (record.source for record in records)
    return [copy_of[first], *(copy for inspection, copy in copy_of.items() if inspection in others)]


def _is_sole_source(group: Sequence[Server], survey: Survey) -> bool:
    """Return whether other servers have to copy the data of one that serves alone, which no comparison confirms."""
    return len(group) == 1 and len(survey.servers) > 1


def _ask_about_spare(best: Copy, written: Sequence[Copy]) -> Problem:
    revision = max((copy.inspection.highest_revision for copy in written), default=1)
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
    return Problem(code, best.server.name, summary, remedy, flags, Evidence.MISSING_DATA)


def _ask_for_history(
    decision: Decision[Inspection], compare: Histories, copy_of: Mapping[Inspection, Copy]
) -> list[Problem]:
    """Return the refusal that lists the histories. If the operator has named a spare, only that is offered."""
    sides = [_list_copies(history.records, copy_of) for history in decision.histories]
    summary = ["The servers have data that cannot be part of one cluster."]
    founders = []
    offered = []
    for number, (history, side) in enumerate(zip(decision.histories, sides, strict=True), 1):
        names = []
        for copy in _list_copies(list_own(history, decision.histories, compare) or history.records, copy_of):
            names += [server.name for server in copy.servers]
        state = "serving" if any(copy.is_serving for copy in side) else "not serving"
        holders = side[0].label if side[0].path else ", ".join(names)
        summary.append(f"  {number}. {holders}: revision {side[0].inspection.highest_revision}, {state}")
        founders.append(_find_bootstrapping_server(side, sides))
        is_recommended = decision.flags.survivor in names and history is decision.kept
        offered.append(decision.flags if is_recommended else flags_for(LossKind.OTHER_HISTORY, names[0]))
    if decision.strangers:
        summary.append(f"The cluster on {', '.join(decision.strangers)} has no ID or address in common with the other.")
    of_spare = [flags for flags, side in zip(offered, sides, strict=True) if any(copy.path for copy in side)]
    # A cluster that an emptied server has bootstrapped is not offered in place of the original one.
    of_originals = [flags for flags, founder in zip(offered, founders, strict=True) if not founder]
    choices = of_spare or of_originals or offered
    if decision.flags and decision.flags not in choices:  # The operator has named a survivor all the same.
        choices = [decision.flags]
    # Unless one is recommended, a screen ends with the last command. That is the one with the most data.
    revisions = {flags: side[0].inspection.highest_revision for flags, side in zip(offered, sides, strict=True)}
    remedy = [OTHER_WRITES_MISSING]
    for flags in sorted(choices, key=lambda flags: revisions.get(flags, 0)):
        remedy += [f"To keep the data of {flags.survivor}, run:", plan_command(flags)]
    bootstrapped = "It has started without data, and has bootstrapped a second cluster."
    problems = [Problem("other-cluster-bootstrapped", name, bootstrapped) for name in founders if name]
    recommended = choices[0] if len(choices) == 1 else decision.flags
    choice = Problem("split-history", "", lines(*summary), lines(*remedy), recommended, Evidence.CONFLICTING_DATA)
    return [*problems, choice]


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


def _ask_about_later_writes(newest: Copy, survivor: Record[Inspection], advised: Decisions) -> Problem:
    name = newest.server.name
    others = "the quorum" if survivor.is_serving else survivor.name
    summary = f"It has entries up to {newest.inspection.last[1]}, and {others} only up to {survivor.last[1]}."
    keep = flags_for(LossKind.ORIGINAL_DATA, name)
    remedy = lines("To restore the cluster with these writes, run:", plan_command(keep))
    problem = Problem("damaged-member-ahead", name, summary, remedy, advised, Evidence.CONFLICTING_DATA)
    if not survivor.is_serving:
        return problem
    loss = flags_for(LossKind.DAMAGED_MEMBER)
    if not newest.inspection.damage:
        loss = flags_for(LossKind.OTHER_HISTORY, survivor.name) if advised == keep else advised
    return problem.offering(loss, "To lose them and keep the cluster serving, run:", plan_command(loss))


def describe_data(survey: Survey, copies: Copies) -> dict[str, dict[str, str]]:
    """Return the cells about each server's data for the members table. Servers of one history have the same number."""
    cells = {}
    for number, group in enumerate(survey.groups, 1):
        cells.update({server.name: {"history": str(number)} for server in group})
    if not copies.has_fetched:  # No data is transferred only to fill the table.
        return cells
    records = [_record(copy, survey) for copy in copies.members]
    histories = find_histories(records, Histories([record.source for record in records]))
    for copy in copies.members:
        numbers = [str(number) for number, history in enumerate(histories, 1) if copy.inspection in history.sources]
        is_damaged = bool(copy.inspection.starts != "yes" or copy.server.crash)
        if copy.is_serving:  # Only its snapshot is reliable, because its other files change while they are copied.
            is_damaged = bool(copy.inspection.database.damage)
        for server in copy.servers:
            cells[server.name] = {
                "data": "damaged" if is_damaged else "intact",
                "revision": str(copy.inspection.revision or "-"),
                "history": ",".join(numbers) or "-",
            }
    return cells
