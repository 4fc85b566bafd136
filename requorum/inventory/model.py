"""The values of a validated inventory. `requorum.inventory.load` creates them."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, replace
from pathlib import Path, PurePosixPath
from typing import ClassVar, Literal

from requorum.common.consent import Consent
from requorum.common.decisions import UNDECIDED, Decisions
from requorum.common.parsing.location import Location

Runtime = Literal["auto", "service", "container", "compose", "static-pod", "data-only", "k3s", "rke2"]
CertificatePolicy = Literal["keep", "make"]


@dataclass(frozen=True, slots=True)
class Ssh:
    """How to log in to one host. None means ssh_config's value or else SSH's default; the default user is root."""

    user: str | None = None
    port: int | None = None
    identity_file: Path | None = None
    known_hosts: Path | None = None
    sudo: bool = False
    jump_host: str | None = None
    """The route, written as for ssh's ProxyJump. `none` means a direct connection."""


@dataclass(frozen=True, slots=True)
class Launching:
    """What the operator says about how etcd is started. An empty value is discovered."""

    start_command: str = ""
    stop_command: str = ""
    log_file: str = ""
    settings: Mapping[str, str] = field(default_factory=dict, hash=False)
    """The values of etcd's flags, by name without dashes."""
    harmless_scripts: tuple[str, ...] = ()
    """The scripts that remove no data in a recovery, whatever Requorum reads in them."""

    def __or__(self, own: Launching) -> Launching:
        """Return these values, overridden by a host's own."""
        return Launching(
            own.start_command or self.start_command,
            own.stop_command or self.stop_command,
            own.log_file or self.log_file,
            {**self.settings, **own.settings},
            self.harmless_scripts + own.harmless_scripts,
        )


@dataclass(frozen=True, slots=True)
class EtcdHost:
    """A host that runs, or will run, an etcd member."""

    name: str
    address: str
    """The IP address or name to connect to. It defaults to the host's name."""
    lost: bool
    """The operator has declared the member lost. The host may still rejoin as a new member."""
    ssh: Ssh
    line: int = field(default=1, compare=False)
    """The host's line in the inventory file."""
    certificates: CertificatePolicy = "keep"
    """"make" allows unusable certificates to be replaced. Missing ones are issued either way."""
    unit: str = ""
    """The full name of the systemd unit that runs the member; empty to discover it."""
    bin_dir: str = ""
    """The directory of etcdctl and etcdutl; empty to look next to etcd and in PATH."""
    replace: bool = False
    """The operator has asked, with `--replace`, that the member be replaced whatever its state."""
    is_local: bool = field(default=False, kw_only=True)
    """Requorum runs on this host (`connection: local`), so `ssh` does not apply."""
    launching: Launching = field(default_factory=Launching, kw_only=True)


@dataclass(frozen=True, slots=True)
class PlainHost:
    """A master, a node or a host of a group. A master that is also an etcd host has that host's address and SSH settings."""

    name: str
    address: str
    ssh: Ssh
    line: int = field(default=1, compare=False, kw_only=True)
    is_local: bool = field(default=False, kw_only=True)


Host = EtcdHost | PlainHost


@dataclass(frozen=True, slots=True)
class EtcdAuth:
    """The `etcd.auth:` section: where to find a password, a client certificate, or both."""

    user: str = "root"
    """The user that the password belongs to."""
    password_env: str = ""
    """The environment variable of the control node that contains the password."""
    password_file: Path | None = None
    """The file on the control node that contains the password."""
    cert: str = ""
    """The client certificate on every etcd host. Empty means the member's own."""
    key: str = ""

    @property
    def password_source(self) -> str:
        """Where the password is, for messages; empty if there is none."""
        if self.password_file is not None:
            return f"the file {self.password_file}"
        return f"the environment variable {self.password_env}" if self.password_env else ""


@dataclass(frozen=True, slots=True)
class Etcd:
    """The `etcd:` section."""

    runtime: Runtime
    hosts: tuple[EtcdHost, ...]
    """The hosts in file order."""
    survivor: str | None = None
    """The host whose data is kept. None lets the diagnosis choose."""
    rejoin: tuple[str, ...] | None = None
    """The hosts to add back. None means every other host."""
    accept_loss: bool = False
    """Use the named survivor even if another member has newer data, or restore a snapshot over newer data."""
    keep_tail: bool = True
    """Keep the survivor's WAL entries above its recorded commit index instead of discarding them."""
    auth: EtcdAuth | None = None
    """How to log in if etcd has authentication enabled."""
    bump_revision: bool | None = None
    """Raise the revision after a restore or a forced start. None stands for `auto`."""

    @property
    def decisions(self) -> Decisions:
        """The keys for which there are flags."""
        return Decisions(tuple(host.name for host in self.hosts if host.lost), self.survivor or "", self.accept_loss)


@dataclass(frozen=True, slots=True)
class Backup:
    directory: PurePosixPath = field(default_factory=lambda: PurePosixPath("/backup"))
    """A directory on every etcd host."""
    fetch: bool | Literal["all", "before"] = True
    """Also copy one backup of each history to the control node, or `all` of them, or all `before` the recovery goes on."""
    to: Location | None = None
    """The directory on the control node, or the S3 prefix, in which `requorum backup` stores its backups."""
    max_age: int | None = None
    """The age in seconds above which the newest of those backups fails the check."""
    identities: tuple[Path, ...] = ()
    """The files with the private keys that decrypt backups. They come from `--identity`, never from the inventory."""
    encrypt_to: tuple[str, ...] = ()
    """The public keys to which backups, and the copies that a recovery fetches, are encrypted."""
    allows_plain_upload: bool = False
    """The inventory says `encrypt_to: none`, so a backup may go to S3 unencrypted."""
    to_fault: str = ""
    """Why no new backup may be stored at `to`; empty if one may. Earlier backups are still looked for there."""


@dataclass(frozen=True, slots=True)
class Inventory:
    kind: ClassVar[str] = "hosts"
    """How etcd is deployed."""
    path: Path
    """The file's path as the operator gave it."""
    sha256: str
    """The SHA-256 of the file's bytes."""
    cluster: str
    etcd: Etcd
    masters: tuple[PlainHost, ...] = ()
    ansible_inventory: Path | None = None
    backup: Backup = field(default_factory=Backup)
    confirm: bool = True
    nodes: tuple[PlainHost, ...] = ()
    """The hosts that are inspected only for Flannel."""
    steps: tuple[Path, ...] = ()
    """The absolute directories with the site's own `runbook/` and `checks/`, in file order."""
    groups: Mapping[str, tuple[str, ...]] = field(default_factory=dict, hash=False, kw_only=True)
    """The names of each group's hosts, which may also be etcd hosts or client-only hosts."""
    group_hosts: tuple[PlainHost, ...] = field(default=(), kw_only=True)
    """The hosts that are only in groups. They are never surveyed, locked or marked."""
    drills: bool = field(default=False, kw_only=True)
    """A drill may stop this cluster."""
    source: bytes = field(default=b"", repr=False, compare=False)
    """The file's bytes as they were loaded."""
    warnings: tuple[str, ...] = field(default=(), compare=False)
    """The mistakes that do not keep it from being used, each with its line. Every command shows them."""
    decisions: Decisions = UNDECIDED
    """The flags that are merged into `etcd`."""
    before_decisions: Etcd | None = field(default=None, repr=False, compare=False)
    consent: Consent = field(init=False, repr=False, compare=False)
    """Which losses the flags and the keys allow."""

    def __post_init__(self) -> None:
        object.__setattr__(self, "consent", Consent(self.decisions, self.etcd.decisions))

    @property
    def written(self) -> Etcd:
        """The `etcd:` section as the file has it, without the flags."""
        return self.before_decisions or self.etcd

    def with_identities(self, paths: tuple[Path, ...]) -> Inventory:
        return replace(self, backup=replace(self.backup, identities=paths))

    @property
    def client_hosts(self) -> tuple[Host, ...]:
        """The client-only hosts, which run no etcd: masters first, then nodes."""
        members = set(self.host_names)
        return tuple(host for host in self.masters if host.name not in members) + self.nodes

    @property
    def client_host_names(self) -> tuple[str, ...]:
        return tuple(host.name for host in self.client_hosts)

    @property
    def all_names(self) -> tuple[str, ...]:
        """The names of all surveyed hosts: the etcd hosts, then the client-only hosts."""
        return (*self.host_names, *self.client_host_names)

    @property
    def group_host_names(self) -> tuple[str, ...]:
        return tuple(host.name for host in self.group_hosts)

    @property
    def step_host_names(self) -> tuple[str, ...]:
        """The names of all hosts on which a step can run, in the order in which it does."""
        return (*self.all_names, *self.group_host_names)

    @property
    def host_names(self) -> tuple[str, ...]:
        """The names of the etcd hosts, in file order."""
        return tuple(host.name for host in self.etcd.hosts)

    @property
    def master_names(self) -> tuple[str, ...]:
        return tuple(host.name for host in self.masters)

    def field_of(self, host: Host) -> str:
        """Return where a host is declared, such as `etcd.hosts[etcd-0]`."""
        if host in self.group_hosts:
            group = next(group for group, names in self.groups.items() if host.name in names)
            return f"groups.{group}[{host.name}]"
        section = "masters" if host.name in self.master_names else "nodes"
        return f"{'etcd' if isinstance(host, EtcdHost) else section}.hosts[{host.name}]"

    def host(self, name: str) -> EtcdHost:
        """Return the etcd host with this name. Raises KeyError if there is none."""
        for host in self.etcd.hosts:
            if host.name == name:
                return host
        raise KeyError(f"no etcd host {name!r} in {self.path}; the etcd hosts are {', '.join(self.host_names)}")


@dataclass(frozen=True, slots=True)
class K3sInventory(Inventory):
    """An inventory whose `etcd.runtime` is `k3s` or `rke2`."""

    kind: ClassVar[str] = "k3s"


def match_host_name(host_name: str, names: Sequence[str]) -> str:
    """Return the one entry of `names` that matches `host_name`, with or without its domain, or "" if there is none."""
    if host_name in names:
        return host_name
    short = [name for name in names if name.partition(".")[0] == host_name.partition(".")[0]]
    return short[0] if len(short) == 1 and ("." not in host_name or "." not in short[0]) else ""
