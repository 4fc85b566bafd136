"""The names and addresses by which hosts are known. OpenShift's installer refers to hosts by their member names."""

from dataclasses import replace

import pytest

from requorum.etcd.api.responses import MemberList
from requorum.hosts.clients.openshift import config as master_config
from requorum.hosts.clients.openshift.facts import Master
from requorum.hosts.diagnosis.endpoints import host_addresses, pending_client_work, unknown_urls, unserved_urls
from requorum.hosts.diagnosis.verdict.diagnose import diagnose
from requorum.hosts.facts.client_host import with_clients
from requorum.hosts.facts.host import HostFacts
from requorum.inventory import Inventory
from requorum.run.unknown import UnreachableHost
from requorum.run.verdict import Verdict
from tests.unit.builders import conf, data, healthy, inventory, leaderless, member, name, names, peer, unreachable

CONFIG = master_config.parse("etcdClientInfo:\n  urls:\n" + "".join(f"  - https://{name(n)}:2379\n" for n in range(3)))
NAMED = {"ETCD_INITIAL_CLUSTER": ",".join(f"{name(n)}={peer(n)}" for n in range(3))}


def inventory_by(style: str, *lost: int) -> Inventory:
    """Return an inventory that names its hosts by short name or by address."""
    found = inventory(lost=lost)
    hosts = tuple(replace(h, name=_host_name(n, style)) for n, h in enumerate(found.etcd.hosts))
    return replace(found, etcd=replace(found.etcd, hosts=hosts))


def _host_name(n: int, style: str) -> str:
    return f"etcd-{n}" if style == "name" else f"10.0.0.{10 + n}"


def installed(facts: HostFacts, n: int, style: str = "name", **more: str) -> HostFacts:
    """Return a master as the installer leaves it, with a host name that lacks the domain."""
    machine = replace(facts.machine, hostname=f"etcd-{n}")
    values = {"ETCD_NAME": name(n), **NAMED, **more}
    return with_clients(
        replace(facts, name=_host_name(n, style), machine=machine, conf=conf(n, **values)), Master(CONFIG)
    )


def unreachable_named(n: int, style: str = "name") -> UnreachableHost:
    return replace(unreachable(n), name=_host_name(n, style))


@pytest.mark.parametrize("style", ["name", "address"])
def test_endpoints_as_the_installer_writes_them_are_accepted(style: str) -> None:
    survey = {_host_name(n, style): installed(healthy(n), n, style) for n in range(3)}
    assert diagnose(inventory_by(style), survey).verdict is Verdict.HEALTHY


@pytest.mark.parametrize("style", ["name", "address"])
@pytest.mark.parametrize("cluster", [NAMED["ETCD_INITIAL_CLUSTER"], f"{name(0)}={peer(0)}"], ids=["conf", "data"])
def test_unreachable_host_is_known_by_its_member_name(style: str, cluster: str) -> None:
    """`initial-cluster` lists the first members. One that joined later appears only in the data."""
    listed = tuple(replace(member(n), name=name(n)) for n in range(3))
    here = installed(leaderless(0, data(0, listed)), 0, style, ETCD_INITIAL_CLUSTER=cluster)
    survey = {
        here.name: here,
        _host_name(1, style): unreachable_named(1, style),
        _host_name(2, style): unreachable_named(2, style),
    }
    known = host_addresses(inventory_by(style, 1, 2), survey)
    assert [known[one] for one in names(0, 1, 2)] == [_host_name(n, style) for n in range(3)]
    assert unknown_urls(here.name, Master(CONFIG), known) == []


@pytest.mark.parametrize("short", [False, True])
@pytest.mark.parametrize("url", [name(2), "10.0.0.12"])
def test_unreachable_host_is_known_by_its_member_address(short: bool, url: str) -> None:
    """The inventory has only its name. Without the address, the checks would report its running member as removed."""
    found = inventory_by("name") if short else inventory()
    named = replace(found, etcd=replace(found.etcd, hosts=tuple(replace(h, address=h.name) for h in found.etcd.hosts)))
    listed = tuple(replace(member(n), name=name(n)) for n in range(3))
    config = master_config.parse(
        f"etcdClientInfo:\n  urls: ['https://{name(0)}:2379', 'https://{name(1)}:2379', 'https://{url}:2379']\n"
    )
    hosts = named.host_names
    running = [with_clients(replace(installed(healthy(n, listed), n), name=hosts[n]), Master(config)) for n in (0, 1)]
    survey = {**{facts.name: facts for facts in running}, hosts[2]: replace(unreachable(2), name=hosts[2])}
    assert pending_client_work(named, survey, MemberList(1, listed), whole=False) == []


def test_ambiguous_name_refers_to_no_host() -> None:
    """Packages name every member `default`, and a member list may predate the host that now has an address."""
    survey = {f"etcd-{n}": installed(healthy(n), n, ETCD_NAME="default") for n in (0, 1)}
    assert "default" not in host_addresses(inventory_by("name"), {**survey, "etcd-2": unreachable_named(2)})
    old = installed(healthy(1), 1, ETCD_INITIAL_CLUSTER=f"old.example.com={peer(2)}")
    known = host_addresses(
        inventory_by("name"), {"etcd-0": installed(healthy(0), 0), "etcd-1": old, "etcd-2": unreachable_named(2)}
    )
    assert not {"old.example.com", name(2)} & known.keys()


def test_url_with_an_unclosed_bracket_is_ignored() -> None:
    """etcd reads `initial-cluster` only if it has no data, so it keeps running."""
    survey = {f"etcd-{n}": installed(healthy(n), n) for n in range(3)}
    survey["etcd-0"] = installed(
        healthy(0), 0, ETCD_INITIAL_CLUSTER=f"{name(0)}=http://[fd00::10:2380,{name(1)}={peer(1)}"
    )
    assert diagnose(inventory_by("name"), survey).verdict is Verdict.HEALTHY


def test_member_name_does_not_override_another_hosts_name() -> None:
    copied = installed(healthy(1), 1, ETCD_NAME="etcd-0")
    known = host_addresses(
        inventory_by("name"), {"etcd-0": installed(healthy(0), 0), "etcd-1": copied, "etcd-2": unreachable_named(2)}
    )
    assert known["etcd-0"] == "etcd-0"


@pytest.mark.parametrize(
    ("url", "reported"),
    [
        (f"https://{name(0)}:2379/", False),
        ("http://localhost:4001", False),
        (f"https://{name(1)}:2397", False),  # unreachable, so its URLs are unknown
        (f"https://{name(0)}:2397", True),
        (f"http://{name(0)}:2379", True),
        (f"https://{name(0)}", True),
    ],
)
def test_endpoint_with_a_scheme_or_port_that_the_member_does_not_serve(url: str, reported: bool) -> None:
    urls = conf(0, ETCD_ADVERTISE_CLIENT_URLS="https://10.0.0.10:2379", ETCD_LISTEN_CLIENT_URLS="http://127.0.0.1:4001")
    here = replace(healthy(0), conf=urls)
    master = Master(master_config.parse(f"etcdClientInfo:\n  urls:\n  - {url}\n"))
    found = unserved_urls(
        name(0), master, [here], host_addresses(inventory(), {name(0): here, name(1): unreachable(1)})
    )
    assert [problem.headline.partition(",")[0] for problem in found] == [
        f"{name(0)}: etcdClientInfo.urls lists {url}"
    ] * reported
    assert [one.code for one in found] == ["client-endpoint-not-served"] * reported
