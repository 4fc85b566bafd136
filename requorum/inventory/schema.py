"""Build an `Inventory` from YAML nodes: the type and default of every field, and the rules between fields."""

import os
import posixpath
import re
from dataclasses import dataclass, replace
from pathlib import Path, PurePosixPath
from typing import Literal, NamedTuple, TypeVar, get_args

import yaml

from requorum.common.parsing.location import Location, describe_mistaken_remote, is_url, parse_location
from requorum.common.text import name_some
from requorum.inventory.address import address_fault, canonical_address, name_fault
from requorum.inventory.hints import BACKUP_FIELDS, CLIENT_FIELDS, ETCD_FIELDS, HOST_FIELDS, TOP_FIELDS
from requorum.inventory.host_list import (
    HOSTS_FIX,
    HostEntry,
    expand_names,
    read_hosts,
    require_within_limit,
    split_names,
)
from requorum.inventory.launching import check_commands_paired, read_launching
from requorum.inventory.login import has_distinct_ports, read_auth, read_login
from requorum.inventory.model import (
    Backup,
    CertificatePolicy,
    Etcd,
    EtcdHost,
    Host,
    Inventory,
    K3sInventory,
    PlainHost,
    Runtime,
    Ssh,
)
from requorum.inventory.paths import read_file_path, read_path, read_steps
from requorum.inventory.problem import Problems, quoted
from requorum.inventory.value import Value

_RUNTIMES: tuple[Runtime, ...] = get_args(Runtime)
_CERTIFICATE_POLICIES: tuple[CertificatePolicy, ...] = get_args(CertificatePolicy)
_CLUSTER = re.compile(r"[A-Za-z0-9][A-Za-z0-9._-]{0,62}")
_GROUP = re.compile(r"[A-Za-z0-9_-]{1,63}")
_GROUPS_FIX = "write each group as `app: [app-1.example.com, app-2.example.com]` below `groups:`, indented"
_VOLATILE_DIRS = ("/dev", "/proc", "/run", "/sys", "/tmp", "/var/lock", "/var/run")
"""Directories that a reboot empties. /var/lock and /var/run are links into /run."""
_CONFIG_DIR = "/etc/etcd"
"""etcd's configuration and certificates. A backup must not be stored inside what it copies."""
_SYSTEM_DIRS = ("/bin", "/boot", "/etc", "/lib", "/lib32", "/lib64", "/libx32", "/sbin", "/usr", "/var/lib/requorum")
"""Directories whose files other programs read or run (units, static pods), and Requorum's own state."""
_MAX_LISTED = 7
_MAX_NAME_BYTES, _MAX_PATH_BYTES = 255, 3072
"""Limits for one path component and for the directory, which leaves room within PATH_MAX for the backup's files."""

_Keyword = TypeVar("_Keyword", bound=str)

_UNIT = re.compile(r"\w[\w:.-]{0,120}(@[\w:.-]{1,120})?", re.ASCII)
_OTHER_TYPES = (".socket", ".timer", ".target", ".scope", ".slice", ".mount", ".path")


@dataclass(frozen=True, slots=True, kw_only=True)
class _Declared(EtcdHost):
    """A host as declared in `etcd`, `masters`, `nodes` or `groups`."""

    value: Value
    given: frozenset[str]
    """The fields that are written at the host itself, without those merged from shared defaults."""

    def as_plain(self) -> PlainHost:
        return PlainHost(self.name, self.address, self.ssh, line=self.line, is_local=self.is_local)


class _Groups(NamedTuple):
    names: dict[str, tuple[str, ...]]
    hosts: tuple[PlainHost, ...]


def read_inventory(path: Path, sha256: str, root: yaml.Node) -> Inventory:
    """Return the inventory that the document describes. Raises InventoryError with every problem found."""
    problems = Problems(path)
    top = Value(root, "", root.start_mark.line + 1, problems)
    fields = top.fields(TOP_FIELDS) or {}
    base_dir = path.absolute().parent
    login = read_login(fields.get("ssh"), base_dir, Ssh())
    cluster = read_cluster_name(required_field(top, fields, "cluster", "name it: `cluster: prod`"))
    etcd = _etcd(required_field(top, fields, "etcd", "write `etcd:` with the members' hosts below it"), login, base_dir)
    masters = _masters(fields.get("masters"), etcd, login, base_dir)
    nodes = _nodes(fields.get("nodes"), etcd, masters, login, base_dir)
    ansible = _ansible(fields.get("ansible_inventory"), base_dir)
    backup = read_backup_section(fields.get("backup"), base_dir)
    confirm = boolean_field(fields, "confirm", default=True)
    drills = boolean_field(fields, "drills", default=False)
    steps = read_steps(fields.get("steps"), base_dir)
    groups = _groups(fields.get("groups"), (*(etcd.hosts if etcd else ()), *masters, *nodes), login, base_dir)
    error = problems.error()
    if error is not None:
        raise error
    if cluster is None or etcd is None:
        raise RuntimeError(f"{path}: a field was dropped without a reported problem; this is a bug in Requorum")
    warnings = tuple(problems.warnings)
    kind = K3sInventory if etcd.runtime in ("k3s", "rke2") else Inventory
    inventory = kind(path, sha256, cluster, etcd, masters, ansible, backup, confirm, nodes, steps, warnings=warnings)
    return replace(inventory, groups=groups.names, group_hosts=groups.hosts, drills=drills)


def required_field(parent: Value, fields: dict[str, Value], name: str, fix: str) -> Value | None:
    """Return a field that must be given, and mark it so in `fields`. `fix` is the advice if it is missing or empty."""
    if name in fields:
        fields[name] = replace(fields[name], fix_if_empty=fix)
    elif parent.is_mapping or parent.is_empty:
        field = f"{parent.field}.{name}" if parent.field else name
        parent.problems.add(parent.line, field, f"the field '{name}'", "no such field", fix)
    return fields.get(name)


def boolean_field(fields: dict[str, Value], name: str, *, default: bool) -> bool:
    given = fields[name].boolean() if name in fields else None
    return default if given is None else given


def read_cluster_name(value: Value | None) -> str | None:
    if value and (value.is_null or (value.is_scalar and not value.word)):
        value.reject("the cluster's name", "name it: `cluster: prod`")
        return None
    name = value.text("the cluster's name") if value else None
    if value and name is not None and not _CLUSTER.fullmatch(name):
        value.reject(
            "a name of ASCII letters, digits, '.', '_' and '-', at most 63 characters long, starting with a letter or a digit",
            "choose a plain name: it is used as a directory name, and you type it to confirm a recovery",
        )
    return name


def _etcd(value: Value | None, login: Ssh, base_dir: Path) -> Etcd | None:
    fields = _section(value, ETCD_FIELDS) if value else None
    if value is None or fields is None:
        return None
    runtime = _keyword(fields, "runtime", _RUNTIMES, "write auto to detect how etcd runs")
    listed = required_field(value, fields, "hosts", HOSTS_FIX)
    if listed is not None and listed.is_empty:
        listed.reject("at least one host", HOSTS_FIX, "no host")
    declared = _hosts(listed, HOST_FIELDS, login, base_dir)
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
    accept_loss = boolean_field(fields, "accept_loss", default=False)
    unit, bin_dir = _read_unit(fields.get("unit")), _read_bin_dir(fields.get("bin_dir"))
    launching = read_launching(fields)
    for host in declared:
        check_commands_paired(host.value, launching | host.launching)
    hosts = tuple(
        EtcdHost(
            d.name,
            d.address,
            d.lost,
            d.ssh,
            d.value.line,
            d.certificates,
            d.unit or unit,
            d.bin_dir or bin_dir,
            is_local=d.is_local,
            launching=launching | d.launching,
        )
        for d in declared
    )
    auth = read_auth(fields.get("auth"), base_dir)
    keep_tail, bump = boolean_field(fields, "keep_tail", default=True), read_bump_revision(fields.get("bump_revision"))
    return Etcd(runtime, hosts, survivor, rejoin, accept_loss, keep_tail, auth=auth, bump_revision=bump)


def read_bump_revision(value: Value | None) -> bool | None:
    if value is None or value.word == "auto":
        return None
    if value.is_boolean:
        return value.boolean()
    value.reject("auto, true or false", "write auto to bump the revision whenever writes may be lost")
    return None


def _section(value: Value, known: tuple[str, ...]) -> dict[str, Value] | None:
    """Return the fields of `etcd:`, `masters:` or `nodes:`. A list in their place is the list of hosts."""
    return {"hosts": value} if value.is_list else value.fields(known)


def _keyword(fields: dict[str, Value], name: str, known: tuple[_Keyword, ...], fix: str) -> _Keyword:
    """Return a field that is one of `known`. The first is the default."""
    return (fields[name].keyword(known, fix) if name in fields else None) or known[0]


def _hosts(value: Value | None, known: tuple[str, ...], login: Ssh, base_dir: Path) -> tuple[_Declared, ...]:
    return tuple(_host(entry, login, base_dir) for entry in (read_hosts(value, known) if value else ()))


def _host(entry: HostEntry, login: Ssh, base_dir: Path) -> _Declared:
    name, fields, expected = entry.name, entry.fields, "a host name or an IP address"
    address = fields["address"].text(expected) if "address" in fields else None
    if address is not None and fields["address"].is_boolean:
        fields["address"].reject(expected, "write the address, or leave the field out to use the host's name")
    elif address is not None and (fault := address_fault(address)) is not None:
        fields["address"].reject(fault.expected, fault.fix)
    elif "address" not in fields and name_fault(name) is None and address_fault(name) is not None:
        entry.value.reject(
            "the field 'address'", "add the address to connect to; this name is not a valid address", "no such field"
        )
    ssh = read_login(fields.get("ssh"), base_dir, login)
    fix = "write make to replace unusable certificates, or leave the field out"
    policy = _keyword(fields, "certificates", _CERTIFICATE_POLICIES, fix)
    given = frozenset(key for key, value in fields.items() if not value.is_empty and not value.is_merged)
    lost, value = boolean_field(fields, "lost", default=False), entry.value
    unit, bin_dir = _read_unit(fields.get("unit")), _read_bin_dir(fields.get("bin_dir"))
    fix = "write local for the host that Requorum runs on, or leave the field out"
    is_local = _keyword(fields, "connection", ("ssh", "local"), fix) == "local"
    return _Declared(
        name,
        address or name,
        lost,
        ssh,
        value.line,
        policy,
        unit,
        bin_dir,
        value=value,
        given=given,
        is_local=is_local,
        launching=read_launching(fields),
    )


def _check_distinct(hosts: tuple[_Declared, ...], known: tuple[Host, ...] = ()) -> None:
    """Reject duplicate names and addresses. One machine listed twice would be treated as two hosts."""
    names: dict[str, Host] = {}
    addresses: dict[str, list[Host]] = {}
    for number, host in enumerate((*known, *hosts), start=1):
        sharing = addresses.setdefault(canonical_address(host.address), [])
        if number > len(known):
            value = hosts[number - len(known) - 1].value
            require_within_limit(value, number)
            if other := names.get(host.name.lower()):
                clash = f"{quoted(host.name)} a second time; the first is in line {other.line}"
                if host.name != other.name:
                    clash = f"{quoted(host.name)}, which is {quoted(other.name)} in line {other.line}: names are case-insensitive"
                value.reject("a unique name for every host", "give it its own name, or remove it", clash)
            elif other := next((earlier for earlier in sharing if not has_distinct_ports(host.ssh, earlier.ssh)), None):
                clash = f"{quoted(host.address)}, also used by {quoted(other.name)} in line {other.line}"
                fix = "correct one of them, or remove the duplicate host"
                value.reject("a unique address for every host", fix, clash)
            elif host.is_local and (other := next((earlier for earlier in names.values() if earlier.is_local), None)):
                clash = f"a second one; the first is {quoted(other.name)} in line {other.line}"
                fix = "keep it only for the host that Requorum runs on"
                value.reject("at most one host with `connection: local`", fix, clash)
        names.setdefault(host.name.lower(), host)
        sharing.append(host)


def _survivor(value: Value | None, hosts: tuple[_Declared, ...]) -> str | None:
    expected = "auto or a host of this inventory"
    name = value.text(expected) if value else None
    if value is None or name is None:
        return None
    if name == "auto" or (value.word == "auto" and all(host.name != name for host in hosts)):
        return None
    host = _find_host(value, name, hosts, expected)
    if host is not None and host.lost:
        value.reject(
            "a survivor that is not lost",
            f"choose another host or auto, or remove `lost: true` in line {host.value.line}",
            f"{quoted(name)}, declared lost",
        )
    return host.name if host else name


def _rejoin(value: Value | None, hosts: tuple[_Declared, ...]) -> tuple[str, ...] | None:
    if value is None:
        return None
    is_host = any(host.name.lower() == value.word for host in hosts)
    is_keyword = value.is_boolean or value.word in ("all", "none", "auto")
    if value.is_null or (is_keyword and not is_host):
        value.reject("a list of host names", "write [] to add no host, or leave the field out to add all")
        return None
    expected, names = "a host of this inventory", list[str]()
    patterns = [(item, written) for item in value.items() for written in split_names(item, expected)]
    for item, written in patterns:
        for name in expand_names(item, written):
            host = _find_host(item, name, hosts, expected)
            if host is None:
                break
            if host.name in names:
                item.reject("each host once", "remove one of them", f"{quoted(name)} a second time")
                return tuple(names)
            names.append(host.name)
    return tuple(names)


def _find_host(value: Value, name: str, hosts: tuple[_Declared, ...], expected: str) -> _Declared | None:
    """Return the host of this name. A similar name is never suggested, because etcd-1 is no misspelling of etcd-7."""
    if named_host := next((host for host in hosts if host.name.lower() == name.lower()), None):
        return named_host
    if not hosts:
        return None  # already reported
    label = name.lower().partition(".")[0]
    same = [host.name for host in hosts if host.address.lower() == name.lower()] or [
        host.name for host in hosts if host.name.lower().partition(".")[0] == label and not label.isdigit()
    ]
    listed = name_some([quoted(host.name) for host in hosts[:_MAX_LISTED]], total=len(hosts))
    fix = f"did you mean {quoted(same[0])}?" if len(same) == 1 else f"write a name from etcd.hosts: {listed}"
    value.reject(expected, fix, f"{quoted(name)}, which is not in etcd.hosts")
    return None


def _client_hosts(value: Value | None, login: Ssh, base_dir: Path) -> tuple[_Declared, ...]:
    """Return the hosts of `masters:` or `nodes:`. An empty section has none."""
    fields = _section(value, ("hosts",)) if value else None
    return _hosts((fields or {}).get("hosts"), CLIENT_FIELDS, login, base_dir)


def _masters(value: Value | None, etcd: Etcd | None, login: Ssh, base_dir: Path) -> tuple[PlainHost, ...]:
    """Read `masters:`. A master that is also an etcd host takes its address and SSH settings from `etcd.hosts`."""
    declared = _client_hosts(value, login, base_dir)
    if etcd is None:
        return ()
    members = {host.name.lower(): host for host in etcd.hosts}
    _check_distinct(tuple(host for host in declared if host.name.lower() not in members), etcd.hosts)
    masters: dict[str, PlainHost] = {}
    for host in declared:
        member = members.get(host.name.lower())
        if member is None:
            masters[host.name] = host.as_plain()
            continue
        if member.name in masters:
            twice = f"{quoted(host.name)} a second time; the first is in line {masters[member.name].line}"
            host.value.reject("each master once", "keep one of them", twice)
        _check_same_host(host, member, "etcd.hosts")
        masters[member.name] = PlainHost(
            member.name, member.address, member.ssh, line=host.line, is_local=member.is_local
        )
    return tuple(masters.values())


def _check_same_host(host: _Declared, first: Host, where: str) -> None:
    """Reject a further entry of a host that contradicts the first one, which is in the section `where`."""
    if "address" in host.given and canonical_address(host.address) != canonical_address(first.address):
        fix = f"correct one of them, or write {{}} to use the address in {where}"
        host.value.reject(f"{quoted(first.address)}, as in line {first.line}", fix, quoted(host.address))
    if "connection" in host.given and host.is_local != first.is_local:
        fix = f"move `connection` to line {first.line}, and write {{}} here"
        host.value.reject(f"the connection that this host has in {where}", fix, "another one")
    if "ssh" in host.given and host.ssh != first.ssh:
        fix = f"move the SSH settings to line {first.line}, and write {{}} here"
        host.value.reject(f"the SSH settings that this host has in {where}", fix, "separate SSH settings")


def _groups(value: Value | None, earlier: tuple[Host, ...], login: Ssh, base_dir: Path) -> _Groups:
    """Read `groups:`. A host that is listed earlier keeps its address and SSH settings."""
    if value is None or value.is_empty:
        return _Groups({}, ())
    if not value.is_mapping:
        value.reject("a mapping from names to lists of hosts", _GROUPS_FIX)
        return _Groups({}, ())
    known = {host.name.lower(): host for host in earlier}
    added: list[_Declared] = []
    groups = {}
    for group, listed in value.entries().items():
        if not _GROUP.fullmatch(group):
            listed.reject_key(group, "a name of ASCII letters, digits, '_' and '-'", _GROUPS_FIX, quoted(group))
        if listed.is_mapping and list(listed.entries()) == ["hosts"]:  # as in the other sections, and in Ansible
            listed = listed.entries()["hosts"]
        names = []
        for host in _hosts(listed, CLIENT_FIELDS, login, base_dir):
            first = known.setdefault(host.name.lower(), host)
            if first is host:
                added.append(host)
            else:
                _check_same_host(host, first, "its first entry")
            names.append(first.name)
        groups[group] = tuple(dict.fromkeys(names))
        require_within_limit(listed, len(known))
    _check_distinct(tuple(added), earlier)
    return _Groups(groups, tuple(host.as_plain() for host in added))


def _nodes(
    value: Value | None, etcd: Etcd | None, masters: tuple[PlainHost, ...], login: Ssh, base_dir: Path
) -> tuple[PlainHost, ...]:
    """Read `nodes:`, the hosts that run neither etcd nor a master and are inspected only for Flannel."""
    declared = _client_hosts(value, login, base_dir)
    members = {host.name: host for host in (etcd.hosts if etcd else ())}
    known: dict[str, Host] = {h.name: h for h in masters} | members
    for host in declared:
        if host.name in known:
            where = "etcd.hosts" if host.name in members else "masters.hosts"
            clash = f"{quoted(host.name)}, which is in {where}, line {known[host.name].line}"
            fix = "remove it here: every host in the inventory is checked for Flannel"
            host.value.reject("a host that runs neither etcd nor a master", fix, clash)
    _check_distinct(tuple(host for host in declared if host.name not in known), tuple(known.values()))
    return tuple(host.as_plain() for host in declared)


def _ansible(value: Value | None, base_dir: Path) -> Path | None:
    if value is None:
        return None
    fix = (
        "write the path of the file with the group [etcd]; if it is on another machine, run Requorum there or copy it here; "
        "or remove this field and edit that group manually afterwards"
    )
    return read_file_path(value, base_dir, "an Ansible inventory file", fix)


def _max_age(value: Value) -> int | None:
    if match := re.fullmatch(r"([1-9][0-9]{0,5}) ?([mhd])", value.word):
        return int(match[1]) * {"m": 60, "h": 3600, "d": 86400}[match[2]]
    value.reject("a number of minutes, hours or days", "write an age such as 90m, 26h or 7d")
    return None


def _fetch(value: Value) -> bool | Literal["all", "before"]:
    if value.word == "all":
        return "all"
    if value.word == "before":
        return "before"
    return value.boolean("write true, false, all or before") is not False


def _destination(value: Value, base_dir: Path) -> Location | None:
    expected = "a directory on the control node, or s3://BUCKET/PREFIX"
    text = value.text(expected)
    if text is None:
        return None
    if not is_url(text):
        return read_path(value, base_dir, expected)
    if "$" in text:
        value.reject(expected, "write the URL without variables", "a URL with `$`")
        return None
    try:
        return parse_location(text)
    except ValueError as error:
        value.reject(expected, str(error), "another URL")
        return None


def _check_destination(value: Value) -> str:
    """Return why `backup.to` cannot take a backup, and warn of it. That must not prevent a recovery."""
    fault = describe_mistaken_remote(os.path.expandvars(value.text() or ""))
    if fault:
        value.warn(f"No backup can be stored there. {fault}")
    return fault


def _recipients(value: Value) -> tuple[str, ...]:
    """Check only the form of the keys, so that a recovery needs no library for them. A wrong one may be a secret."""
    expected, fix = "a public key that begins with age1 or ssh-", "write what `age-keygen -y KEY_FILE` prints, or none"
    if value.is_null:  # An empty template variable must not turn the encryption off.
        value.reject(expected, fix)
    keys = []
    for item in value.items():
        if not item.word.startswith(("age1", "ssh-")) or "age-secret-key-" in item.word:
            item.reject(expected, fix, "another value")
        elif key := item.text(expected):
            keys.append(key)
    return tuple(keys)


def read_backup_section(value: Value | None, base_dir: Path, known: tuple[str, ...] = BACKUP_FIELDS) -> Backup:
    fields = value.fields(known) if value else None
    if fields is None:
        return Backup()
    fetch = _fetch(fields["fetch"]) if "fetch" in fields else Backup().fetch
    to = _destination(fields["to"], base_dir) if "to" in fields else None
    to_fault = _check_destination(fields["to"]) if to else ""
    max_age = _max_age(fields["max_age"]) if "max_age" in fields else None
    allows_plain_upload = "encrypt_to" in fields and fields["encrypt_to"].word == "none"
    encrypt_to = _recipients(fields["encrypt_to"]) if "encrypt_to" in fields and not allows_plain_upload else ()
    backup = Backup(
        fetch=fetch,
        to=to,
        max_age=max_age,
        encrypt_to=encrypt_to,
        allows_plain_upload=allows_plain_upload,
        to_fault=to_fault,
    )
    expected = "an absolute path on the hosts"
    text = fields["directory"].text(expected) if "directory" in fields else None
    if text is None:
        return backup
    directory = PurePosixPath("/" + text.lstrip("/")) if text.startswith("/") else PurePosixPath(text)
    if not directory.is_absolute() or ".." in directory.parts or len(directory.parts) < 2:
        fix = "write a path such as /backup" + "; `~` and variables are not expanded on the hosts" * (text[0] in "~$")
        fields["directory"].reject(expected + ", without '..', below /", fix)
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
    return replace(backup, directory=directory)


def service_name(name: str) -> str:
    """Return a service's full name, given with or without `.service`; empty if it is not the name of a service."""
    short = name.removesuffix(".service")
    return f"{short}.service" if _UNIT.fullmatch(short) and not short.endswith(_OTHER_TYPES) else ""


def _read_unit(value: Value | None) -> str:
    """Return the full name of the unit; empty if none is given."""
    expected = "the name of a systemd service"
    name = value.text(expected) if value else None
    if value is None or name is None or name == "auto":
        return ""
    if value.is_boolean or not service_name(name):
        value.reject(expected, "write the name as `systemctl status` takes it, such as etcd or etcd@main.service")
    return service_name(name)


def _read_bin_dir(value: Value | None) -> str:
    """Return the directory without a trailing slash; empty if none is given."""
    expected = "the absolute path of a directory on the hosts"
    path = value.text(expected) if value else None
    if value is None or path is None:
        return ""
    if not path.startswith("/") or posixpath.basename(path) in ("etcdctl", "etcdutl"):
        value.reject(expected, "write the directory that contains etcdctl, such as /opt/etcd/bin")
    return posixpath.normpath(path)
