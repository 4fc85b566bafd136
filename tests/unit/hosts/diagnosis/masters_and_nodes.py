"""Facts and runs with hosts that are only clients of etcd."""

from dataclasses import replace
from pathlib import Path

from requorum.hosts.clients.flannel import config as flanneld_conf
from requorum.hosts.clients.flannel.facts import Flannel
from requorum.hosts.clients.openshift import config as master_config
from requorum.hosts.clients.openshift.facts import Master
from requorum.hosts.clients.registry import platforms_for
from requorum.hosts.diagnosis.client_hosts import ClientSurvey, add_client_hosts
from requorum.hosts.diagnosis.verdict.diagnose import diagnose
from requorum.hosts.diagnosis.verdict.result import HostDiagnosis
from requorum.hosts.facts.client_host import ClientHostFacts, ClientMachine, with_clients
from requorum.hosts.facts.host import HostFacts
from requorum.hosts.recovery.run import Run
from requorum.inventory import Inventory, PlainHost, Ssh
from requorum.run.unknown import UnreachableHost
from tests.unit.builders import emptied, healthy, inventory, leaderless, recovery_marker, survey
from tests.unit.hosts.clients.flannel.flannel_hosts import text as endpoints
from tests.unit.hosts.clients.openshift.master_configs import config

M0, M1, NODE = "master-0.example.com", "master-1.example.com", "node-0.example.com"
NUMBERS = {M0: 20, M1: 21, NODE: 30}
SILENT = {host: UnreachableHost(host, "no route to host", "is it switched on?") for host in NUMBERS}


def apart(count: int = 3, *, lost: tuple[int, ...] = ()) -> Inventory:
    login = [(host, f"10.0.0.{number}", Ssh()) for host, number in NUMBERS.items()]
    masters, nodes = tuple(PlainHost(*one) for one in login[:2]), (PlainHost(*login[2]),)
    return replace(inventory(count, lost=lost), masters=masters, nodes=nodes)


def client_machine(host: str, **more: object) -> ClientMachine:
    own = ClientMachine(0, host, f"machine of {host}", "boot", (f"10.0.0.{NUMBERS[host]}",))
    return replace(own, **more)  # type: ignore[arg-type]


def a_master(host: str, *order: int, found: tuple[int, ...] = (), **more: object) -> ClientHostFacts:
    original = master_config.parse(config(*found)) if found else None
    one = Master(master_config.parse(config(*order)), original, **more)  # type: ignore[arg-type]
    return with_clients(ClientHostFacts(host, client_machine(host)), one)


def a_node(*order: int, found: tuple[int, ...] = (), **more: object) -> ClientHostFacts:
    current, original = (
        flanneld_conf.parse(endpoints(*order)),
        flanneld_conf.parse(endpoints(*found)) if found else None,
    )
    assert current is not None
    return with_clients(ClientHostFacts(NODE, client_machine(NODE)), Flannel(current, original, **more))  # type: ignore[arg-type]


def at_rest() -> dict[str, ClientHostFacts | UnreachableHost]:
    return {M0: a_master(M0, 0, 1, 2), M1: a_master(M1, 1, 2, 0), NODE: a_node(2, 0, 1)}


THREE = survey(healthy(0), healthy(1), healthy(2))
LOST = survey(leaderless(0), emptied(1), emptied(2))


def seen(
    hosts: dict[str, HostFacts | UnreachableHost], client_hosts: ClientSurvey, *, lost: tuple[int, ...] = ()
) -> HostDiagnosis:
    declared = apart(lost=lost)
    return add_client_hosts(declared, hosts, client_hosts, diagnose(declared, hosts))


def forced(*unseen: str) -> dict[str, HostFacts | UnreachableHost]:
    return survey(replace(healthy(0), forced_by=replace(recovery_marker(), unseen=unseen)), healthy(1), healthy(2))


def run_on(
    tmp_path: Path,
    hosts: dict[str, HostFacts | UnreachableHost],
    client_hosts: ClientSurvey,
    *,
    lost: tuple[int, ...] = (),
) -> Run:
    run = Run("recovery", apart(lost=lost), tmp_path, "r3", "eve@desk", 1, (), platforms=platforms_for(apart()))
    run.survey, run.client_hosts = hosts, client_hosts
    run.diagnosis = seen(hosts, client_hosts, lost=lost)
    return run
