"""By which names a host is known: what OpenShift's installer writes names hosts by their members' names."""

from __future__ import annotations

from dataclasses import replace

import pytest

from requorum.diagnosis.endpoints import host_addresses, pending_client_work, unknown_urls, unserved_urls
from requorum.diagnosis.verdict import Verdict, diagnose
from requorum.facts.api import MemberList
from requorum.facts.host import HostFacts, UnreachableHost
from requorum.inventory import Inventory
from requorum.platforms.openshift import config as master_config
from requorum.platforms.openshift.facts import Master
from tests.unit.builders import conf, data, deaf, healthy, inventory, member, name, names, peer, silent

CONFIG = master_config.parse("etcdClientInfo:\n  urls:\n" + "".join(f"  - https://{name(n)}:2379\n" for n in range(3)))
NAMED = {"ETCD_INITIAL_CLUSTER": ",".join(f"{name(n)}={peer(n)}" for n in range(3))}


def called(said: str, *lost: int) -> Inventory:
    """Hosts that the inventory calls by their short names, or by their addresses."""
    found = inventory(lost=lost)
    hosts = tuple(replace(h, name=_called(n, said)) for n, h in enumerate(found.etcd.hosts))
    return replace(found, etcd=replace(found.etcd, hosts=hosts))


def _called(n: int, said: str) -> str:
    return f"etcd-{n}" if said == "name" else f"10.0.0.{10 + n}"


def installed(facts: HostFacts, n: int, said: str = "name", **more: str) -> HostFacts:
    """A master as the installer leaves it; the kernel's name lacks the domain."""
    machine = replace(facts.machine, hostname=f"etcd-{n}")
    values = {"ETCD_NAME": name(n), **NAMED, **more}
    return replace(facts, name=_called(n, said), machine=machine, conf=conf(n, **values), master=Master(CONFIG))


def gone(n: int, said: str = "name") -> UnreachableHost:
    return replace(silent(n), name=_called(n, said))


@pytest.mark.parametrize("said", ["name", "address"])
def test_masters_that_name_members_as_the_installer_does_owe_nothing(said: str) -> None:
    survey = {_called(n, said): installed(healthy(n), n, said) for n in range(3)}
    assert diagnose(called(said), survey).verdict is Verdict.HEALTHY


@pytest.mark.parametrize("said", ["name", "address"])
@pytest.mark.parametrize("cluster", [NAMED["ETCD_INITIAL_CLUSTER"], f"{name(0)}={peer(0)}"], ids=["conf", "data"])
def test_a_silent_host_goes_by_the_name_that_others_give_its_member(said: str, cluster: str) -> None:
    """etcd.conf has the list of the first day; whoever joined later stands in the data alone."""
    listed = tuple(replace(member(n), name=name(n)) for n in range(3))
    here = installed(deaf(0, data(0, listed)), 0, said, ETCD_INITIAL_CLUSTER=cluster)
    survey = {here.name: here, _called(1, said): gone(1, said), _called(2, said): gone(2, said)}
    known = host_addresses(called(said, 1, 2), survey)
    assert [known[one] for one in names(0, 1, 2)] == [_called(n, said) for n in range(3)]
    assert unknown_urls(here.name, Master(CONFIG), known) == []


@pytest.mark.parametrize("short", [False, True])
@pytest.mark.parametrize("url", [name(2), "10.0.0.12"])
def test_a_silent_host_goes_by_the_address_that_others_know_of_its_member(short: bool, url: str) -> None:
    """Its name alone is in the inventory. `checks/` said that its living member is none, and to take it out of every master."""
    found = called("name") if short else inventory()
    named = replace(found, etcd=replace(found.etcd, hosts=tuple(replace(h, address=h.name) for h in found.etcd.hosts)))
    listed = tuple(replace(member(n), name=name(n)) for n in range(3))
    config = master_config.parse(
        f"etcdClientInfo:\n  urls: ['https://{name(0)}:2379', 'https://{name(1)}:2379', 'https://{url}:2379']\n"
    )
    hosts = named.host_names
    living = [replace(installed(healthy(n, listed), n), name=hosts[n], master=Master(config)) for n in (0, 1)]
    survey = {**{facts.name: facts for facts in living}, hosts[2]: replace(silent(2), name=hosts[2])}
    assert pending_client_work(named, survey, MemberList(1, listed), whole=False) == []


def test_a_name_that_may_mean_two_hosts_means_none() -> None:
    """Packages call every member `default`; and a list may be older than the host that has the address now."""
    survey = {f"etcd-{n}": installed(healthy(n), n, ETCD_NAME="default") for n in (0, 1)}
    assert "default" not in host_addresses(called("name"), {**survey, "etcd-2": gone(2)})
    old = installed(healthy(1), 1, ETCD_INITIAL_CLUSTER=f"old.example.com={peer(2)}")
    known = host_addresses(called("name"), {"etcd-0": installed(healthy(0), 0), "etcd-1": old, "etcd-2": gone(2)})
    assert not {"old.example.com", name(2)} & known.keys()


def test_a_url_with_half_a_bracket_names_nobody() -> None:
    """etcd reads ETCD_INITIAL_CLUSTER only where it has no data, and runs on."""
    survey = {f"etcd-{n}": installed(healthy(n), n) for n in range(3)}
    survey["etcd-0"] = installed(
        healthy(0), 0, ETCD_INITIAL_CLUSTER=f"{name(0)}=http://[fd00::10:2380,{name(1)}={peer(1)}"
    )
    assert diagnose(called("name"), survey).verdict is Verdict.HEALTHY


def test_a_hosts_own_name_is_never_anothers() -> None:
    copied = installed(healthy(1), 1, ETCD_NAME="etcd-0")
    known = host_addresses(called("name"), {"etcd-0": installed(healthy(0), 0), "etcd-1": copied, "etcd-2": gone(2)})
    assert known["etcd-0"] == "etcd-0"


@pytest.mark.parametrize(
    ("url", "told"),
    [
        (f"https://{name(0)}:2379/", False),
        ("http://localhost:4001", False),
        (f"https://{name(1)}:2397", False),  # silent: where it serves is not known
        (f"https://{name(0)}:2397", True),
        (f"http://{name(0)}:2379", True),
        (f"https://{name(0)}", True),
    ],
)
def test_a_url_of_a_members_host_at_which_it_does_not_serve(url: str, told: bool) -> None:
    urls = conf(0, ETCD_ADVERTISE_CLIENT_URLS="https://10.0.0.10:2379", ETCD_LISTEN_CLIENT_URLS="http://127.0.0.1:4001")
    here = replace(healthy(0), conf=urls)
    master = Master(master_config.parse(f"etcdClientInfo:\n  urls:\n  - {url}\n"))
    found = unserved_urls(name(0), master, [here], host_addresses(inventory(), {name(0): here, name(1): silent(1)}))
    assert [line.partition(",")[0] for line in found] == [f"{name(0)}: etcdClientInfo.urls names {url}"] * told
