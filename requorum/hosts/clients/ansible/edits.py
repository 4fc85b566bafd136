"""Decide which hosts leave the Ansible group [etcd] and which return, and compute the edited text. No I/O.

If the current file is the original minus some hosts, the new text is derived from the original. The file is then
identical to the original once all hosts are back. If the operator has edited the file, only the necessary lines change.

A "host" is a name in Requorum's inventory, and an "entry" is a name in [etcd]. The record (`Original`) holds entries:

                         `out` and `first`              `before` and `first_before`
    a first recovery     what it removes and moves      empty
    the same, resumed    what it removes and moves      unchanged
    a later recovery     all that is removed or moved   what the earlier recoveries have left
    an abort             `before` and `first_before`    unchanged

To remove hosts, call `with_edits` first, so that the original has the operator's changes. Pass its result to
`new_first_host`, `edited`, `outside` and `original_record`.
"""

from collections.abc import Collection, Mapping
from contextlib import suppress
from dataclasses import dataclass, replace

from requorum.etcd.api.responses import Member
from requorum.etcd.storage.membership import voters_of
from requorum.hosts.clients.ansible.facts import AnsibleFile, Original
from requorum.hosts.clients.ansible.groups import MalformedError, NotEditableError
from requorum.hosts.clients.ansible.inventory import GROUP
from requorum.hosts.clients.ansible.inventory import Inventory as Ansible
from requorum.hosts.diagnosis.lineage import host_of
from requorum.hosts.diagnosis.unreachable import Survey
from requorum.hosts.diagnosis.verdict.result import HostDiagnosis
from requorum.hosts.facts.host import HostFacts
from requorum.inventory import Inventory
from requorum.run.verdict import Verdict

_NAMES = ("openshift_public_hostname", "openshift_hostname", "etcd_hostname")
_ADDRESSES = ("ansible_host", "ansible_ssh_host", "etcd_ip", "openshift_ip")


@dataclass(frozen=True)
class HostMatches:
    """How the hosts of Requorum's inventory correspond to the entries of [etcd]."""

    names: Mapping[str, str]
    """The entry of each host that has exactly one."""
    ambiguous: Mapping[str, tuple[str, ...]]
    """The candidate entries of each host whose match is ambiguous."""
    unknown: tuple[str, ...]
    """The entries that match no host."""


def match_hosts(inventory: Inventory, ansible: Ansible, known: Mapping[str, str]) -> HostMatches:
    """Match hosts to entries of [etcd]: by name, else by host variables, else by the aliases in `known`."""
    listed = _all_hosts(ansible)
    names: dict[str, str] = {}
    ambiguous: dict[str, tuple[str, ...]] = {}
    for host in inventory.etcd.hosts:
        own = [name for name in listed if name.casefold() == host.name.casefold()]
        matches = own or [
            name for name in listed if _is_same_host(ansible.groups.variables(name), name, host.name, host.address)
        ]
        matches = matches or [name for name in listed if known.get(name.lower()) == host.name]
        if len(matches) == 1:
            names[host.name] = matches[0]
        elif matches:
            ambiguous[host.name] = tuple(matches)
    for name in {n for n in names.values() if list(names.values()).count(n) > 1}:
        for host_name in [h for h, n in names.items() if n == name and h.casefold() != name.casefold()]:
            ambiguous[host_name] = (names.pop(host_name),)
    taken = {*names.values(), *(name for candidates in ambiguous.values() for name in candidates)}
    return HostMatches(names, ambiguous, tuple(name for name in listed if name not in taken))


def _all_hosts(ansible: Ansible) -> tuple[str, ...]:
    """Return the hosts of [etcd] in Ansible's order: its own, then those of its child groups, level by level."""
    groups = [GROUP]
    for group in groups:  # the list grows while it is read
        groups += [child for child in dict.fromkeys(ansible.groups.children.get(group, ())) if child not in groups]
    return tuple(dict.fromkeys(host for group in groups for host in ansible.groups.hosts(group)))


def _is_same_host(variables: Mapping[str, set[str]], name: str, ours: str, address: str) -> bool:
    """Return whether an entry is this host, judging by its variables or by an address used as its name."""
    matches = {value.casefold() for key in _NAMES for value in variables.get(key, ())}
    addresses = {value for key in _ADDRESSES for value in variables.get(key, ())} | {name}
    return ours.casefold() in matches or bool(addresses & {address, ours})


def remaining_hosts(inventory: Inventory, survey: Survey, diagnosis: HostDiagnosis) -> set[str]:
    """Return the hosts that are still members after the failed members have been removed."""
    if diagnosis.verdict in (Verdict.RESTORE, Verdict.RESTARTABLE):
        return set(diagnosis.members)
    facts = survey.get(diagnosis.survivor)
    if diagnosis.verdict is Verdict.LOST or not isinstance(facts, HostFacts) or facts.api.members is None:
        return {diagnosis.survivor}
    removed = {member.id for member in diagnosis.removals}
    kept = tuple(member for member in facts.api.members.members if member.id not in removed)
    return {diagnosis.survivor, *voter_hosts(inventory, survey, kept)}


def voter_hosts(inventory: Inventory, survey: Survey, members: Collection[Member]) -> set[str]:
    return {name for m in voters_of(members) if (name := host_of(m, inventory, survey))}


@dataclass(frozen=True)
class _Versions:
    """The file as it is, and as it was before a recovery removed entries."""

    present: Ansible
    original: Ansible
    """The present file if there is no record."""
    is_edited_by_operator: bool
    """The present file is not just the original minus some entries."""


def _read(file: AnsibleFile) -> _Versions:
    present = Ansible(file.path, file.text)
    if file.record is None:
        return _Versions(present, present, is_edited_by_operator=False)
    original = Ansible(file.path, file.original)
    entries_out = [entry for entry in original.hosts if entry not in present.hosts]
    # The record and the file are written in turn, so an interrupted run can have left any of these at the top.
    first_entries = {file.record.first, file.record.first_before, ""}
    try:
        is_unedited = any(_original_without(file, original, entries_out, first) == file.text for first in first_entries)
    except NotEditableError:
        is_unedited = False
    return _Versions(present, original, is_edited_by_operator=not is_unedited)


def _original_without(file: AnsibleFile, original: Ansible, entries_out: Collection[str], first: str) -> str:
    """Return the original without these entries, with `first` at the top if the original first entry is out.

    Raises NotEditableError.
    """
    return _ordered(file, original.without(entries_out), original, first)


def _ordered(file: AnsibleFile, text: str, original: Ansible, first: str, moved: str = "") -> str:
    """Put `first` at the top of [etcd] while the original first entry is out; otherwise return `moved` to its place.

    If a line cannot be moved, the text is returned unchanged. That is reported, and does not stop the recovery.
    """
    new = Ansible(file.path, text)
    original_order = [entry for entry in original.hosts if entry in new.hosts]
    new_order = [entry for entry in new.hosts if entry in original_order]
    is_first_out = original_order[:1] != list(original.hosts[:1])
    with suppress(NotEditableError, MalformedError):
        if is_first_out and first in new.hosts[1:]:
            return new.moved(first, (first, *new.hosts))
        if not is_first_out and moved in original_order and new_order != original_order:
            return new.moved(moved, original.hosts)
    return text


def new_first_host(
    inventory: Inventory, file: AnsibleFile, hosts_out: Collection[str], holders: Collection[str]
) -> str:
    """Return the entry to move to the top of [etcd] while these hosts are out; empty if none has to move.

    openshift-ansible assumes that the first host has the CA. If that host is out, one of `holders` takes its place.
    """
    versions = _read(file)
    entry_of = match_hosts(inventory, versions.original, file.known).names
    # An entry that matches no host is not put back, so it counts only if the file still has it.
    possible = {*versions.present.hosts, *entry_of.values()} - _entries(entry_of, hosts_out)
    remaining = [entry for entry in versions.original.hosts if entry in possible]
    if not remaining or remaining[0] == versions.original.hosts[0]:
        return ""

    with_ca = [entry for entry in remaining if entry in _entries(entry_of, holders)]
    # An entry that was moved to the top stays there, unless it lacks the CA and another is known to have it.
    if file.record and file.record.first in (with_ca or remaining):
        first = file.record.first
    elif with_ca:
        first = with_ca[0]
    else:
        return ""
    return "" if first == remaining[0] else first


def _entries(entry_of: Mapping[str, str], hosts: Collection[str]) -> set[str]:
    """Return the entries of those hosts that have one."""
    return {entry_of[host] for host in hosts if host in entry_of}


def edited(inventory: Inventory, file: AnsibleFile, hosts_out: Collection[str], first: str = "") -> str:
    """Return the text with these hosts removed from [etcd] and all other hosts restored.

    `first` is the entry to put at the top while the original first entry is out. Raises NotEditableError.
    """
    versions = _read(file)
    matches = match_hosts(inventory, versions.original, file.known)
    if file.record is None or not versions.is_edited_by_operator:
        # A removed entry whose host has left Requorum's inventory was replaced, and stays out.
        replaced = {entry for entry in matches.unknown if entry not in versions.present.hosts}
        return _original_without(file, versions.original, _entries(matches.names, hosts_out) | replaced, first)

    listed = match_hosts(inventory, versions.present, file.known).names
    text = versions.present.without(_entries(listed, hosts_out))
    # A host that is listed again may have a new entry. An entry that the operator has removed stays out.
    returning_hosts = matches.names.keys() - {*hosts_out, *listed}
    returning = _entries(matches.names, returning_hosts) & set(file.record.out)
    text = Ansible(file.path, text).with_restored(versions.original, returning)
    return _ordered(file, text, versions.original, first, moved=file.record.first)


def with_edits(inventory: Inventory, file: AnsibleFile) -> AnsibleFile:
    """Return the file with the operator's later edits merged into its saved original.

    Such an edit may add a host that replaced a lost one, or that came back. Hosts that are still out keep their
    entries in the merged original, unless the group now lists them under another name.
    """
    versions = _read(file)
    present, original = versions.present, versions.original
    if file.record is None or set(file.record.out) <= set(present.hosts):
        return replace(file, record=None, original="")  # All hosts are back, so the record is obsolete.
    if not versions.is_edited_by_operator:
        return file
    listed_hosts = match_hosts(inventory, present, file.known).names.keys()
    listed_again = _entries(match_hosts(inventory, original, file.known).names, listed_hosts)
    try:
        text = present.with_restored(original, set(file.record.out) - listed_again)
    except NotEditableError:
        return file
    if present.hosts[:1] == (file.record.first,):  # Otherwise the operator has reordered the group.
        text = _ordered(file, text, original, "", moved=file.record.first)
    return replace(file, original=text, record=replace(file.record, sha256=replace(file, text=text).sha256))


def restored(file: AnsibleFile) -> str:
    """Return the text with [etcd] as the aborted recovery found it. Raises NotEditableError."""
    if file.record is None:
        return file.text
    versions = _read(file)
    present, original = versions.present, versions.original
    returning = [entry for entry in file.record.out if entry not in file.record.before]
    if not versions.is_edited_by_operator:
        entries_out = [entry for entry in original.hosts if entry not in {*present.hosts, *returning}]
        return _original_without(file, original, entries_out, file.record.first_before)
    text = present.with_restored(original, returning)
    return _ordered(file, text, original, file.record.first_before, moved=file.record.first)


def absent(inventory: Inventory, file: AnsibleFile) -> set[str]:
    """Return the hosts of Requorum's inventory that [etcd] does not list."""
    matches = match_hosts(inventory, Ansible(file.path, file.text), file.known)
    return {host for host in inventory.host_names if host not in matches.names}


def taken_out(inventory: Inventory, file: AnsibleFile) -> tuple[str, ...]:
    """Return the hosts that a recovery removed from [etcd] and has not restored; none if the file is not edited."""
    if not file.editable or file.record is None or manual_edit_reason(file):
        return ()
    entry_of = match_hosts(inventory, Ansible(file.path, file.original), file.known).names
    present = Ansible(file.path, file.text)
    listed = {*present.hosts, *match_hosts(inventory, present, file.known).names}  # It may be back under another name.
    removed = [host for host in inventory.host_names if entry_of.get(host) in file.record.out]
    return tuple(host for host in removed if host not in listed and entry_of[host] not in listed)


def outside(file: AnsibleFile, text: str) -> tuple[str, ...]:
    """Return the entries of the original [etcd] that `text` lacks."""
    entries = Ansible(file.path, text).hosts
    return tuple(entry for entry in _read(file).original.hosts if entry not in entries)


def original_record(
    file: AnsibleFile, recovery: str, copy: str, entries_out: tuple[str, ...], first: str = ""
) -> Original:
    """Return the record to save before these entries are removed. An earlier saved original stays in use."""
    record = file.record
    present = Ansible(file.path, file.text)
    still_out = tuple(entry for entry in record.out if entry not in present.hosts) if record else ()
    if record is None or not still_out:
        return Original(str(file.path), recovery, copy, file.sha256, file.mode, file.owner, entries_out, first=first)
    if record.recovery != recovery:  # An abort of this recovery must not undo the earlier ones.
        record = replace(record, recovery=recovery, before=still_out, first_before=record.first)
    return replace(record, out=entries_out, first=first)


def edit_obstacles(inventory: Inventory, file: AnsibleFile, leaving: Collection[str]) -> list[str]:
    if not file.editable:
        return [file.error] if file.error else []
    present = Ansible(file.path, file.text)
    if not present.groups.declares(GROUP):
        return [f"{file.path} has no group [{GROUP}]. Check that it is the right file."]
    if manual_edit_reason(file):
        return []
    matches = match_hosts(inventory, present, file.known)
    gone = taken_out(inventory, file)
    problems = [
        f"The entry of {host} in [{GROUP}] is ambiguous: it may be any of {', '.join(matches.ambiguous[host])}."
        for host in leaving
        if host in matches.ambiguous
    ]
    lost = [h for h in inventory.host_names if h in leaving and h not in {*matches.names, *matches.ambiguous, *gone}]
    if lost and matches.unknown:
        problems.append(
            f"{', '.join(lost)} must leave [{GROUP}] but cannot be found in it. "
            f"These entries may be the same hosts: {_with_line_numbers(present, matches.unknown)}."
        )
    if present.hosts and set(present.hosts) <= {matches.names[host] for host in leaving if host in matches.names}:
        problems.append(f"[{GROUP}] would be empty, because it does not list the remaining members.")
    try:
        edited(inventory, file, {*leaving, *absent(inventory, file)})
    except NotEditableError as error:
        problems.append(str(error))
    return problems


def manual_edit_reason(file: AnsibleFile) -> str:
    """Return why the operator has to edit the file manually; empty if Requorum edits it."""
    if file.manual_reason or file.error:
        return file.manual_reason
    children = Ansible(file.path, file.text).groups.children.get(GROUP)
    return f"[{GROUP}] is a group of groups ({', '.join(children)})" if children else ""


def edit_notes(
    inventory: Inventory, file: AnsibleFile, leaving: Collection[str], joiners: Collection[str]
) -> list[str]:
    present = Ansible(file.path, file.text)
    matches = match_hosts(inventory, present, file.known)
    gone = taken_out(inventory, file)
    lines = []
    for host in inventory.host_names:
        if host in matches.names or host in gone or host in matches.ambiguous:
            continue
        also = present.groups.groups_of(host)
        where = f" It is in [{'], ['.join(also)}]." if also else ""
        what = (
            "Requorum will not add it." if host in joiners else "Nothing is removed." if host in leaving else "Add it."
        )
        lines.append(f"{host} is not in [{GROUP}] of {file.path}.{where} {what}")
    lines += [f"[{GROUP}] of {file.path} lists {name}, which is not in etcd.hosts." for name in matches.unknown]
    return lines + [
        line for host in leaving if (line := _describe_lost_variables(present, matches.names.get(host, "")))
    ]


def _describe_lost_variables(present: Ansible, name: str) -> str:
    """Describe the variables that a host loses in its other groups when its [etcd] line goes; empty if none."""
    others = [group for group in present.groups.groups_of(name) if group != GROUP]
    variables = {
        entry.group: {key for key, _ in entry.variables} for entry in present.groups.entries if name in entry.hosts
    }
    only_in_etcd = sorted(variables.get(GROUP, set()).difference(*(variables[group] for group in others)))
    if not others or not only_in_etcd:
        return ""
    return (
        f"{name} is also in [{'], ['.join(others)}], but only its line in [{GROUP}] sets {', '.join(only_in_etcd)}. "
        "Playbooks lack these variables until the host is restored."
    )


def first_after(
    inventory: Inventory, file: AnsibleFile, leaving: Collection[str], holders: Collection[str]
) -> tuple[str, str]:
    """Return the first host of [etcd] before and after the edit; two empty strings if it does not leave.

    `holders` are the hosts that have the CA. Raises NotEditableError.
    """
    present = Ansible(file.path, file.text)
    out = {*leaving, *absent(inventory, file)}
    after = Ansible(file.path, edited(inventory, file, out, new_first_host(inventory, file, out, holders)))
    ours = {name: host for host, name in match_hosts(inventory, present, file.known).names.items()}
    names = [ours.get(name, name) for version in (present, after) for name in version.hosts[:1]]
    return (names[0], names[1]) if len(names) == 2 and names[0] in leaving else ("", "")


def first(inventory: Inventory, file: AnsibleFile) -> str:
    """Return the first host of [etcd] by its name in Requorum's inventory; empty if it is not in that inventory."""
    present = Ansible(file.path, file.text)
    ours = {name: host for host, name in match_hosts(inventory, present, file.known).names.items()}
    return ours.get(next(iter(_all_hosts(present)), ""), "")


def _with_line_numbers(ansible: Ansible, names: Collection[str]) -> str:
    return ", ".join(
        f"{name} (line {next(e.line for e in ansible.groups.of(GROUP) if name in e.hosts)})" for name in names
    )


def disagreements(inventory: Inventory, file: AnsibleFile, members: Collection[str]) -> list[str]:
    """Describe each difference between [etcd], including its child groups, and the member list."""
    if not file.editable:
        return [file.error] if file.error else []
    present = Ansible(file.path, file.text)
    matches = match_hosts(inventory, present, file.known)
    gone = taken_out(inventory, file)
    lines = [
        f"{host} is a member but is not in [{GROUP}]." + (" A recovery removed it." if host in gone else "")
        for host in inventory.host_names
        if host in members and host not in matches.names
    ]
    lines += [
        f"{name} is in [{GROUP}], but no member runs on {host}."
        for host, name in matches.names.items()
        if host not in members
    ]
    return lines + [f"{name} is in [{GROUP}] but not in etcd.hosts." for name in matches.unknown]


def add_pending_edits(inventory: Inventory, file: AnsibleFile, diagnosis: HostDiagnosis) -> HostDiagnosis:
    """Change a healthy verdict to unfinished if a member has yet to be restored to [etcd]."""
    back = [host for host in taken_out(inventory, file) if host in diagnosis.members]
    if diagnosis.verdict is not Verdict.HEALTHY or not back:
        return diagnosis
    proof = (
        *diagnosis.proof,
        *(f"{host} is a member and has yet to be restored to [{GROUP}] of {file.path}." for host in back),
    )
    return replace(diagnosis, verdict=Verdict.UNFINISHED, proof=proof)
