"""Builders of facts for a cluster with hosts etcd-0, etcd-1, ... and members m0, m1, ...

Hosts are given by number. Whatever a test does not specify is as on a healthy member.
"""

from collections.abc import Iterable, Mapping
from dataclasses import replace
from pathlib import Path

from requorum.common.parsing.env_file import Dialect
from requorum.etcd.api.responses import Api, Member, MemberList, Status
from requorum.etcd.config import env_file
from requorum.etcd.config.model import EtcdConfig
from requorum.etcd.storage.backend import Db, DbMember
from requorum.etcd.storage.data_dir import DataDir
from requorum.etcd.storage.wal.conf_change import ConfChange
from requorum.etcd.storage.wal.log import Log, LogEnd
from requorum.etcd.tls.certificates import Certificates
from requorum.hosts.facts.host import HostFacts
from requorum.hosts.facts.machine.system import Machine
from requorum.hosts.facts.marker import Marker
from requorum.hosts.launchers.facts.process import Process
from requorum.hosts.launchers.facts.service import FENCE, FORCE, Unit
from requorum.hosts.runtimes.registry import runtime_for
from requorum.hosts.runtimes.systemd import Systemd
from requorum.inventory import Etcd, EtcdHost, Inventory, Ssh
from requorum.run.unknown import UnreachableHost

CLUSTER = 0xC1
THREE = (0, 1, 2)
FIVE = (0, 1, 2, 3, 4)


def name(n: int) -> str:
    return f"etcd-{n}.example.com"


def names(*numbers: int) -> tuple[str, ...]:
    return tuple(name(n) for n in numbers)


def node(n: int) -> int:
    return 0xA0 + n


def peer(n: int) -> str:
    return f"http://10.0.0.{10 + n}:2380"


def client(n: int) -> str:
    return f"http://10.0.0.{10 + n}:2379"


def inventory(
    count: int = 3, *, lost: Iterable[int] = (), survivor: int | None = None, rejoin: Iterable[int] | None = None,
    accept_loss: bool = False,
) -> Inventory:  # fmt: skip
    declared_lost = set(lost)
    hosts = tuple(EtcdHost(name(n), f"10.0.0.{10 + n}", n in declared_lost, Ssh()) for n in range(count))
    named = None if survivor is None else name(survivor)
    etcd = Etcd("auto", hosts, named, None if rejoin is None else names(*rejoin), accept_loss)
    return Inventory(Path("prod.yaml"), "0" * 64, "prod", etcd)


def member(n: int, *, learner: bool = False, started: bool = True) -> Member:
    return Member(node(n), f"m{n}" if started else "", (peer(n),), (client(n),) if started else (), learner)


def members(*numbers: int, learners: Iterable[int] = (), unstarted: Iterable[int] = ()) -> tuple[Member, ...]:
    learning, new = set(learners), set(unstarted)
    return tuple(member(n, learner=n in learning, started=n not in new) for n in numbers)


def healthy_api(n: int, listed: tuple[Member, ...], *, leader: int = 0, cluster: int = CLUSTER) -> Api:
    """Return the API facts of member n in a cluster with quorum."""
    own = next((m for m in listed if m.id == node(n)), None)
    learner = own is not None and own.is_learner
    status = Status(cluster, node(n), "3.4.23", node(leader), 50, 2, 100, 20480, learner)
    return Api(MemberList(cluster, listed), status, linear=True, error="")


DEAF = Api(None, None, linear=False, error="etcd is not active")


def parse_conf(text: str, dialect: Dialect = Dialect.SYSTEMD) -> EtcdConfig:
    """Return the settings in the content of /etc/etcd/etcd.conf."""
    return env_file.EnvFile(dialect=dialect).parse({env_file.PATH: text})


def parse_sourced(text: str) -> EtcdConfig:
    return parse_conf(text, Dialect.SHELL)


def with_advisor(found: Unit) -> Unit:
    """Attach the runtime that a unit's facts describe, as a survey does."""
    return replace(found, advisor=runtime_for(found.runtime))


def conf(n: int, among: Iterable[int] = THREE, **more: str) -> EtcdConfig:
    values = {
        "ETCD_NAME": f"m{n}",
        "ETCD_DATA_DIR": "/var/lib/etcd/",
        "ETCD_INITIAL_ADVERTISE_PEER_URLS": peer(n),
        "ETCD_ADVERTISE_CLIENT_URLS": client(n),
        "ETCD_LISTEN_CLIENT_URLS": "https://0.0.0.0:2379",  # matches the endpoints in the clients' test configurations
        "ETCD_INITIAL_CLUSTER": ",".join(f"m{k}={peer(k)}" for k in among),
        "ETCD_INITIAL_CLUSTER_STATE": "new",
        **more,
    }
    return parse_conf("".join(f"{key}={value}\n" for key, value in values.items()))


def unit(
    state: str = "active/running", *, load: str = "loaded", file_state: str = "enabled",
    fenced: bool = False, forced: bool = False,
) -> Unit:  # fmt: skip
    active, _, sub = state.partition("/")
    drop_ins = ((FENCE,) if fenced else ()) + ((FORCE,) if forced else ())
    return Unit(
        load=load, active=active, sub=sub, file_state=file_state, main_pid=100 if active == "active" else 0,
        fragment="/lib/systemd/system/etcd.service", drop_ins=drop_ins, exec_start="/usr/bin/etcd",
        environment_files=(env_file.PATH,), user="etcd", advisor=Systemd(),
    )  # fmt: skip


STOPPED = "inactive/dead"
STARTING = "activating/start"
CRASHED = "failed/failed"


def machine(n: int, *, has_wal: bool = True, **more: object) -> Machine:
    values: dict[str, object] = {
        "uid": 0, "hostname": name(n), "machine_id": f"machine-{n}", "boot_id": f"boot-{n}", "clock": 1_700_000_000.0,
        "ports": frozenset({2379, 2380}), "etcd_version": "3.4.23", "etcdctl_version": "3.4.23",
        "data_free": 1_000_000_000, "data_used": 1_000_000, "data_exists": True,
        "data_entries": ("member",) if has_wal else (), "data_has_wal": has_wal, "backup_free": 1_000_000_000,
    }  # fmt: skip
    return Machine(**{**values, **more})  # type: ignore[arg-type]


def db_member(m: Member) -> DbMember:
    return DbMember(m.id, m.name, m.peer_urls, m.client_urls, m.is_learner)


def data(
    n: int, listed: tuple[Member, ...] | None = None, *, last: tuple[int, int] = (2, 100), commit: int = 99,
    consistent: int = 99, revision: int = 50, stale: bool = False, cluster: int = CLUSTER, error: str = "",
    changes: tuple[ConfChange, ...] = (), removed: tuple[int, ...] = (), unwritten: bool = False,
    samples: Mapping[int, tuple[int, int]] | None = None, commit_term: int | None = None,
) -> DataDir:  # fmt: skip
    """Return readable data for member n, with these members in its database."""
    log = Log(
        node_id=node(n), cluster_id=cluster, term=last[0], vote=0, commit=commit,
        commit_term=last[0] if commit_term is None else commit_term, first_index=1, last_index=last[1], last_term=last[0],
        torn=False, stale=stale, snapshot_index=0, snapshot_term=0, conf_changes=changes,
        needs_more=False,
        end=LogEnd("", 0, 0, 0),
    )  # fmt: skip
    db = Db(
        page_size=4096, txid=9, consistent_index=consistent, term=None, revision=revision, compact_revision=0,
        members=tuple(db_member(m) for m in (members(*THREE) if listed is None else listed)), removed=removed,
        learners=None, auth_enabled=False, alarms=(),
    )  # fmt: skip
    return DataDir(log, db, error, unwritten, samples or {})


def recovery_marker(survivor: int = 0) -> Marker:
    return Marker("20261105-0300", "prod", name(survivor), "ada@desk", "2026-11-05T03:00:00Z")


def process(*, forced: bool = False, started: int = 5000) -> Process:
    return Process(100, started, ("/usr/bin/etcd",), {"ETCD_FORCE_NEW_CLUSTER": "true"} if forced else {})


def facts(
    n: int, *, api: Api = DEAF, unit: Unit | None = None, data: DataDir | None = None, machine: Machine | None = None,
    conf: EtcdConfig | None = None, processes: tuple[Process, ...] | None = None, marker: Marker | None = None,
) -> HostFacts:  # fmt: skip
    service = unit or _unit()
    running = (process(forced=service.forced),) if service.active in ("active", "activating") else ()
    return HostFacts(
        name=name(n),
        machine=machine or _machine(n),
        conf=conf or _conf(n),
        unit=service,
        processes=running if processes is None else processes,
        api=api,
        certificates=Certificates(()),
        marker=marker,
        data=data,
        database_damage="",  # These hosts have no files that an inspection could fetch.
    )


_unit, _machine, _conf = unit, machine, conf


def healthy(
    n: int, listed: tuple[Member, ...] | None = None, *, unit: Unit | None = None, marker: Marker | None = None,
    leader: int = 0, cluster: int = CLUSTER,
) -> HostFacts:  # fmt: skip
    """Return a member that serves linearizable reads and lists these members."""
    listed = members(*THREE) if listed is None else listed
    return facts(n, api=healthy_api(n, listed, leader=leader, cluster=cluster), unit=unit, marker=marker)


def emptied(n: int, state: str = CRASHED, *, fenced: bool = False, marker: Marker | None = None) -> HostFacts:
    """Return a host that has lost its data. Its etcd is crash-looping or stopped."""
    return facts(n, machine=machine(n, has_wal=False), unit=unit(state, fenced=fenced), marker=marker)


def leaderless(n: int, data: DataDir | None = None, *, marker: Marker | None = None) -> HostFacts:
    """Return a running member with data that has had no leader since it started."""
    return facts(n, unit=unit(STARTING), data=data or _data(n), marker=marker)


def stopped(
    n: int, data: DataDir | None = None, *, masked: bool = False, fenced: bool = False, marker: Marker | None = None
) -> HostFacts:
    """Return a stopped member with data."""
    service = unit(STOPPED, load="masked" if masked else "loaded", fenced=fenced)
    return facts(n, unit=service, data=data or _data(n), machine=_machine(n, ports=frozenset()), marker=marker)


_data = data


def unreachable(n: int, *, alive: bool = False) -> UnreachableHost:
    if alive:
        return UnreachableHost(
            name(n), "its host key is unknown: SHA256:abc", "compare it, then add it to known_hosts", True
        )
    return UnreachableHost(name(n), "no route to host", "is it switched on?")


def survey(*hosts: HostFacts | UnreachableHost) -> dict[str, HostFacts | UnreachableHost]:
    return {host.name: host for host in hosts}
