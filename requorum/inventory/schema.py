"""Build an `Inventory` from YAML nodes: the type and default of every field, and the rules between fields."""

from __future__ import annotations

import difflib
import re
from dataclasses import dataclass
from pathlib import Path, PurePosixPath
from typing import get_args

import yaml

from requorum.inventory.address import address_fault, canonical_address, name_fault
from requorum.inventory.login import Login, has_distinct_ports, read_login, read_path
from requorum.inventory.model import (
    Backup,
    CertificatePolicy,
    Etcd,
    EtcdHost,
    Inventory,
    MasterHost,
    Masters,
    NodeHost,
    Nodes,
    Runtime,
    Ssh,
)
from requorum.inventory.problem import Problems, quoted
from requorum.inventory.steps import read_steps
from requorum.inventory.value import Value

_TOP_FIELDS = ("cluster", "ssh", "etcd", "masters", "nodes", "ansible_inventory", "backup", "confirm", "steps")
_RUNTIMES: tuple[Runtime, ...] = get_args(Runtime)
_CERTIFICATE_POLICIES: tuple[CertificatePolicy, ...] = get_args(CertificatePolicy)
_CLUSTER = re.compile(r"[A-Za-z0-9][A-Za-z0-9._-]{0,62}")
_VOLATILE_DIRS = ("/dev", "/proc", "/run", "/sys", "/tmp", "/var/lock", "/var/run")
"""Directories that a reboot empties. /var/lock and /var/run are links into /run."""
_CONFIG_DIR = "/etc/etcd"
"""etcd's configuration and certificates. A backup must not be stored inside what it copies."""
_SYSTEM_DIRS = ("/bin", "/boot", "/etc", "/lib", "/lib32", "/lib64", "/libx32", "/sbin", "/usr", "/var/lib/requorum")
"""Directories whose files other programs read or run (units, static pods), and Requorum's own state."""
_MAX_NAME_BYTES, _MAX_PATH_BYTES = 255, 3072
"""Limits for one path component and for the directory, which leaves room within PATH_MAX for the backup's files."""


@dataclass(frozen=True, slots=True)
class _Declared:
    """A host as declared in `etcd`, `masters` or `nodes`."""

    name: str
    address: str
    lost: bool
    ssh: Ssh
    value: Value
    certificates: CertificatePolicy = "keep"

    @property
    def line(self) -> int:
        return self.value.line


_Known = _Declared | EtcdHost | MasterHost
"""A host that was declared earlier in the file."""


def read_inventory(path: Path, sha256: str, root: yaml.Node) -> Inventory:
    """Return the inventory that the document describes. Raises InventoryError with every problem found."""
    problems = Problems(path)
    top = Value(root, "", root.start_mark.line + 1, problems)
    fields = top.fields(_TOP_FIELDS) or {}
    base_dir = path.absolute().parent
    login = read_login(fields.get("ssh"), base_dir)
    cluster = _cluster(_required(top, fields, "cluster", "name it: `cluster: prod`"))
    etcd = _etcd(_required(top, fields, "etcd", "write `etcd:` with the members' hosts below it"), login, base_dir)
    masters = _masters(fields.get("masters"), etcd, login, base_dir)
    nodes = _nodes(fields.get("nodes"), etcd, masters, login, base_dir)
    ansible = _ansible(fields.get("ansible_inventory"), base_dir)
    backup = _backup(fields.get("backup"))
    confirm = _boolean(fields, "confirm", default=True)
    steps = read_steps(fields.get("steps"), base_dir)
    error = problems.error()
    if error is not None:
        raise error
    if cluster is None or etcd is None:
        raise RuntimeError(f"{path}: a field was dropped without a reported problem; this is a bug in Requorum")
    return Inventory(path, sha256, cluster, etcd, masters, ansible, backup, confirm, nodes, steps)


def _required(parent: Value, fields: dict[str, Value], name: str, fix: str) -> Value | None:
    found = fields.get(name)
    if found is None and isinstance(parent.node, yaml.MappingNode):
        field = f"{parent.field}.{name}" if parent.field else name
        parent.problems.add(parent.line, field, f"the field '{name}'", "no such field", fix)
    return found


def _boolean(fields: dict[str, Value], name: str, *, default: bool) -> bool:
    given = fields[name].boolean() if name in fields else None
    return default if given is None else given


def _cluster(value: Value | None) -> str | None:
    name = value.text("the cluster's name") if value else None
    if value and name is not None and not _CLUSTER.fullmatch(name):
        value.reject(
            "a name of letters, digits, '.', '_' and '-', at most 63 characters long, starting with a letter or a digit",
            "choose a plain name: it is used as a directory name, and you type it to confirm a recovery",
        )
    return name


def _etcd(value: Value | None, login: Login, base_dir: Path) -> Etcd | None:
    fields = value.fields(("hosts", "runtime", "survivor", "accept_loss", "rejoin", "keep_tail")) if value else None
    if value is None or fields is None:
        return None
    runtime = _runtime(fields.get("runtime"))
    declared = _hosts(_required(value, fields, "hosts", _HOSTS_FIX), login, base_dir, is_etcd=True)
    _check_distinct(declared)
    if declared and all(host.lost for host in declared):
        fix = "remove `lost: true` from a host that has data; if none has, restore the cluster from a backup"
        fields["hosts"].reject("a host that is not lost", fix, "only hosts declared lost")
    survivor, rejoin = _survivor(fields.get("survivor"), declared), _rejoin(fields.get("rejoin"), declared)
    if survivor is not None and rejoin is not None and survivor in rejoin:
        fields["rejoin"].reject(
            "hosts other than the survivor",
            f"remove {quoted(survivor)} from the list: the survivor never leaves the cluster",
            f"the survivor {quoted(survivor)}",
        )
    accept_loss = _boolean(fields, "accept_loss", default=False)
    if accept_loss and survivor is None:
        fields["accept_loss"].reject(
            "`accept_loss: true` only together with a named survivor",
            "remove it: with `survivor: auto` the member with the newest data is chosen",
            "no named survivor",
        )
    hosts = tuple(EtcdHost(d.name, d.address, d.lost, d.ssh, d.value.line, d.certificates) for d in declared)
    return Etcd(runtime, hosts, survivor, rejoin, accept_loss, _boolean(fields, "keep_tail", default=True))


_HOSTS_FIX = "write each host as `name: {address: …}` below `hosts:`, indented"


def _hosts(value: Value | None, login: Login, base_dir: Path, *, is_etcd: bool) -> tuple[_Declared, ...]:
    entries = value.entries("a mapping of host names", _HOSTS_FIX, bracketed=True) if value else None
    if value is None or entries is None:
        return ()
    if not entries and not value.node.value:
        value.reject("at least one host", _HOSTS_FIX, "no host")
    return tuple(_host(name, host, login, base_dir, is_etcd) for name, host in entries.items())


def _host(name: str, value: Value, login: Login, base_dir: Path, is_etcd: bool) -> _Declared:
    if (fault := name_fault(name)) is not None:
        value.reject(fault.expected, fault.fix, quoted(name))
    known = ("address", "lost", "certificates", "ssh") if is_etcd else ("address", "ssh")
    if isinstance(value.node, yaml.ScalarNode) and value.node.tag.endswith(":null"):
        value.reject(f"a mapping with {', '.join(known)}", "write {} for a host without settings")
        fields = None
    else:
        fields = value.fields(known)
    fields = fields or {}
    address = fields["address"].text("a host name or an IP address") if "address" in fields else None
    if address is not None and (fault := address_fault(address)) is not None:
        fields["address"].reject(fault.expected, fault.fix)
    elif "address" not in fields and name_fault(name) is None and address_fault(name) is not None:
        value.reject(
            "the field 'address'", "add the address to connect to; this name is not a valid address", "no such field"
        )
    ssh = read_login(fields.get("ssh"), base_dir).with_defaults(login)
    policy = _certificate_policy(fields.get("certificates"))
    return _Declared(name, address or name, _boolean(fields, "lost", default=False), ssh, value, policy)


def _certificate_policy(value: Value | None) -> CertificatePolicy:
    expected = f"one of {', '.join(_CERTIFICATE_POLICIES)}"
    given = value.text(expected) if value else None
    if value is None or given is None:
        return "keep"
    for policy in _CERTIFICATE_POLICIES:
        if policy == given:
            return policy
    value.reject(expected, "write make to replace unusable certificates, or leave the field out")
    return "keep"


def _check_distinct(hosts: tuple[_Declared, ...], known: tuple[_Known, ...] = ()) -> None:
    """Reject duplicate names and addresses. One machine listed twice would be treated as two hosts."""
    for number, host in enumerate(hosts):
        for other in (*known, *hosts[:number]):
            if host.name.lower() == other.name.lower():
                found = f"{quoted(host.name)}, which is {quoted(other.name)} in line {other.line}: names are case-insensitive"
                host.value.reject("a unique name for every host", "give it its own name, or remove it", found)
                break
            is_same = canonical_address(host.address) == canonical_address(other.address)
            if is_same and not has_distinct_ports(host.ssh, other.ssh):
                found = f"{quoted(host.address)}, also used by {quoted(other.name)} in line {other.line}"
                host.value.reject(
                    "a unique address for every host",
                    "correct one of them, or remove the duplicate host",
                    found,
                )
                break


def _runtime(value: Value | None) -> Runtime:
    expected = f"one of {', '.join(_RUNTIMES)}"
    given = value.text(expected) if value else None
    if value is None or given is None:
        return "auto"
    for runtime in _RUNTIMES:
        if runtime == given:
            return runtime
    value.reject(expected, _suggest(given, _RUNTIMES, "write auto to detect how etcd runs"))
    return "auto"


def _survivor(value: Value | None, hosts: tuple[_Declared, ...]) -> str | None:
    name = value.text("auto or a host of this inventory") if value else None
    if value is None or name is None or name == "auto":
        return None
    host = _find_host(value, name, hosts, "auto or a host of this inventory")
    if host is not None and host.lost:
        value.reject(
            "a survivor that is not lost",
            f"choose another host or auto, or remove `lost: true` in line {host.value.line}",
            f"{quoted(name)}, declared lost",
        )
    return name


def _rejoin(value: Value | None, hosts: tuple[_Declared, ...]) -> tuple[str, ...] | None:
    items = value.items("a list of host names", "write `[name, name]`, or [] for none") if value else None
    if items is None:
        return None
    names: list[str] = []
    for item in items:
        name = item.text("a host of this inventory")
        if name is None:
            continue
        if name in names:
            item.reject("each host once", "remove one of them", f"{quoted(name)} a second time")
        else:
            _find_host(item, name, hosts, "a host of this inventory")
            names.append(name)
    return tuple(names)


def _find_host(value: Value, name: str, hosts: tuple[_Declared, ...], expected: str) -> _Declared | None:
    for host in hosts:
        if host.name == name:
            return host
    names = tuple(host.name for host in hosts)
    value.reject(
        expected,
        _suggest(name, names, "write a name exactly as in etcd.hosts"),
        f"{quoted(name)}, which is not in etcd.hosts",
    )
    return None


def _suggest(name: str, known: tuple[str, ...], otherwise: str) -> str:
    near = difflib.get_close_matches(name, known, n=1)
    return f"did you mean {quoted(near[0])}?" if near else otherwise


def _masters(value: Value | None, etcd: Etcd | None, login: Login, base_dir: Path) -> Masters | None:
    """Read `masters:`. A master that is also an etcd host takes its address and SSH settings from `etcd.hosts`."""
    fields = value.fields(("hosts",)) if value else None
    if value is None or fields is None:
        return None
    declared = _hosts(_required(value, fields, "hosts", _HOSTS_FIX), login, base_dir, is_etcd=False)
    if etcd is None:
        return None
    members = {host.name: host for host in etcd.hosts}
    _check_distinct(tuple(host for host in declared if host.name not in members), etcd.hosts)
    found = []
    for host in declared:
        member = members.get(host.name)
        if member is None:
            found.append(MasterHost(host.name, host.address, host.ssh, host.line))
            continue
        given = _given_fields(host)
        if "address" in given and canonical_address(host.address) != canonical_address(member.address):
            fix = "correct one of them, or write {} to use the address in etcd.hosts"
            host.value.reject(f"{quoted(member.address)}, as in line {member.line}", fix, quoted(host.address))
        if "ssh" in given:
            fix = f"move the SSH settings to line {member.line}, and write {{}} here"
            host.value.reject("no field 'ssh' for a host that is in etcd.hosts", fix, "separate SSH settings")
        found.append(MasterHost(host.name, member.address, member.ssh, host.line))
    return Masters(tuple(found))


def _given_fields(host: _Declared) -> set[str]:
    """Return the names of the fields that the file sets for a host."""
    node = host.value.node
    keys = [key for key, _ in node.value] if isinstance(node, yaml.MappingNode) else []
    return {key.value for key in keys if isinstance(key, yaml.ScalarNode)}


def _nodes(
    value: Value | None, etcd: Etcd | None, masters: Masters | None, login: Login, base_dir: Path
) -> Nodes | None:
    """Read `nodes:`, the hosts that run neither etcd nor a master and are inspected only for Flannel."""
    fields = value.fields(("hosts",)) if value else None
    if value is None or fields is None:
        return None
    declared = _hosts(_required(value, fields, "hosts", _HOSTS_FIX), login, base_dir, is_etcd=False)
    members = {host.name: host for host in (etcd.hosts if etcd else ())}
    known: dict[str, EtcdHost | MasterHost] = {h.name: h for h in (masters.hosts if masters else ())} | members
    for host in declared:
        if host.name in known:
            where = "etcd.hosts" if host.name in members else "masters.hosts"
            found = f"{quoted(host.name)}, which is in {where}, line {known[host.name].line}"
            fix = "remove it here: every host in the inventory is checked for Flannel"
            host.value.reject("a host that runs neither etcd nor a master", fix, found)
    _check_distinct(tuple(host for host in declared if host.name not in known), tuple(known.values()))
    return Nodes(tuple(NodeHost(host.name, host.address, host.ssh, host.line) for host in declared))


def _ansible(value: Value | None, base_dir: Path) -> Path | None:
    if value is None:
        return None
    fix = (
        "write the path of the file with the group [etcd]; if it is on another machine, run Requorum there or copy it here; "
        "or remove this field and edit that group manually afterwards"
    )
    return read_path(value, base_dir, "an Ansible inventory file", fix)


def _backup(value: Value | None) -> Backup:
    fields = value.fields(("directory", "fetch")) if value else None
    if fields is None:
        return Backup()
    fetch = _boolean(fields, "fetch", default=Backup().fetch)
    expected = "an absolute path on the hosts"
    text = fields["directory"].text(expected) if "directory" in fields else None
    if text is None:
        return Backup(fetch=fetch)
    directory = PurePosixPath("/" + text.lstrip("/")) if text.startswith("/") else PurePosixPath(text)
    if not directory.is_absolute() or ".." in directory.parts or len(directory.parts) < 2:
        fields["directory"].reject(expected + ", without '..', below /", "write a path such as /backup")
    elif any(map(directory.is_relative_to, _VOLATILE_DIRS)):
        fields["directory"].reject(
            "a directory on persistent storage", "choose a directory that a reboot does not empty"
        )
    elif directory.is_relative_to(_CONFIG_DIR):
        fix = "choose a directory such as /backup: a backup must not be inside the directory that it copies"
        fields["directory"].reject(f"a directory outside of {_CONFIG_DIR}", fix)
    elif within := next(filter(directory.is_relative_to, _SYSTEM_DIRS), ""):
        fix = "choose a directory such as /backup: the system may read, run or remove files in this one"
        fields["directory"].reject(f"a directory outside of {within}", fix)
    elif any(len(name.encode()) > _MAX_NAME_BYTES for name in directory.parts):
        fix = "choose a directory with a shorter name, such as /backup"
        fields["directory"].reject(f"names of at most {_MAX_NAME_BYTES} bytes each", fix)
    elif len(str(directory).encode()) > _MAX_PATH_BYTES:
        fields["directory"].reject(
            f"a path of at most {_MAX_PATH_BYTES} bytes", "choose a shorter path, such as /backup"
        )
    return Backup(directory, fetch)
