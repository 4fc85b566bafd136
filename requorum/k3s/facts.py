"""Survey the servers. These hosts have no etcdctl, so curl asks etcd's JSON gateway."""

import base64
import json
import math
import posixpath
import re
import time
from collections.abc import Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, field, replace

from cryptography import x509

from requorum.common.parsing.urls import THIS_MACHINE, host_of
from requorum.common.shell import call, shell_script
from requorum.common.threads import read_each
from requorum.etcd.alarms import NOSPACE
from requorum.etcd.api.responses import Api, Status, parse_list, parse_status
from requorum.etcd.config.observation import Observation
from requorum.etcd.config.values import parse_quota
from requorum.etcd.storage.data_dir import Crash
from requorum.etcd.tls.clocks import ClockOffset
from requorum.inventory import Inventory
from requorum.k3s.settings import Settings, SettingsError, Token, read_settings
from requorum.offline.logs import contact
from requorum.offline.logs.causes import LoggedCause
from requorum.offline.logs.contact import Event
from requorum.offline.logs.errors import CRASH_LINES, LAUNCHER_FATAL, parse_crash, parse_exit_causes
from requorum.offline.salvage.inspection.member import Inspection
from requorum.plugin.output.layout import grouped
from requorum.remote import Remote, RemoteError, harmless
from requorum.remote.answers import describe_read
from requorum.remote.probes import ports
from requorum.remote.probes.pod_log import LOG_MATCHES, POD_LOG
from requorum.remote.probes.volatile import PRINT_MOUNTS, Volatile, find_volatile
from requorum.remote.probes.wal_times import WAL_TIMES, WalTimes, parse_wal_times
from requorum.run.performance.facts import parse_election_timeout
from requorum.run.unknown import Needed, NeededFactError, UnreachableHost, as_unreachable

SETTLE_SECONDS = 20
"""How long a server that has just started gets to serve."""
RESET_DONE = "restart without --cluster-reset flag now"
"""Only this line shows that a reset has succeeded. One that is interrupted exits with 0 too."""
ASIDE_PREFIX = "requorum-"
"""Begins the names of what the printed commands leave in `db`: the old data, and the log of a restore."""
BOOTSTRAP_PREFIX = b"/bootstrap/"
_NO_ANSWER = ("7", "28", "52", "55", "56")
"""The exit codes of curl for a port that refuses, ignores or drops a connection."""
_NOT_SERVING = re.compile(
    "no leader|leader changed|timed out|deadline exceeded|for learner|corrupt cluster"
    "|stopped|closing|canceled|refused|reset by peer|unexpected eof|SSL_ERROR_SYSCALL"
)
"""Matches the errors of a member that has no quorum, or that exits during the request."""
_TUNING = (
    "quota-backend-bytes", "heartbeat-interval", "election-timeout", "max-request-bytes", "max-txn-ops",
    "auto-compaction-mode", "auto-compaction-retention",
)  # fmt: skip
"""The settings of etcd in which servers can differ. `print_server_etcd` prints those that are set."""
_UNASKED = Api(None, None, linear=False, error="")


def server_command(function: str, *arguments: str) -> str:
    """Return the command that runs a function of server.sh."""
    heading = f"#: {function.replace('_', ' ')}"
    probes = shell_script("remote/probes/unmounted.sh") + PRINT_MOUNTS
    functions = probes + POD_LOG + LOG_MATCHES + WAL_TIMES + shell_script("k3s/server.sh")
    return f"{heading}\n{functions}{call(function, *arguments)}"


@dataclass(frozen=True)
class Server:
    name: str
    ssh_address: str
    settings: Settings
    version: str
    unit_state: str
    is_running: bool
    """Its unit runs or restarts, or a process has its data open. RKE2's etcd outlives the unit."""
    is_starting: bool
    addresses: tuple[str, ...]
    entries: frozenset[str]
    """The paths of interest that exist in the server directory."""
    unmounted: tuple[str, ...]
    free_bytes: int | None
    peer_url: str
    gateway: str
    running_quota: int
    """The quota of etcd's last start."""
    deleted_files: Mapping[str, str]
    """The open file of each deleted part of the data, by its path below `member`. Empty unless the database is one."""
    nearby: tuple[str, ...]
    """The other `member` directories in the server directory."""
    snapshot: str
    """The newest file in `db/snapshots` or in the configured directory."""
    next_aside: int
    """The number of the next directory for old data."""
    reset_logs: tuple[str, ...]
    """The logs of the printed resets that have succeeded."""
    database_bytes: int = 0
    volatile: Volatile | None = None
    expired: tuple[str, ...] = ()
    """The certificates in `tls/etcd` that have expired by both its clock and the control node's, without `.crt`."""
    metrics_url: str = ""
    election_seconds: float | None = None
    etcd_settings: Observation = field(default_factory=Observation)
    """Those of `_TUNING` in etcd's last start."""
    etcd_pid: str = ""
    """The process that has etcd's files open; empty if none has."""
    etcd_started_at: float | None = field(default=None, compare=False)
    """When that process began, by the server's clock. It is infinite if that is unknown."""
    wal_times: WalTimes | None = field(default=None, compare=False)
    api: Api = _UNASKED
    """Its `error` says why etcd could not be asked. It is empty if etcd answers, or does not serve."""
    token_digests: tuple[str, ...] = ()
    """The tokens that the data accepts, if the server serves."""
    checksum: str = ""
    crash: Crash | None = None
    logged_causes: tuple[LoggedCause, ...] = ()
    """What its last fatal error points to."""
    clock_offset: float = field(default=0.0, compare=False)
    """How many seconds its clock is certain to be ahead of the control node's."""
    contact: tuple[Event, ...] = field(default=(), compare=False)
    """What its log shows of etcd's contact with its peers, by its own clock. It is read only if no server serves."""

    @property
    def has_data(self) -> bool:
        return "db/etcd/member" in self.entries

    @property
    def member_dir(self) -> str:
        return posixpath.join(self.settings.server_dir, "db/etcd/member")

    @property
    def is_serving(self) -> bool:
        """It has quorum and its files. An etcd that runs on deleted files still answers, but only until it stops."""
        return self.api.is_healthy and self.has_data and not self.deleted_files

    @property
    def needs_renewal(self) -> bool:
        """It runs with expired certificates, and is not known to serve. Each start renews them."""
        return bool(self.expired) and self.is_running and self.has_data and not self.is_serving

    @property
    def revision(self) -> int:
        return self.api.status.revision if self.api.status else 0

    @property
    def member_id(self) -> int:
        return self.api.status.member_id if self.api.status else 0

    @property
    def has_sqlite(self) -> bool:
        """It runs on SQLite. k3s ignores that file if it has etcd's data, or is configured for etcd."""
        return "db/state.db" in self.entries and not self.has_data and not self.settings.uses_etcd

    def joins(self, other: Server) -> bool:
        """Return whether its `server` setting names the other."""
        url = self.settings.join_url
        return bool(url) and host_of(url) in (*other.addresses, other.ssh_address)

    def locate_reset_log(self, snapshot_sha256: str) -> str:
        return posixpath.join(self.settings.server_dir, f"db/{ASIDE_PREFIX}{snapshot_sha256[:12]}.log")

    @property
    def accepted_token(self) -> Token | None:
        """The token with which other servers can join this one."""
        return self.settings.token_files.get(posixpath.join(self.settings.server_dir, "token"))


@dataclass(frozen=True)
class Survey:
    servers: Mapping[str, Server]
    unreachable: Mapping[str, UnreachableHost]
    unknown: Mapping[str, str]
    """Why a host's settings cannot be determined."""

    @property
    def groups(self) -> list[list[Server]]:
        """The serving servers, grouped by their member list and their keys. The largest group comes first."""
        serving = [server for server in self.servers.values() if server.is_serving]
        groups = grouped(((_identify_cluster(server), server.checksum), server) for server in serving)
        return sorted(groups.values(), key=len, reverse=True)


def survey_servers(remotes: Mapping[str, Remote], inventory: Inventory) -> Survey:
    """Read every server, and wait a little for those that have just started. Raises RemoteError."""

    def attempt(name: str) -> Server | UnreachableHost | str:
        try:
            return read_server(remotes[name], inventory.etcd.runtime, inventory.host(name).unit)
        except SettingsError as error:
            return str(error)
        except NeededFactError:  # The host responds, so it is not unreachable.
            raise
        except RemoteError as error:
            return as_unreachable(name, error)

    deadline = time.monotonic() + SETTLE_SECONDS
    outcomes = read_each(remotes, attempt)
    while True:
        servers = {name: server for name, server in outcomes.items() if isinstance(server, Server)}
        is_settling = any(server.is_starting and not server.is_serving for server in servers.values())
        if not is_settling or time.monotonic() >= deadline:
            break
        time.sleep(1)
        # All servers are read again, because the one that starts may give the others their quorum.
        outcomes |= read_each(servers, attempt)
    leaderless = [] if any(server.is_serving for server in servers.values()) else list(servers)
    with ThreadPoolExecutor(max_workers=1) as pool:
        contacts = pool.submit(read_each, leaderless, lambda name: _read_contact(remotes[name], servers[name].settings))
        completed = read_each(servers, lambda name: _complete(remotes[name], servers[name], list(servers.values())))
    for name, events in contacts.result().items():
        completed[name] = replace(completed[name], contact=events)
    return Survey(
        servers=completed,
        unreachable={name: host for name, host in outcomes.items() if isinstance(host, UnreachableHost)},
        unknown={name: reason for name, reason in outcomes.items() if isinstance(reason, str)},
    )


def read_server(remote: Remote, program: str, unit: str) -> Server:
    """Read a server's settings and files, and ask its etcd. Raises SettingsError and RemoteError."""
    settings = read_settings(remote, program, unit)
    arguments = [settings.server_dir, settings.unit, settings.program, RESET_DONE, ASIDE_PREFIX]
    command = server_command("describe_server", *arguments, settings.snapshot_dir, settings.node_name)
    asked_at = time.time()
    result = remote.run(harmless(command))
    # Every line is optional, so an answer that was cut short would look like an emptied server.
    if not result.stdout.endswith("end=yes\n"):
        raise Needed.DISK.refuse(remote.name, "the state of the server", describe_read(result, "an incomplete answer"))
    server = _parse_server(remote, settings, result.stdout, asked_at)
    if server.is_running and server.has_data:
        answers = remote.run(server_command("ask_status", settings.server_dir, server.gateway)).stdout
        return _with_answers(server, answers)
    return server


def read_status(remote: Remote, server: Server) -> Status:
    """Ask a server's etcd for its status again. Raises RemoteError."""
    answers = remote.run(server_command("ask_status", server.settings.server_dir, server.gateway)).stdout
    api = _with_answers(server, answers).api
    if api.status is None:
        raise RemoteError(remote.name, expected="the status of etcd", found=api.error or "no answer", advice="")
    return api.status


def _parse_server(remote: Remote, settings: Settings, output: str, asked_at: float) -> Server:
    """Parse the output of `describe_server`, which has just arrived."""
    lists = grouped(line.partition("=")[::2] for line in output.splitlines())
    values = {key: printed[-1].strip() for key, printed in lists.items()}
    state = "restarting" if values.get("SubState") == "auto-restart" else values.get("ActiveState", "")
    is_young = values.get("age", "").isdecimal() and int(values["age"]) < SETTLE_SECONDS
    # Current versions serve the JSON gateway on a port of its own.
    client_urls = values.get("listen-client-http-urls") or values.get("listen-client-urls", "")
    local_urls = [url for url in client_urls.split(",") if url and host_of(url) in THIS_MACHINE]
    # The other servers probe the peer URL, so one on loopback is of no use.
    peer_urls = [
        url for url in values.get("listen-peer-urls", "").split(",") if url and host_of(url) not in THIS_MACHINE
    ]
    gateway = next(iter(local_urls), "https://127.0.0.1:2379")
    metrics_urls = [url for url in values.get("listen-metrics-urls", "").split(",") if host_of(url) in THIS_MACHINE]
    holder = re.match(r"/proc/(\d+)/", values.get("open", ""))
    clock_offset = 0.0
    if values.get("clock", "").isdecimal():
        clock_offset = ClockOffset.measure(int(values["clock"]), asked_at, time.time(), resolution=1).certain
    return Server(
        name=remote.name,
        ssh_address=remote.host.address,
        settings=settings,
        version=values.get("version", ""),
        unit_state=state,
        is_running=state not in ("inactive", "failed") or "open" in lists,
        # A unit in a restart loop may be seen between two processes, so the survey waits for that too.
        is_starting=is_young or state in ("restarting", "deactivating"),
        addresses=tuple(lists.get("address", ())),
        entries=frozenset(lists.get("entry", ())),
        unmounted=tuple(filter(None, "".join(lists.get("unmounted", ())).split("//"))),
        free_bytes=int(values["free"]) if values.get("free", "").isdecimal() else None,
        peer_url=next(iter(peer_urls), ""),
        gateway=gateway,
        metrics_url=next(filter(None, metrics_urls), gateway),
        election_seconds=parse_election_timeout(values.get("election-timeout", "unknown")),
        etcd_settings=Observation().adding({name: values.get(name, "") for name in _TUNING if client_urls}),
        etcd_pid=holder[1] if holder else "",
        etcd_started_at=_parse_start(values) if holder else None,
        wal_times=parse_wal_times(values.get("wal_times", "")),
        running_quota=parse_quota(values.get("quota-backend-bytes", "0")),
        deleted_files=_parse_deleted_files(lists.get("open", ())),
        nearby=tuple(lists.get("nearby", ())),
        snapshot=values.get("snapshot", ""),
        reset_logs=tuple(lists.get("reset", ())),
        next_aside=int(values.get("aside", "1")),
        database_bytes=int(values.get("database") or 0),
        volatile=find_volatile(lists.get("mount", ())),
        expired=_list_expired(lists.get("certificate", ()), min(asked_at, asked_at + clock_offset)),
        clock_offset=clock_offset,
    )


def _parse_start(values: Mapping[str, str]) -> float:
    """Return `Server.etcd_started_at` for a process that is running."""
    try:
        return int(values["clock"]) - int(values["etcd_age"])
    except KeyError, ValueError:
        return math.inf


def _list_expired(certificates: Sequence[str], now: float) -> tuple[str, ...]:
    """Return `Server.expired`, given each name with its file in base64."""
    expired = []
    for line in certificates:
        name, _, encoded = line.partition(" ")
        try:
            certificate = x509.load_pem_x509_certificate(base64.b64decode(encoded))
        except ValueError:  # A damaged file shows in curl's error.
            continue
        if certificate.not_valid_after_utc.timestamp() < now:
            expired.append(name)
    return tuple(expired)


def _parse_deleted_files(open_files: Sequence[str]) -> dict[str, str]:
    """Return `Server.deleted_files`, given each file descriptor in /proc with its target."""
    deleted = {}
    for line in open_files:
        file = re.fullmatch(r"(?P<descriptor>\S+) .*/member/(?P<path>snap/db|wal/[0-9a-f-]+\.wal) \(deleted\)", line)
        if file:
            deleted[file["path"]] = file["descriptor"]
    # etcd deletes old files of its WAL by itself, so only a deleted database shows that the data is gone.
    return deleted if "snap/db" in deleted else {}


def _with_answers(server: Server, output: str) -> Server:
    """Add the output of `ask_status`. Only a known sign of a member that does not serve counts as such."""
    answers = {}
    error = "" if output else "the request printed nothing"
    for line in output.splitlines():
        topic, _, rest = line.partition("=")
        code, _, text = rest.partition(" ")
        # curl also exits with 0 if etcd answers with an error. Only a real answer has a header.
        if code == "0" and '"header"' in text:
            answers[topic] = text
        elif code not in _NO_ANSWER and not _NOT_SERVING.search(text):
            # This may be a refused login or certificate, behind which the member serves. The first such error is kept.
            error = error or text.strip()[:200] or f"curl exited with {code}"
    try:
        status = parse_status(f'[{{"Status": {answers["status"]}}}]') if "status" in answers else None
        members = parse_list(answers["list"]) if "list" in answers else None
        keys = [base64.b64decode(entry["key"]) for entry in json.loads(answers.get("read", "{}")).get("kvs", ())]
    except ValueError, KeyError:
        return replace(server, api=replace(_UNASKED, error="its answer is not the expected JSON"))
    # Under NOSPACE, a k3s that has restarted exits again within seconds. It serves too briefly to be read.
    is_looping = server.unit_state in ("activating", "restarting") and status and NOSPACE in "".join(status.errors)
    api = Api(members, status, linear="read" in answers and not is_looping, error=error)
    return replace(server, api=api, token_digests=_name_digests(keys))


def read_token_digests(inspection: Inspection) -> tuple[str, ...]:
    """Return the tokens that some data accepts; none if its database does not show that."""
    store = inspection.database.store
    if store is None or inspection.database.damage:
        return ()
    # "0" follows "/" in ASCII, so this range has every key with the prefix.
    return _name_digests([record.key for record in store.between(BOOTSTRAP_PREFIX, b"/bootstrap0")])


def name_node(member_name: str) -> str:
    """Return the name of a member's Node. k3s appends eight random characters to it."""
    return re.sub(r"-[0-9a-f]{8}$", "", member_name)


def _name_digests(keys: Sequence[bytes]) -> tuple[str, ...]:
    """Return the digests of the tokens that these keys belong to."""
    return tuple(key.removeprefix(BOOTSTRAP_PREFIX).decode(errors="replace") for key in keys)


def _identify_cluster(server: Server) -> tuple[int, ...]:
    """Return the IDs of a cluster and its members. One that an emptied server bootstraps can have the old cluster ID."""
    members = server.api.members
    return (members.cluster_id, *sorted(member.id for member in members.members)) if members else ()


def _complete(remote: Remote, server: Server, servers: Sequence[Server]) -> Server:
    """Add the checksum of a serving member's keys, or the crash of one that does not answer."""
    directory = server.settings.server_dir
    # Only a member that has data and gives no answer may have crashed on it. After an `error`, it may be serving.
    if server.has_data and server.api.status is None and not server.api.error:
        return _with_crash(remote, server)
    if not server.is_serving:
        return server
    peers = [peer for peer in servers if peer.is_serving and _identify_cluster(peer) == _identify_cluster(server)]
    if len(peers) == 1:  # There is no other member to compare it with.
        return server
    # Clients keep writing, so the checksums are comparable only at one common revision.
    # The highest one also shows a member that lacks writes: `sum_keys` gives it a checksum of its own.
    revision = max(peer.revision for peer in peers)
    result = remote.run(harmless(server_command("sum_keys", directory, server.gateway, str(revision))), seconds=70)
    if result.exit or not re.fullmatch(r"\d+ \d+", result.stdout.strip()):
        return replace(server, api=replace(server.api, error=f"it did not list its keys at revision {revision}"))
    return replace(server, checksum=result.stdout.strip())


def _with_crash(remote: Remote, server: Server) -> Server:
    """Add why the server or its etcd has last exited."""
    settings = server.settings

    def read(kind: str, name: str) -> str:
        lines = f"{CRASH_LINES}|{LAUNCHER_FATAL}"
        return remote.run(server_command("find_crash", settings.server_dir, lines, kind, name)).stdout

    log = read("file", settings.log_file) if settings.log_file else read("unit", settings.unit)
    crash = parse_crash(log)
    causes = parse_exit_causes(log)
    if settings.distribution.has_etcd_pod:
        etcd_log = read("pod", "")
        crash = parse_crash(etcd_log) or crash
        causes = tuple(dict.fromkeys((*parse_exit_causes(etcd_log), *causes)))
    return replace(server, crash=crash, logged_causes=causes)


def _read_contact(remote: Remote, settings: Settings) -> tuple[Event, ...]:
    """Return what a server's log shows of etcd's contact with its peers; nothing if it cannot be read."""
    log = ("file", settings.log_file) if settings.log_file else ("unit", settings.unit)
    if settings.distribution.has_etcd_pod:
        log = ("pod", "")
    command = server_command("find_contact", contact.LINES, contact.FREQUENT_LINES, *log)
    try:
        return contact.parse_contact(remote.run(command, seconds=15).stdout)
    except RemoteError:
        return ()


def probe_peers(remotes: Mapping[str, Remote], urls: Sequence[str]) -> dict[str, tuple[str, ...]]:
    """Return the URLs that accept a connection from each of these hosts. Raises RemoteError."""
    command = harmless(ports.command(urls))

    def probe(name: str) -> tuple[str, ...]:
        result = remotes[name].run(command)
        if result.exit:  # A probe that fails does not show that a port is closed.
            raise Needed.QUORUM.refuse(name, "the state of the other servers' ports", describe_read(result))
        return ports.parse(result.stdout)

    return read_each(remotes, probe)
