"""The groups, hosts and variables that an Ansible inventory declares.

`ansible-inventory` reads it if it is installed. Its errors may quote a password, so they are not shown.
"""

import ast
import graphlib
import json
import os
import re
import subprocess
import warnings
from collections.abc import Iterable
from contextlib import suppress
from dataclasses import dataclass, field, replace
from pathlib import Path

from requorum.cli.init.ansible.files import Encrypted, parse_yaml, read_text, variable_files
from requorum.common.parsing.host_patterns import PatternError, expand
from requorum.common.process import run_detached
from requorum.common.shell import sh
from requorum.hosts.clients.ansible import ini
from requorum.hosts.clients.ansible.groups import MalformedError
from requorum.hosts.clients.ansible.inventory import YAML_SUFFIXES
from requorum.inventory.init_errors import InitError, NeedsAnsibleError
from requorum.remote.credentials import PASSWORD_VARIABLES

Variables = dict[str, object]

MAX_ENTRIES = 100_000
"""The limit on groups and hosts, each counted as often as it is listed. Ranges and aliases multiply them."""

_YAML_KEY = re.compile(r"^[\w-]+:(\s|$)", re.MULTILINE)
_PORT = re.compile(r"(?:\[.+\]|(?:[^:\[\]]|\[[^\]]*\])*):([0-9]{1,9})")

PROGRAM = "ansible-inventory"
SECONDS = 120
_ENVIRONMENT = {
    "ANSIBLE_INVENTORY_UNPARSED_FAILED": "true",
    "ANSIBLE_INVENTORY_EXPORT": "false",
    "ANSIBLE_VERBOSITY": "0",
}


@dataclass
class Group:
    """A group's own hosts, child groups and variables, in file order."""

    hosts: dict[str, None] = field(default_factory=dict)
    children: dict[str, None] = field(default_factory=dict)
    variables: Variables = field(default_factory=dict)


@dataclass
class Source:
    path: Path
    groups: dict[str, Group] = field(default_factory=lambda: {"all": Group(), "ungrouped": Group()})
    hosts: dict[str, Variables] = field(default_factory=dict)
    """Every host, with the variables that the file sets on it directly."""
    is_resolved: bool = False
    """Ansible has read the inventory, so `hosts` has all variables of each host."""
    is_static: bool = True
    """The inventory is one plain file, which a recovery could edit."""
    notes: list[str] = field(default_factory=list)
    """What could not be read, for the operator to review."""
    _entries: int = 0

    def hosts_of(self, name: str) -> list[str]:
        """Return the hosts of a group and of its descendants, in Ansible's order. An unknown group has none."""
        if name == "all":
            return list(self.hosts)
        names = [name] if name in self.groups else []
        for group in names:  # the list grows: breadth first
            names += [child for child in self.groups[group].children if child not in names]
        return list(dict.fromkeys(host for group in names for host in self.groups[group].hosts))

    def add_group(self, name: str) -> Group:
        self._count(1)
        return self.groups.setdefault(name, Group())

    def add_children(self, name: str, children: Iterable[str]) -> None:
        for child in children:
            self.add_group(child)
            self.add_group(name).children[child] = None

    def add_hosts(self, group: str, pattern: str, variables: Variables) -> None:
        """Add the hosts of a pattern to a group. Raises PatternError."""
        names, port = expand(pattern), _PORT.fullmatch(pattern)
        self._count(len(names))
        for name in (host.strip("[]") for host in names):
            # As in Ansible, a port after the name counts only where the host is first listed.
            self.hosts.setdefault(name, {"ansible_port": int(port[1])} if port else {}).update(variables)
            self.groups.setdefault(group, Group()).hosts[name] = None

    def _count(self, entries: int) -> None:
        self._entries += entries
        if self._entries > MAX_ENTRIES:
            raise InitError(f"{self.path} expands to more than the limit of {MAX_ENTRIES:,} groups and hosts.")


def read_source(path: Path) -> Source:
    """Read an inventory in INI, YAML or JSON format. Raises InitError."""
    if os.path.isdir(path):
        raise NeedsAnsibleError(f"{path} is a directory.")
    text = read_text(path)
    if text.startswith("#!"):
        raise NeedsAnsibleError(f"{path} is a dynamic inventory.")
    data: object = None
    if path.suffix in YAML_SUFFIXES:
        try:
            data = parse_yaml(path, text)
        except InitError:
            is_ini = any(ini.SECTION.fullmatch(line.strip()) for line in text.splitlines())
            if not is_ini and (path.suffix or _YAML_KEY.search(text)):
                raise
    if not isinstance(data, dict):
        return _from_ini(path, text)
    if "plugin" in data or "_meta" in data:
        raise NeedsAnsibleError(f"{path} belongs to a dynamic inventory.")
    if isinstance(data.get("cluster"), str) and "etcd" in data:
        raise InitError(f"{path} is already a Requorum inventory. Run:", sh(t"  requorum check -i {path}"))
    source = Source(path)
    for name, content in data.items():
        if content is None or isinstance(content, dict):  # Ansible skips anything else
            _add_yaml_group(source, str(name), content, ())
    return source


def _from_ini(path: Path, text: str) -> Source:
    try:
        parsed = ini.parse(text)
    except MalformedError as error:
        fault = str(error) if error.quotes_only_name else f"expected {error.expected}"
        raise InitError(f"{path}:{error.line}: {fault}.") from None
    source = Source(path)
    for name in parsed.headers:
        source.add_group(name)
    for entry in parsed.entries:
        source.add_hosts(entry.group, entry.pattern, {name: _literal(value) for name, value in entry.variables})
    for name, children in parsed.children.items():
        source.add_children(name, children)
    for name, variables in parsed.group_variables.items():
        source.add_group(name).variables = {key: _literal(value) for key, value in variables.items()}
    return source


def _literal(text: str) -> object:
    """Return an INI value as Ansible reads it: a Python literal if it is one, otherwise text."""
    with warnings.catch_warnings(), suppress(ValueError, SyntaxError, TypeError, RecursionError, MemoryError):
        warnings.simplefilter("ignore")
        return ast.literal_eval(text)
    return text


def _add_yaml_group(source: Source, name: str, content: object, parents: tuple[str, ...]) -> None:
    if name in parents:
        raise InitError(f"{source.path}: the group {name} contains itself.")
    group, parts = source.add_group(name), _mapping(source, content, f"the group {name}")
    for part, value in parts.items():
        if part == "vars":
            group.variables |= _mapping(source, value, f"the vars of {name}")
        elif part == "children":
            for child, below in _mapping(source, value, f"the children of {name}").items():
                group.children[child] = None
                _add_yaml_group(source, child, below, (*parents, name))
        elif part == "hosts":
            for pattern, variables in _mapping(source, value, f"the hosts of {name}").items():
                try:
                    source.add_hosts(name, pattern, _mapping(source, variables or None, f"the host {pattern}"))
                except PatternError as error:
                    raise InitError(f"{source.path}: {error}.") from None


def _mapping(source: Source, value: object, what: str) -> Variables:
    if value is None:
        return {}
    if isinstance(value, str):  # Ansible reads `hosts: name` as one host
        return {value: None}
    if not isinstance(value, dict):
        raise InitError(f"{source.path}: Ansible expects a mapping (`name:` on each line) for {what}.")
    return {str(key): inner for key, inner in value.items()}


def load_source(path: Path) -> Source:
    """Return the inventory as Ansible lists it or, failing that, as Requorum reads it. Raises InitError.

    Requorum reads a plain file first, because Ansible has no size limits.
    """
    try:
        source = read_source(path)
    except NeedsAnsibleError as reason:
        try:
            return replace(_list(path), is_static=False)
        except InitError as error:
            advice = "Give a plain file that lists the etcd hosts. This command exports one, or shows why it cannot:"
            command = sh(t"  ansible-inventory -i {path} --list -y > hosts.yml")
            raise InitError(f"{reason} {error}", advice, command) from None
    if os.path.isfile(path):  # a pipe cannot be read twice
        with suppress(InitError):  # for example, Ansible has no password for an encrypted file of variables
            return _list(path)
    return source


def _list(path: Path) -> Source:
    """Run Ansible, with the working directory as the playbook's. Raises InitError."""
    environment = {name: value for name, value in os.environ.items() if name not in PASSWORD_VARIABLES} | _ENVIRONMENT
    # Without --output, Ansible 2.22 prints $REDACTED$ for each value from an encrypted file, such as the SSH user.
    command = [PROGRAM, "-i", str(path.absolute()), "--playbook-dir=.", "--list", "--output=/dev/stdout"]
    try:
        ended = run_detached(command, SECONDS, environment)
        ended.check_returncode()
        groups = json.loads(ended.stdout, object_hook=_untagged)
    except FileNotFoundError:
        raise InitError(f"Reading it needs {PROGRAM}, which is not installed.") from None
    except subprocess.TimeoutExpired:
        raise InitError(f"{PROGRAM} did not list it within {SECONDS} s.") from None
    except OSError, subprocess.CalledProcessError, ValueError:
        raise InitError(f"{PROGRAM} could not list it.") from None
    source, variables = Source(path, is_resolved=True), groups.pop("_meta", {}).get("hostvars", {})
    for name, content in groups.items():
        group = source.add_group(name)
        group.hosts = dict.fromkeys(content.get("hosts", ()))
        source.hosts |= {host: variables.get(host, {}) for host in group.hosts}
        source.add_children(name, content.get("children", ()))
    if b"Unable to parse" in ended.stderr:
        source.notes.append(f"Ansible could not read every file in {path}. Check that no host is missing.")
    return source


def _untagged(mapping: Variables) -> object:
    """Decode the JSON objects that stand for `!vault` and `!unsafe` values."""
    return Encrypted() if "__ansible_vault" in mapping else mapping.get("__ansible_unsafe", mapping)


class Resolver:
    """Resolves a host's variables with Ansible's precedence.

    From lowest to highest: group variables in the file, group_vars/, host variables in the file, host_vars/. Among groups,
    `all` is lowest, a child overrides its parents, and `ansible_group_priority` and then the name decide a tie. The two
    directories are read next to the file, and then in the working directory, which stands for the playbook's.
    """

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
        for path in (file for file in paths if file not in self._files):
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
