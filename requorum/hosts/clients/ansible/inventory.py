"""Detect the format of an Ansible inventory, and edit its group [etcd] without changing anything else. No I/O.

An edit changes only the lines of the hosts concerned. Every edited text is parsed again and verified before it is returned.
"""

import re
from collections.abc import Callable, Collection, Iterable, Sequence
from pathlib import PurePath

from requorum.common.parsing.host_patterns import remaining
from requorum.hosts.clients.ansible import ini as ansible_ini
from requorum.hosts.clients.ansible import yaml as ansible_yaml
from requorum.hosts.clients.ansible.groups import Entry, Groups, MalformedError, NotEditableError, TooLargeError

GROUP = "etcd"
YAML_SUFFIXES = ("", ".yml", ".yaml", ".json")
"""In the order in which Ansible looks for a file of variables."""
VAULT = "$ANSIBLE_VAULT;"

_EOL = re.compile(r"(\r\n|\n|\r)\Z")
Parse = Callable[[str], Groups]


class Inventory:
    def __init__(self, path: PurePath, text: str) -> None:
        """Raises MalformedError if Ansible cannot read the file, NotEditableError if it cannot be edited by line."""
        if text.startswith("\ufeff"):
            raise MalformedError(1, "text", "a byte order mark, which Ansible reads as part of the first name")
        self.text = text
        self._parse = _format(path, text)
        self.groups = self._parse(text)

    @property
    def hosts(self) -> tuple[str, ...]:
        return self.groups.hosts(GROUP)

    def without(self, out: Collection[str]) -> str:
        """Return the text with these hosts removed from [etcd], splitting any range. Raises NotEditableError."""
        lines = self.groups.text.splitlines(keepends=True)
        for entry in reversed(self.groups.of(GROUP)):
            if not set(entry.hosts) & set(out):
                continue
            at = entry.line - 1
            block = lines[at : at + entry.count]
            kept = remaining(entry.pattern, [host for host in entry.hosts if host not in out])
            lines[at : at + entry.count] = _blocks(block, entry, kept, _eol(lines))
        return self._verified("".join(lines), tuple(host for host in self.hosts if host not in out))

    def with_restored(self, original: Inventory, hosts: Collection[str]) -> str:
        """Return the text with these hosts' lines from `original` restored to [etcd]. Raises NotEditableError."""
        text = self._insert(self.text, original.groups, hosts, original.hosts)
        return self._verified(text, tuple({*self.hosts, *(h for h in original.hosts if h in hosts)}))

    def moved(self, host: str, order: Sequence[str]) -> str:
        """Return the text with one host's line in [etcd] moved to its position in `order`. Raises NotEditableError."""
        if sum(host in entry.hosts for entry in self.groups.of(GROUP)) != 1:
            raise NotEditableError(f"{host} is not listed exactly once in [{GROUP}]")
        text = self._verified(self._insert(self.without([host]), self.groups, [host], order), self.hosts)
        listed = self._parse(text).hosts(GROUP)
        if [h for h in listed if h != host] != [h for h in self.hosts if h != host] or (listed[0] == host) != (
            order[0] == host
        ):
            raise NotEditableError(f"the edit would put [{GROUP}] in the wrong order: {', '.join(listed)}")
        return text

    def _insert(self, text: str, original: Groups, hosts: Collection[str], order: Sequence[str]) -> str:
        """Return `text` with these hosts' lines from `original`, in `order`. Raises NotEditableError if a position is unclear."""
        for host in (name for name in order if name in hosts):
            present = self._parse(text)
            if host in present.hosts(GROUP):
                continue
            source = next(entry for entry in original.of(GROUP) if host in entry.hosts)
            lines, old = text.splitlines(keepends=True), original.text.splitlines(keepends=True)
            block = old[source.line - 1 : source.line - 1 + source.count]
            new = _blocks(block, source, remaining(source.pattern, [host]), _eol(old))
            at, neighbour = _insertion_point(present, order, host)
            indent_matters = GROUP not in present.headers  # INI ignores indentation.
            if indent_matters and neighbour is not None and _indent(lines[neighbour.line - 1]) != _indent(new[0]):
                raise NotEditableError(f"{host} was indented differently when it was removed")
            if at and not _EOL.search(lines[at - 1]):
                lines[at - 1], new[-1] = _with_eol(lines[at - 1], _eol(lines)), _EOL.sub("", new[-1])
            else:
                new[-1] = _with_eol(new[-1], _eol(lines))
            text = "".join([*lines[:at], *new, *lines[at:]])
        return text

    def _verified(self, text: str, hosts: tuple[str, ...]) -> str:
        """Return the edited text if [etcd] lists exactly `hosts` and no other group has changed."""
        try:
            edited = self._parse(text)
        except MalformedError as error:
            raise NotEditableError(f"the edit would make the file unreadable: {error}") from None
        listed = edited.hosts(GROUP)
        if set(listed) != set(hosts) or _other_groups(edited) != _other_groups(self.groups):
            raise NotEditableError(
                f"the edit would change another group, or leave [{GROUP}] with {', '.join(listed) or 'no hosts'}"
            )
        return text


def _other_groups(groups: Groups) -> tuple[object, ...]:
    others = [(e.group, e.pattern, e.hosts, e.variables) for e in groups.entries if e.group != GROUP]
    return others, groups.children


def _format(path: PurePath, text: str) -> Parse:
    """Choose the parser as Ansible does: YAML first if the file name allows it, then INI."""
    if path.suffix not in YAML_SUFFIXES:
        return ansible_ini.parse
    try:
        if ansible_yaml.is_mapping(text):
            return ansible_yaml.parse
    except MalformedError as error:
        if path.suffix or isinstance(error, TooLargeError):
            raise
    return ansible_ini.parse if not path.suffix else ansible_yaml.parse


def _blocks(block: list[str], entry: Entry, patterns: Iterable[str], eol: str) -> list[str]:
    """Repeat the lines of an entry once for each pattern."""
    blocks: list[list[str]] = []
    for pattern in patterns:
        first = block[0][: entry.start] + pattern + block[0][entry.end :]
        blocks.append([first, *block[1:]])
    for lines in blocks[:-1]:
        lines[-1] = _with_eol(lines[-1], eol)
    return [line for lines in blocks for line in lines]


def _insertion_point(groups: Groups, order: Sequence[str], host: str) -> tuple[int, Entry | None]:
    """Return how many lines precede a restored host, and its neighbouring entry. The old order is kept."""
    entries = groups.of(GROUP)
    for before in reversed(order[: order.index(host)]):
        for entry in entries:
            if before in entry.hosts:
                return entry.line - 1 + entry.count, entry
    for entry in entries:
        if set(entry.hosts) & set(order[order.index(host) :]):
            return entry.line - 1, entry
    if entries:
        return entries[-1].line - 1 + entries[-1].count, entries[-1]
    if GROUP in groups.headers:
        return groups.headers[GROUP], None
    raise NotEditableError(f"the group {GROUP} is empty")


def _indent(line: str) -> str:
    return line[: len(line) - len(line.lstrip())]


def _with_eol(line: str, eol: str) -> str:
    return line if _EOL.search(line) else line + eol


def _eol(lines: list[str]) -> str:
    match = _EOL.search(lines[0]) if lines else None
    return match[1] if match else "\n"
