"""The groups of an Ansible inventory, with the position of each host. No I/O."""

from dataclasses import dataclass, field

MAX_MEMBERSHIPS = 200_000
"""The limit on the hosts of all groups together, with ranges expanded."""


class MalformedError(ValueError):
    """Ansible could not read the file either, or would misread it."""

    def __init__(self, line: int, expected: str, found: str, *, quotes_only_name: bool = False) -> None:
        super().__init__(f"expected {expected}, found {found}")
        self.line = line
        self.expected = expected
        self.quotes_only_name = quotes_only_name
        """What was found is a host or a group. Any other part of a line may contain a password."""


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
        return tuple(dict.fromkeys(entry.group for entry in self.entries if host in entry.hosts))

    def variables(self, host: str) -> dict[str, set[str]]:
        """Return the inline variables of a host, from all groups."""
        values_by_name: dict[str, set[str]] = {}
        for entry in self.entries:
            if host in entry.hosts:
                for name, value in entry.variables:
                    values_by_name.setdefault(name, set()).add(value)
        return values_by_name
