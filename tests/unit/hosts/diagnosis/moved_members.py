"""Facts of members whose addresses have changed."""

from collections.abc import Mapping
from dataclasses import replace

from requorum.etcd.config.model import EtcdConfig
from requorum.hosts.diagnosis.addresses import names_to_resolve, with_move, without_foreign_response
from requorum.hosts.diagnosis.verdict.diagnose import diagnose
from requorum.hosts.diagnosis.verdict.result import HostDiagnosis
from requorum.hosts.facts.host import HostFacts
from requorum.inventory import Inventory
from requorum.run.unknown import UnreachableHost
from tests.unit import builders
from tests.unit.builders import conf, stopped, survey

Resolved = Mapping[str, tuple[str, ...]]


def old(n: int) -> str:
    return f"10.0.0.{10 + n}"


def new(n: int) -> str:
    return f"10.0.1.{10 + n}"


def settings(n: int, at: str, listen: str = "", scheme: str = "http", **more: str) -> EtcdConfig:
    urls = {
        "ETCD_INITIAL_ADVERTISE_PEER_URLS": f"{scheme}://{at}:2380",
        "ETCD_ADVERTISE_CLIENT_URLS": f"{scheme}://{at}:2379",
        "ETCD_LISTEN_PEER_URLS": f"{scheme}://{listen or at}:2380",
        "ETCD_LISTEN_CLIENT_URLS": f"{scheme}://{listen or at}:2379,{scheme}://127.0.0.1:2379",
    }
    return conf(n, **(urls | more))


def located(
    facts: HostFacts,
    config: EtcdConfig,
    has: str,
    ssh: str = "",
    resolved: Resolved | None = None,
    *,
    stalled: bool = False,
) -> HostFacts:
    """Return the facts as a survey gives them, for a host that has the addresses `has`."""
    facts = replace(facts, conf=config, machine=replace(facts.machine, addresses=("127.0.0.1", *has.split())))
    address = ssh or has.split()[0]
    answers = {one: (resolved or {}).get(one, ()) for one in names_to_resolve(facts, address)}
    return with_move(without_foreign_response(facts), address, answers, stalled=stalled)


def stayed(n: int, facts: HostFacts | None = None) -> HostFacts:
    return located(facts or stopped(n), settings(n, old(n)), old(n))


def inventory(*hosts: HostFacts | UnreachableHost, lost: tuple[int, ...] = ()) -> Inventory:
    base = builders.inventory(len(hosts), lost=lost)
    listed = tuple(
        replace(one, address=facts.machine.addresses[1]) if isinstance(facts, HostFacts) else one
        for one, facts in zip(base.etcd.hosts, hosts, strict=True)
    )
    return replace(base, etcd=replace(base.etcd, hosts=listed))


def verdict(*hosts: HostFacts | UnreachableHost, lost: tuple[int, ...] = ()) -> HostDiagnosis:
    return diagnose(inventory(*hosts, lost=lost), survey(*hosts))
