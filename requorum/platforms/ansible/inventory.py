"""Detect the format of an Ansible inventory, and edit its group [etcd] without changing anything else. No I/O.

Every edited text is parsed again and verified before it is returned.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Sequence
from pathlib import PurePath

from requorum.platforms.ansible import ini as ansible_ini
from requorum.platforms.ansible import yaml as ansible_yaml
from requorum.platforms.ansible.groups import Groups, MalformedError, NotEditableError, TooLargeError, restore, without

GROUP = "etcd"
YAML_SUFFIXES = ("", ".yml", ".yaml", ".json")
"""In the order in which Ansible looks for a file of variables."""
VAULT = "$ANSIBLE_VAULT;"

Parse = Callable[[str], Groups]


class Inventory:
    """A parsed inventory file. Its name and content determine the format."""

    def __init__(self, path: PurePath, text: str) -> None:
        """Raises MalformedError if Ansible cannot read the file, NotEditableError if it cannot be edited by line."""
        if text.startswith("\ufeff"):
            raise MalformedError(1, "text", "a byte order mark, which Ansible reads as part of the first name")
        self.text = text
        self._parse = _format(path, text)
        self.groups = self._parse(text)

    @property
    def hosts(self) -> tuple[str, ...]:
        """The hosts that are directly in [etcd], in file order."""
        return self.groups.hosts(GROUP)

    def without(self, out: Collection[str]) -> str:
        """Return the text with these hosts removed from [etcd]. Raises NotEditableError."""
        text = without(self.groups, GROUP, out)
        return self._verified(text, tuple(host for host in self.hosts if host not in out))

    def with_restored(self, original: Inventory, hosts: Collection[str]) -> str:
        """Return the text with these hosts' lines from `original` restored to [etcd]. Raises NotEditableError."""
        text = restore(self.groups, original.groups, GROUP, hosts, original.hosts, self._parse)
        return self._verified(text, tuple({*self.hosts, *(h for h in original.hosts if h in hosts)}))

    def moved(self, host: str, order: Sequence[str]) -> str:
        """Return the text with one host's line in [etcd] moved to its position in `order`. Raises NotEditableError."""
        if sum(host in entry.hosts for entry in self.groups.of(GROUP)) != 1:
            raise NotEditableError(f"{host} is not listed exactly once in [{GROUP}]")
        removed = self._parse(without(self.groups, GROUP, [host]))
        text = self._verified(restore(removed, self.groups, GROUP, [host], order, self._parse), self.hosts)
        found = self._parse(text).hosts(GROUP)
        if [h for h in found if h != host] != [h for h in self.hosts if h != host] or (found[0] == host) != (
            order[0] == host
        ):
            raise NotEditableError(f"the edit would put [{GROUP}] in the wrong order: {', '.join(found)}")
        return text

    def _verified(self, text: str, hosts: tuple[str, ...]) -> str:
        """Return the edited text if [etcd] lists exactly `hosts` and no other group has changed."""
        try:
            edited = self._parse(text)
        except MalformedError as error:
            raise NotEditableError(f"the edit would make the file unreadable: {error}") from None
        found = edited.hosts(GROUP)
        if set(found) != set(hosts) or _other_groups(edited) != _other_groups(self.groups):
            raise NotEditableError(
                f"the edit would change another group, or leave [{GROUP}] with {', '.join(found) or 'no hosts'}"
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
