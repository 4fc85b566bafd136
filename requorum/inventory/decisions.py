"""Check the operator's flags against the inventory, and merge them into it."""

import difflib
import re
from collections.abc import Collection, Iterable, Iterator
from dataclasses import replace

from requorum.common.decisions import Decisions
from requorum.common.host_names import expand_host, find_hosts
from requorum.common.text import name_some
from requorum.inventory.model import Inventory, match_host_name
from requorum.inventory.problem import quoted

_MAX_LISTED = 9
_MAX_NAME = 253


class DecisionError(ValueError):
    """The flags do not fit the inventory or each other. The text has one line for each fault."""


def resolve_decisions(inventory: Inventory, typed: Decisions, members: Collection[str] | None = None) -> Decisions:
    """Return the decisions with each host spelled as in the inventory. Raises DecisionError with every fault.

    `members` are the names of members that `--lost` may have too. Before the survey they are unknown, so any name passes
    that is not a host's address or short name.
    """
    if not inventory.host_names:  # Only the survey finds them.
        return typed
    known = inventory.host_names
    faults: list[str] = []

    def resolve(flag: str, names: Iterable[str]) -> tuple[str, ...]:
        full_names = dict.fromkeys(expand_host(name, known) for name in names)
        unknown = [name for name in full_names if name not in known]
        faults.extend(_describe_unknown(inventory, flag, name) for name in unknown[:_MAX_LISTED])
        return tuple(sorted(name for name in full_names if name in known))

    hostless = {n for n in typed.lost if can_name_member(n, inventory.host_names) and (members is None or n in members)}
    hostless -= {host.address for host in inventory.etcd.hosts}
    resolved = replace(
        typed,
        lost=tuple(sorted({*resolve("--lost", [name for name in typed.lost if name not in hostless]), *hostless})),
        survivor="".join(resolve("--survivor", [typed.survivor] if typed.survivor else [])),
        replace=resolve("--replace", typed.replace),
        retire=resolve("--retire", typed.retire),
    )
    if faults:
        names = inventory.host_names
        faults.append(f"The etcd hosts are: {name_some(names, _MAX_LISTED)}")
        if members:
            faults.append(f"`--lost` also takes these members: {name_some(sorted(members), _MAX_LISTED)}")
    if faults := faults or list(_contradictions(inventory, resolved)):
        raise DecisionError("\n".join(faults))
    return resolved


def resolve_host(inventory: Inventory, name: str, flag: str) -> str:
    """Return the etcd host that a flag names, spelled as in the inventory. Raises DecisionError."""
    full_name = expand_host(name, inventory.host_names)
    if full_name not in inventory.host_names:
        raise DecisionError(_describe_unknown(inventory, flag, full_name))
    return full_name


def can_name_member(name: str, hosts: Collection[str]) -> bool:
    """Return whether `--lost` can take a name for a member: it is one plain word that does not suggest one of these hosts."""
    is_host = expand_host(name, hosts) in hosts or match_host_name(name, tuple(hosts))
    return bool(re.fullmatch(r"\w[\w.-]{0,252}", name, re.ASCII)) and not is_host


def with_decisions(inventory: Inventory, decisions: Decisions) -> Inventory:
    """Return the inventory as if the file had these decisions in place of any earlier flags. A flag overrides a key."""
    written = inventory.written
    both = written.decisions | decisions
    etcd = replace(
        written,
        hosts=tuple(replace(h, lost=h.name in both.lost, replace=h.name in both.replace) for h in written.hosts),
        survivor=both.survivor or None,
        accept_loss=both.accept_loss,
    )
    return replace(inventory, etcd=etcd, decisions=decisions, before_decisions=written)


def _describe_unknown(inventory: Inventory, flag: str, name: str) -> str:
    if meant := find_hosts(name, inventory.host_names):
        return f"{flag} names {name}, which can mean {' or '.join(meant[:_MAX_LISTED])}. Give the full name."
    if find_hosts(name, inventory.step_host_names):
        return f"{flag} names {name}, which runs no etcd member."
    return (
        f"{flag} names {quoted(name)}, which is not in the inventory. {_suggest(inventory, name[:_MAX_NAME])}".strip()
    )


def _suggest(inventory: Inventory, name: str) -> str:
    """Return a question with the closest hosts. All are named if they are equally close, as etcd-0 and etcd-1 often are."""

    def similarity(host: str) -> float:
        other = host if "." in name else host.partition(".")[0]
        return difflib.SequenceMatcher(None, name.lower(), other.lower()).ratio()

    same = [host.name for host in inventory.etcd.hosts if host.address.lower() == name.lower()]
    same = same or list(filter(None, [match_host_name(name, inventory.host_names)]))
    scores = {host: similarity(host) for host in inventory.host_names}
    best = max(0.6, *scores.values())
    closest = same or [host for host, score in scores.items() if score == best]
    return f"Did you mean {' or '.join(closest[:_MAX_LISTED])}?" if closest else ""


def _contradictions(inventory: Inventory, decided: Decisions) -> Iterator[str]:
    for flag, names in (("--lost", decided.lost), ("--replace", decided.replace)):
        if decided.survivor in names:
            yield f"--survivor and {flag} both name {decided.survivor}. The survivor keeps its data, so omit one of them."
    given_up = {host.name for host in with_decisions(inventory, decided).etcd.hosts if host.lost}
    if given_up.union(decided.lost, decided.replace).issuperset(inventory.host_names):
        yield (
            "Every host would be declared lost or replaced, so no data would be kept. Leave out a host that has data. "
            "If none has, use `--restore SNAPSHOT`."
        )
