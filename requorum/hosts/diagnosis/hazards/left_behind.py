"""Data that a member has left behind, because it started on another directory, which was empty or restored.

Invariant: the advice deletes nothing and leaves the old data where it is. A recovery judges the data before etcd starts.
"""

from collections.abc import Callable, Iterable, Sequence
from dataclasses import replace

from requorum.common import invocation
from requorum.common.parsing.urls import THIS_MACHINE, host_of
from requorum.common.problems import Problem
from requorum.common.shell import sh
from requorum.common.wording import command, lines
from requorum.etcd.storage.backend import DbMember
from requorum.hosts.diagnosis.assessment.origins import is_empty_control_plane, revision_of
from requorum.hosts.diagnosis.hazards.misplaced_data import (
    OTHER_VOLUME,
    describe_extra_writes,
    is_empty_host,
    is_own_copy,
    outweighs,
)
from requorum.hosts.diagnosis.unreachable import Survey, expected_host
from requorum.hosts.diagnosis.wording import names_of
from requorum.hosts.facts.host import HostFacts
from requorum.hosts.facts.machine.nearby_data import NearbyData
from requorum.hosts.facts.machine.system import COPY_PREFIX
from requorum.inventory import Inventory
from requorum.run.other_data import ask_about_other_members, mark_unwanted_command
from requorum.run.unknown import UnreachableHost


def find_other_members(hosts: Iterable[HostFacts], inventory: Inventory, survey: Survey) -> list[Problem]:
    """Return the hosts whose other data names members that may have the real cluster, and that were not surveyed."""
    problems = []
    for facts in hosts:
        address = inventory.host(facts.name).address
        for others in facts.other_members:
            if others.listening or any(_may_have_data(member, inventory, survey) for member in others.cut_off):
                problems.append(ask_about_other_members(facts.name, address, others, revision_of(facts)))
    return problems


def _may_have_data(member: DbMember, inventory: Inventory, survey: Survey) -> bool:
    """Return whether a member's host was neither inspected nor declared lost."""
    host = expected_host(member, inventory)
    if not host:
        return True
    return isinstance(survey[host], UnreachableHost) and not inventory.consent.is_lost(host)


def find_outweighing_data(hosts: Sequence[HostFacts]) -> list[Problem]:
    """Return the members whose hosts have other data with more writes than the newest member."""
    intact = [facts for facts in hosts if facts.api.is_healthy or (facts.data and not facts.data.is_damaged)]
    intact = [facts for facts in intact if not is_empty_host(facts)]
    if not intact:
        return []  # No data would be adopted. The rules for damaged and misplaced data report the copies.
    newest = max(intact, key=revision_of)
    narrowed = []
    for facts in hosts:
        copies = [copy for copy in facts.left_behind if facts in intact and _is_rival(copy, facts, newest)]
        narrowed.append(replace(facts, left_behind=tuple(copies)))
    return find_data_left_behind(narrowed)


def _is_rival(copy: NearbyData, facts: HostFacts, newest: HostFacts) -> bool:
    """Return whether the operator has to decide about a copy on a member's host."""
    if not outweighs(copy, newest):
        return False
    if revision_of(newest) <= 1:
        return True  # An empty store is no loss, so even data of doubtful origin is worth the question.
    listed = {member.id for member in newest.known_members}
    if copy.data.cluster_id == newest.cluster_id and copy.data.node_id not in listed:
        return False  # The copy belongs to a member that this cluster has since replaced.
    return not _is_other_applications(copy, facts)


def _is_other_applications(copy: NearbyData, facts: HostFacts) -> bool:
    """Return whether a volume's member has other settings. Every etcd without peer settings has the same peer URL."""
    if copy.folder not in facts.machine.volume_data or not set(map(host_of, facts.conf.peer_urls)) <= set(THIS_MACHINE):
        return False
    for member in copy.data.members:
        if member.name not in ("", facts.conf.name):
            return True
        if member.client_urls and set(member.client_urls).isdisjoint(facts.conf.client_urls):
            return True
    return False


def find_data_left_behind(hosts: Sequence[HostFacts]) -> list[Problem]:
    """Return the members whose hosts still have their earlier data, with the ways to return to it and to give it up."""
    # A host without data has no member in this cluster. `misplaced_data` reports its copies.
    affected = [facts for facts in hosts if facts.left_behind and not is_empty_host(facts)]
    if not affected:
        return []
    remedy = _advise_return(hosts, affected)
    if any(revision_of(facts) > 1 for facts in affected):
        remedy = lines(
            "Only one of the two can be kept. Returning loses the writes that only the present data has.", remedy
        )
    # A store in which Kubernetes has only created its own objects stays refused, whatever becomes of the other data.
    if not any(map(is_empty_control_plane, affected)):
        remedy = lines(
            remedy,
            "Only if you want the present data instead, mark the other data as unwanted, and rerun. Its files are kept.",
            *_list_commands(affected, _mark_command),
        )
    return [Problem("data-left-behind", facts.name, _describe(facts), remedy) for facts in affected]


def describe_data_left_behind(hosts: Iterable[HostFacts]) -> list[str]:
    """Return warnings for a cluster that has been written to. A deliberate restore leaves such data too."""
    advice = (
        "If keys are missing, stop etcd everywhere, copy that data into place, and run a recovery. "
        f"The cluster's later writes are then lost. See `{invocation.subcommand('explain data-left-behind')}`."
    )
    return [f"{facts.name}: {_describe(facts)} {advice}" for facts in hosts if facts.left_behind]


def _describe(facts: HostFacts) -> str:
    revision = revision_of(facts)
    store = f"revision {revision}" if revision > 1 else "an empty store"
    copies = " ".join(map(describe_extra_writes, facts.left_behind))
    summary = f"etcd has {store} in {facts.conf.data_dir}, but there is more data on the host. {copies}"
    for others in facts.other_members:
        summary += f" {others.describe()} To return to it, the inventory must have their hosts."
    if _has_other_volume(facts):
        summary += f" {OTHER_VOLUME}"
    return summary


def _mark_command(facts: HostFacts) -> str:
    # It is commented out, so that pasting the commands above it does not make both choices.
    return f"# {mark_unwanted_command([copy.folder for copy in facts.left_behind])}"


def _has_other_volume(facts: HostFacts) -> bool:
    return any(copy.folder in facts.machine.volume_data for copy in facts.left_behind)


def _needs_choice(facts: HostFacts) -> bool:
    """Return whether the copies may be of different applications. With etcd's defaults, those even have the same IDs."""
    return len(facts.left_behind) > 1 and _has_other_volume(facts)


def _advise_return(hosts: Sequence[HostFacts], affected: Sequence[HostFacts]) -> str:
    """Return one remedy for all hosts, because each step must finish everywhere before the next."""
    unfit = [facts for facts in affected if not _can_copy_back(facts)]
    if unfit:
        return lines(
            f"On {names_of(unfit)}, copying that data back is not enough to start the member.",
            "If `data-dir`, `wal-dir` or a volume was changed, stop etcd on every host, put the old values back, and rerun.",
            f"Otherwise, `{invocation.subcommand('salvage')}` can make a snapshot from those files.",
        )
    copy = "When all members have stopped, copy the data into place. This deletes nothing."
    if any(map(_needs_choice, affected)):
        copy += " If a host has several commands, run only the one for the data that you want, without its `#`."
    start = "Then let Requorum start the members:"
    if any(_newest_copy(facts).data.is_damaged for facts in affected):
        start = "Then run a recovery, which salvages what damaged files contain:"
    return lines(
        "To return to that data, first stop etcd everywhere. Run the hosts' commands as root.",
        *_list_commands(hosts, lambda facts: facts.advisor.keep_stopped_command(facts)),
        copy,
        *_list_commands(affected, _copy_commands),
        start,
        command(invocation.command("recovery")),
    )


def _list_commands(hosts: Iterable[HostFacts], command_for: Callable[[HostFacts], str]) -> list[str]:
    hosts_by_command: dict[str, list[HostFacts]] = {}
    for facts in hosts:
        hosts_by_command.setdefault(command_for(facts), []).append(facts)
    return [lines(f"On {names_of(same)}:", command(text)) for text, same in hosts_by_command.items()]


def _newest_copy(facts: HostFacts) -> NearbyData:
    """Return the copy with the most writes that no member has. Among equals, the one with the newest WAL wins."""
    return max(facts.left_behind, key=lambda copy: (copy.extra.count if copy.extra else 0, copy.data.last or (0, 0)))


def _can_copy_back(facts: HostFacts) -> bool:
    if facts.conf.own_wal_dir:
        return False  # The command replaces only `member`, so the old database would meet the new cluster's WAL.
    return is_own_copy(facts, _newest_copy(facts).data)


def _copy_commands(facts: HostFacts) -> str:
    if not _needs_choice(facts):
        return _copy_command(facts, _newest_copy(facts))
    # Each command is commented out, so that pasting all of them does not make the choice.
    own = [copy for copy in facts.left_behind if is_own_copy(facts, copy.data)]
    return "\n  ".join(f"# {_copy_command(facts, copy)}" for copy in own)


def _copy_command(facts: HostFacts, copy: NearbyData) -> str:
    _, last_index = copy.data.last or (0, 0)
    # This name tells the next run that the data is a copy, which may be an old one.
    aside = f"{COPY_PREFIX}{last_index}-manual"
    # The copy is complete before anything is moved. If the command is repeated, `mv -T` fails and later writes stay.
    steps = (
        sh(t"cd {facts.conf.data_dir}"),
        "copy=$(mktemp -d member.XXXXXX)",
        sh(t'cp -aT {copy.folder} "$copy"'),
        f"mv -T member {aside}",
        'mv -T "$copy" member',
    )
    return " && ".join(steps)
