"""The facts of Flannel on a host: its configuration, its daemon, its leases in etcd, and a recovery's files.

A host without /etc/sysconfig/flanneld has no Flannel. Flannel keeps its data in etcd's v2 store, which snapshots omit.
"""

import json
from collections.abc import Iterable, Mapping
from dataclasses import asdict, dataclass, replace
from typing import ClassVar

from requorum.common.parsing import utf8
from requorum.common.parsing.file_secrets import redact_env_file
from requorum.common.parsing.unit_file import read_file_state
from requorum.common.shell import assign, call, shell_script
from requorum.hosts.clients.flannel import config as flanneld_conf
from requorum.hosts.clients.flannel.config import DEFAULT_PREFIX, PATH, FlanneldConf
from requorum.hosts.facts.client_host import AnyFacts
from requorum.hosts.facts.clients import ClientState
from requorum.hosts.facts.shell import is_begun
from requorum.remote.recording import filtered, omitted
from requorum.run.unknown import MissingFactError

PROCESS = "flanneld"
UNIT = "flanneld.service"
RESTART = f"systemctl restart {UNIT} --job-mode=ignore-requirements"
"""Restarts only flanneld. In RHEL's package Docker requires it, so a plain restart would also stop etcd's container."""
SUBNET = "/run/flannel/subnet.env"
"""The file that flanneld writes once it has a lease."""
DOCKER_UNIT = "docker.service"
DOCKER_OPTIONS = "/run/flannel/docker"
"""Docker's options, including its subnet. The file is written whenever flanneld starts."""
BY_HAND = f"Restart flanneld:\n  {RESTART}\nIf that changes {DOCKER_OPTIONS}, restart Docker too."
"""How to restart flanneld by hand. If it gets a new subnet, Docker needs that too."""

ORIGINAL = "/var/lib/requorum/flanneld"
"""The original configuration, saved until every member is listed again."""
RESTART_PENDING = "/var/lib/requorum/restart-flanneld"
"""The file that records a pending restart of flanneld. It is executable once the restart has begun."""
LEASES = "/var/lib/requorum/flannel-leases.json"
"""The leases that were in etcd before the recovery, saved until they are verified after flanneld's restart."""

_NOT_ENABLED = ("disabled", "masked", "masked-runtime", "")
"""The values of systemd's `UnitFileState` for a unit that is missing or does not start at boot."""

NO_API, NO_NETWORK, SERVED, UNKNOWN = "no v2 API", "no network", "served", "no response"
"""The outcomes of querying etcd's v2 API for Flannel's keys."""


def _part(name: str) -> str:
    return f"--- requorum: {name} ---"


_NOTES, _CONF, _ORIGINAL, _LEASES, _KEYS = map(_part, ("notes", "configuration", "found", "leases", "keys"))

_PRINT_KEYS = shell_script("hosts/clients/flannel/keys.sh")
_FUNCTIONS = (
    _PRINT_KEYS
    + shell_script("hosts/clients/flannel/facts.sh")
    + f"has_flannel_restart_begun() {{ {is_begun(RESTART_PENDING)}; }}\n"
    + assign(flannel_config=PATH, flannel_unit=UNIT, flannel_docker_unit=DOCKER_UNIT, flannel_note=RESTART_PENDING)
)
_READ = "\n".join(
    [
        "#: read Flannel",
        f"[ -e {PATH} ] || exit 0",
        _FUNCTIONS,
        call("print_flannel_notes", _NOTES),
        call("print_flannel_config", _CONF),
        call("print_saved_flannel_file", _ORIGINAL, ORIGINAL),
        call("print_saved_flannel_file", _LEASES, LEASES),
        call("print_keys_of_likely_prefixes", _KEYS, _part("%s"), DEFAULT_PREFIX),
    ]
)


def _recorded(output: str) -> str:
    """Return the state of flanneld and its redacted configuration. The keys that follow are left out."""
    notes, has_conf, rest = output.partition(f"{_CONF}\n")
    conf, _, rest = rest.partition(f"\n{_ORIGINAL}\n")
    return f"{notes}{has_conf}{redact_env_file(conf)}{omitted(rest)}"


COMMAND = filtered(_READ, _recorded)


@dataclass(frozen=True, slots=True)
class Lease:
    """A subnet that a host has leased. The field names are the format of the LEASES file."""

    subnet: str
    """The last part of the lease's key."""
    address: str
    """The address of the host."""
    ends: str
    """The expiry time in UTC, as etcd reports it; empty if the lease does not expire."""


@dataclass(frozen=True)
class Flannel(ClientState):
    name: ClassVar[str] = "flannel"
    role: ClassVar[str] = "flannel"
    path: ClassVar[str] = PATH
    original_path: ClassVar[str] = ORIGINAL
    restart_files: ClassVar[Mapping[str, str]] = {PROCESS: RESTART_PENDING}
    parse_config = staticmethod(flanneld_conf.parse)

    config: FlanneldConf
    original: FlanneldConf | None = None
    saved_leases: tuple[Lease, ...] | None = None
    """The leases that a recovery has saved on this host; None if it has not."""
    active: str = "active"
    """systemd's `ActiveState` of flanneld."""
    enabled: str = "enabled"
    """systemd's `UnitFileState` of flanneld."""
    queued: bool = False
    """systemd will start flanneld as soon as etcd on this host has started."""
    missing: tuple[str, ...] = ()
    """The tools that the steps need and the host lacks."""
    keys: str = UNKNOWN
    """The outcome of querying this host's member for Flannel's keys."""
    leases: tuple[Lease, ...] = ()
    """The leases that this host's member reported."""
    holds_docker: bool = False
    """Docker requires flanneld and is not running."""

    @property
    def summary(self) -> tuple[str, str]:
        unused = "" if self.in_use else "; it is not in use here and is left as it is"
        return "Flannel", f"flanneld is {self.active} and lists {', '.join(self.config.urls)}{unused}"

    @property
    def restart_advice(self) -> str:
        return BY_HAND

    @property
    def should_run(self) -> bool:
        """flanneld is running or trying to. If it starts while etcd is down, it waits, retries or fails."""
        return (
            self.queued
            or self.active in ("active", "activating", "reloading")
            or (self.active == "failed" and self.enabled == "enabled")
        )

    @property
    def in_use(self) -> bool:
        """flanneld is enabled or has been started, or a recovery has left files for it.

        A package that is merely installed does not count. Its default endpoint is 127.0.0.1, where there may be no member.
        """
        has_our_files = bool(self.pending_restarts) or self.original is not None or self.saved_leases is not None
        return has_our_files or _is_wanted(self.active, self.enabled, queued=self.queued)

    @property
    def saved_files(self) -> tuple[str, ...]:
        return () if self.saved_leases is None else (LEASES,)

    def with_file(self, path: str, text: str | None) -> Flannel:
        """Return the state after a file is written or removed, which may also be the file of saved leases."""
        if path == LEASES:
            return replace(self, saved_leases=None if text is None else parse_saved_leases(text))
        return super().with_file(path, text)


def flannel_of(facts: AnyFacts) -> Flannel:
    """Return Flannel's state on a host. Raises MissingFactError if the host has no Flannel."""
    flannel = Flannel.of(facts)
    if flannel is None:
        raise MissingFactError(facts.name, "Flannel", f"a host without {PATH}")
    return flannel


def _is_wanted(active: str, enabled: str, *, queued: bool) -> bool:
    return queued or active not in ("inactive", "") or enabled not in _NOT_ENABLED


def parse(output: str) -> Flannel | None:
    """Parse the output of COMMAND; return None if the host has no Flannel. Raises ValueError with the file and line.

    An unreadable configuration is ignored if Flannel is not in use, so that it does not block a recovery.
    """
    if not output:
        return None
    parts = []
    rest = output.partition(f"{_NOTES}\n")[2]
    for name in (f"{_CONF}\n", f"\n{_ORIGINAL}\n", f"\n{_LEASES}\n", f"\n{_KEYS}\n"):
        part, separator, rest = rest.partition(name)
        if not separator:
            raise ValueError(f"expected the configuration of flanneld in {PATH}, found none")
        parts.append(part)
    notes, conf, original, saved = parts
    pairs = [line.partition("=")[::2] for line in notes.splitlines()]
    values = dict(pairs)
    active = values.get("ActiveState", "")
    enabled = read_file_state(values)
    queued = values.get("Job", "0") not in ("", "0")
    try:
        config = flanneld_conf.parse(utf8.verified_text(conf, values.get("sum", ""), PATH))
    except ValueError:
        is_being_recovered = original or saved or "owes" in values
        if is_being_recovered or _is_wanted(active, enabled, queued=queued):
            raise
        return None
    if config is None:
        return None
    response = rest.partition(f"\n{_part(config.prefix)}\n")[2]
    keys, leases = parse_keys(response.partition("\n--- requorum: ")[0])
    return Flannel(
        config=config,
        original=flanneld_conf.parse(original) if original else None,
        saved_leases=parse_saved_leases(saved) if saved else None,
        pending_restarts=(PROCESS,) if "owes" in values else (),
        active=active,
        enabled=enabled,
        queued=queued,
        missing=tuple(value for name, value in pairs if name == "missing"),
        keys=keys,
        leases=leases,
        began=(PROCESS,) if "began" in values else (),
        holds_docker="docker" in values,
    )


def keys_command(prefix: str) -> str:
    """Return the command that queries a host's member for all keys under Flannel's prefix."""
    return assign(prefix=prefix) + _PRINT_KEYS + 'print_flannel_keys "$prefix" || true'


def parse_keys(output: str) -> tuple[str, tuple[Lease, ...]]:
    """Parse the output of `keys_command` into its outcome and the leases. Raises ValueError if the keys are not Flannel's."""
    if not output.strip():
        return UNKNOWN, ()
    try:
        response = json.loads(output)
    except ValueError:
        return (NO_API if output.startswith("404") else UNKNOWN), ()
    if "node" not in response:
        return (NO_NETWORK if response.get("errorCode") == 100 else UNKNOWN), ()
    nodes = {node["key"].rpartition("/")[2]: node for node in response["node"].get("nodes", ())}
    try:
        leases = tuple(
            Lease(
                node["key"].rpartition("/")[2], str(json.loads(node["value"])["PublicIP"]), node.get("expiration", "")
            )
            for node in nodes.get("subnets", {}).get("nodes", ())
        )
    except (KeyError, TypeError, ValueError) as error:
        raise ValueError(f"expected Flannel's leases in etcd, found other values ({type(error).__name__})") from None
    return (SERVED if "config" in nodes else NO_NETWORK), tuple(sorted(leases, key=lambda lease: lease.subnet))


def format_leases(leases: Iterable[Lease]) -> str:
    return json.dumps([asdict(lease) for lease in leases], indent=1) + "\n"


def parse_saved_leases(text: str) -> tuple[Lease, ...]:
    """Parse the content of the LEASES file. Raises ValueError."""
    try:
        return tuple(Lease(**fields) for fields in json.loads(text))
    except (TypeError, ValueError) as error:
        raise ValueError(f"expected leases in {LEASES}, found {text[:200]!r} ({error})") from None
