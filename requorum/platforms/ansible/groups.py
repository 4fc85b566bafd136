"""The groups of an Ansible inventory, with the position of each host, and edits to one group. No I/O.

An edit changes only the lines of the hosts concerned. Every other byte is preserved.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Collection, Iterable, Sequence
from dataclasses import dataclass, field

from requorum.parsing.host_patterns import remaining

MAX_MEMBERSHIPS = 200_000
"""The limit on the hosts of all groups together, with ranges expanded."""

_EOL = re.compile(r"(\r\n|\n|\r)\Z")


class MalformedError(ValueError):
    """Ansible could not read the file either, or would misread it."""

    def __init__(self, line: int, expected: str, found: str) -> None:
        super().__init__(f"expected {expected}, found {found}")
        self.line = line


class TooLargeError(MalformedError):
    """The file exceeds a limit, which the message names."""


class NotEditableError(ValueError):
    """Ansible can read the file, but the group cannot be edited line by line. The message says why."""


@dataclass(frozen=True, slots=True)
class Entry:
    """A host, or a range of hosts, in a group."""

    group: str
    pattern: str
    hosts: tuple[str, ...]
    variables: tuple[tuple[str, str], ...]
    line: int
    """The first line of the entry, counted from 1."""
    count: int
    """The number of lines."""
    start: int
    """The column at which the pattern starts."""
    end: int
    """The column at which the pattern ends."""


@dataclass
class Groups:
    """A parsed inventory: the hosts of every group in file order, and the child groups."""

    text: str
    entries: list[Entry] = field(default_factory=list)
    children: dict[str, list[str]] = field(default_factory=dict)
    headers: dict[str, int] = field(default_factory=dict)
    """The line of each group's section header (INI only)."""
    group_variables: dict[str, dict[str, str]] = field(default_factory=dict)
    """The content of each `[group:vars]` section (INI only)."""
    _memberships: int = field(default=0, init=False, repr=False, compare=False)

    def add(self, entry: Entry) -> None:
        """Append an entry. Raises TooLargeError."""
        self._memberships += len(entry.hosts)
        if self._memberships > MAX_MEMBERSHIPS:
            raise TooLargeError(entry.line, f"at most {MAX_MEMBERSHIPS:,} hosts in all groups together", "more")
        self.entries.append(entry)

    def of(self, group: str) -> list[Entry]:
        """Return the entries that are directly in a group."""
        return [entry for entry in self.entries if entry.group == group]

    def hosts(self, group: str) -> tuple[str, ...]:
        """Return the hosts that are directly in a group, in file order and without duplicates."""
        return tuple(dict.fromkeys(host for entry in self.of(group) for host in entry.hosts))

    def declares(self, group: str) -> bool:
        """Return whether the file has this group, even if it is empty."""
        return group in self.headers or bool(self.of(group)) or group in self.children

    def groups_of(self, host: str) -> tuple[str, ...]:
        """Return the groups that list a host directly."""
        return tuple(dict.fromkeys(entry.group for entry in self.entries if host in entry.hosts))

    def variables(self, host: str) -> dict[str, set[str]]:
        """Return the inline variables of a host, from all groups."""
        found: dict[str, set[str]] = {}
        for entry in self.entries:
            if host in entry.hosts:
                for name, value in entry.variables:
                    found.setdefault(name, set()).add(value)
        return found


def without(groups: Groups, group: str, out: Collection[str]) -> str:
    """Return the text with these hosts removed from a group. A range is split into its remaining parts."""
    lines = groups.text.splitlines(keepends=True)
    for entry in reversed(groups.of(group)):
        if not set(entry.hosts) & set(out):
            continue
        at = entry.line - 1
        block = lines[at : at + entry.count]
        kept = remaining(entry.pattern, [host for host in entry.hosts if host not in out])
        lines[at : at + entry.count] = _blocks(block, entry, kept, _eol(lines))
    return "".join(lines)


def _blocks(block: list[str], entry: Entry, patterns: Iterable[str], eol: str) -> list[str]:
    """Repeat the lines of an entry once for each pattern."""
    blocks: list[list[str]] = []
    for pattern in patterns:
        first = block[0][: entry.start] + pattern + block[0][entry.end :]
        blocks.append([first, *block[1:]])
    for lines in blocks[:-1]:
        lines[-1] = _with_eol(lines[-1], eol)
    return [line for lines in blocks for line in lines]


def restore(
    groups: Groups,
    original: Groups,
    group: str,
    hosts: Collection[str],
    order: Sequence[str],
    parse: Callable[[str], Groups],
) -> str:
    """Return the text with these hosts restored to a group, with their lines from `original`, in `order`.

    This serves for a file that the operator has edited in the meantime, and for moving a line.
    Raises NotEditableError if the position cannot be determined.
    """
    text = groups.text
    for host in (name for name in order if name in hosts):
        present = parse(text)
        if host in present.hosts(group):
            continue
        source = next(entry for entry in original.of(group) if host in entry.hosts)
        lines, old = text.splitlines(keepends=True), original.text.splitlines(keepends=True)
        block = old[source.line - 1 : source.line - 1 + source.count]
        new = _blocks(block, source, remaining(source.pattern, [host]), _eol(old))
        at, neighbour = _insertion_point(present, group, order, host)
        indent_matters = group not in present.headers  # INI ignores indentation.
        if indent_matters and neighbour is not None and _indent(lines[neighbour.line - 1]) != _indent(new[0]):
            raise NotEditableError(f"{host} was indented differently when it was removed")
        if at and not _EOL.search(lines[at - 1]):
            lines[at - 1], new[-1] = _with_eol(lines[at - 1], _eol(lines)), _EOL.sub("", new[-1])
        else:
            new[-1] = _with_eol(new[-1], _eol(lines))
        text = "".join([*lines[:at], *new, *lines[at:]])
    return text


def _insertion_point(groups: Groups, group: str, order: Sequence[str], host: str) -> tuple[int, Entry | None]:
    """Return how many lines precede a restored host, and its neighbouring entry. The old order is kept."""
    entries = groups.of(group)
    for before in reversed(order[: order.index(host)]):
        for entry in entries:
            if before in entry.hosts:
                return entry.line - 1 + entry.count, entry
    for entry in entries:
        if set(entry.hosts) & set(order[order.index(host) :]):
            return entry.line - 1, entry
    if entries:
        return entries[-1].line - 1 + entries[-1].count, entries[-1]
    if group in groups.headers:
        return groups.headers[group], None
    raise NotEditableError(f"the group {group} is empty")


def _indent(line: str) -> str:
    return line[: len(line) - len(line.lstrip())]


def _with_eol(line: str, eol: str) -> str:
    return line if _EOL.search(line) else line + eol


def _eol(lines: list[str]) -> str:
    """Return the line ending of the file's first line."""
    found = _EOL.search(lines[0]) if lines else None
    return found[1] if found else "\n"
