"""Resolve a host's variables with Ansible's precedence.

From lowest to highest: group variables in the file, group_vars/, host variables in the file, host_vars/. Among groups,
`all` is lowest, a child overrides its parents, and `ansible_group_priority` and then the name decide a tie. The two
directories are read next to the file, and then in the working directory, which stands for the playbook's.
"""

from __future__ import annotations

import graphlib
from pathlib import Path

from requorum.init.ansible.files import parse_yaml, read_text, variable_files
from requorum.init.ansible.source import Source, Variables
from requorum.init.errors import InitError


class Resolver:
    def __init__(self, source: Source) -> None:
        """Raises InitError if a group contains itself."""
        self._source = source
        self._files: dict[Path, Variables] = {}
        parents: dict[str, set[str]] = {name: {"all"} - {name} for name in source.groups}
        for name, group in source.groups.items():
            for child in group.children:
                parents[child].add(name)
        self._depth: dict[str, int] = {}
        self._ancestry: dict[str, set[str]] = {}
        try:
            for name in graphlib.TopologicalSorter(parents).static_order():
                self._depth[name] = max((self._depth[parent] + 1 for parent in parents[name]), default=0)
                self._ancestry[name] = {name}.union(*(self._ancestry[parent] for parent in parents[name]))
        except graphlib.CycleError as error:
            raise InitError(f"{source.path}: the group {error.args[1][0]} contains itself.") from None

    def variables(self, host: str) -> Variables:
        """Return the variables of a host. Templates are not evaluated."""
        source = self._source
        if source.is_resolved:
            return source.hosts[host]
        direct = {name for name, group in source.groups.items() if host in group.hosts} - {"all", "ungrouped"}
        groups = sorted(set[str]().union(*(self._ancestry[name] for name in direct or ["ungrouped"])), key=self._rank)
        layers = [source.groups[name].variables for name in groups]
        layers += [*self._from_files("group_vars", groups[:1]), *self._from_files("group_vars", groups[1:])]
        layers += [source.hosts[host], *self._from_files("host_vars", [host])]
        return {name: value for layer in layers for name, value in layer.items()}

    def _rank(self, group: str) -> tuple[int, int, str]:
        try:
            priority = int(str(self._source.groups[group].variables.get("ansible_group_priority", 1)))
        except ValueError:
            priority = 1
        return self._depth[group], priority, group

    def _from_files(self, directory: str, names: list[str]) -> list[Variables]:
        bases = dict.fromkeys((self._source.path.parent, Path()))
        paths = [path for base in bases for name in names for path in variable_files(base / directory, name)]
        for path in (one for one in paths if one not in self._files):
            self._files[path] = {}
            try:
                data = parse_yaml(path, read_text(path))
                if data and not isinstance(data, dict):
                    raise InitError(f"{path} is not a YAML mapping.")
            except InitError as error:
                self._source.notes.append(f"{error} Any login settings in it were not copied.")
            else:
                self._files[path] = data if isinstance(data, dict) else {}
        return [self._files[path] for path in paths]
