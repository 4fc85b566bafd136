"""`--from-host`: its argument, and the inventory for given facts. No host is contacted."""

from dataclasses import replace
from pathlib import Path

import pytest

from requorum.cli.init import from_host
from requorum.cli.init.draft import Draft, DraftHost
from requorum.cli.init.from_host import draft_from_members, find_members, with_masters
from requorum.cli.init.probe import Probe
from requorum.cli.init.render import render
from requorum.cli.init.target import Target, parse_target
from requorum.etcd.api.responses import Member
from requorum.hosts.diagnosis.lineage import host_of
from requorum.hosts.facts.host import HostFacts
from requorum.hosts.facts.marker import line_of
from requorum.inventory import Inventory, Ssh, load
from requorum.inventory.init_errors import InitError, MemberListError
from requorum.remote import UnreachableError
from requorum.remote.errors import UnresolvedError
from requorum.run.other_data import OtherMembers
from requorum.run.unknown import UnreachableHost
from tests.unit import builders as b
from tests.unit.cli.init.conftest import Init

PEERS = ["10.0.0.10", "10.0.0.11", "10.0.0.12"]


@pytest.mark.parametrize(
    ("text", "target"),
    [
        ("etcd-0", Target(None, "etcd-0", None)),
        ("ops@192.0.2.1:2222", Target("ops", "192.0.2.1", 2222)),
        ("anna@corp.example.com@etcd-0", Target("anna@corp.example.com", "etcd-0", None)),
        ("ops@2001:db8::22", Target("ops", "2001:db8::22", None)),
        ("[2001:db8::1]", Target(None, "2001:db8::1", None)),
        ("ssh://ops@[2001:db8::1]:22", Target("ops", "2001:db8::1", 22)),
    ],
)
def test_target(text: str, target: Target) -> None:
    assert parse_target(text) == target


@pytest.mark.parametrize(
    "text", ["", "@a", "a:", "a:0", "a:65536", "a:2379", "a b", "-oX", "[::1", "https://a", "u:CANARY@a"]
)
def test_wrong_target(text: str) -> None:
    with pytest.raises(InitError) as error:
        parse_target(text)
    assert "CANARY" not in str(error.value)


def drafted(facts: HostFacts, address: str = PEERS[0]) -> Draft:
    return draft_from_members(find_members(facts), DraftHost("given", address, Ssh("ops", 2222, sudo=True)))


def loaded(draft: Draft) -> Inventory:
    Path("out.yaml").write_text(render(draft, "prod", ()))
    return load(Path("out.yaml"))


def addresses(draft: Draft) -> list[str]:
    return [host.address for host in loaded(draft).etcd.hosts]


def test_running_member_and_data_outrank_initial_cluster() -> None:
    listed = b.members(0, 1, 3)
    for facts in (b.healthy(0, listed), b.stopped(0, b.data(0, listed))):
        draft = drafted(facts)
        assert addresses(draft) == ["10.0.0.10", "10.0.0.11", "10.0.0.13"]
        assert [peer.name for peer in find_members(facts).unlisted] == ["m2"]
        assert {host.ssh for host in draft.etcd} == {Ssh("ops", 2222, sudo=True)}


def test_an_outdated_entry_in_the_member_list_is_still_this_hosts_member() -> None:
    listed = b.members(0, 1, 2)
    outdated = replace(listed[0], name="default", peer_urls=("http://localhost:2380",))
    facts = b.healthy(0, (outdated, *listed[1:]))
    assert find_members(facts).unlisted == ()


def test_emptied_host_falls_back_on_initial_cluster() -> None:
    draft = drafted(b.emptied(1), PEERS[1])
    assert addresses(draft) == PEERS
    assert "may be out of date" in draft.notes[0]


def test_host_without_any_member_list() -> None:
    with pytest.raises(MemberListError, match="another member"):
        find_members(replace(b.emptied(0), conf=b.conf(0, among=())))


def test_hosts_that_a_recovery_has_removed_are_listed() -> None:
    marker = replace(
        b.recovery_marker(), members=tuple(line_of(b.node(n), [b.peer(n)], learner=False) for n in range(3))
    )
    draft = drafted(b.healthy(0, b.members(0), marker=marker))
    assert ([host.name for host in draft.etcd], addresses(draft), draft.notes) == (["m0", "m1", "m2"], PEERS, ())


def listed(names: list[str], peers: list[str] = PEERS) -> tuple[Member, ...]:
    return tuple(
        Member(b.node(n), name, (f"https://{peers[n]}:2380",), (f"https://192.0.2.{n + 1}:2379",), False)
        for n, name in enumerate(names)
    )


SHORT, FULL = ["a", "b", "c"], ["a.example.com", "b.example.com", "c.example.com"]
IPV6 = ["2001:db8::1", "2001:db8::2", "2001:db8::3"]


@pytest.mark.parametrize(
    ("members", "given", "expected", "is_noted"),
    [
        (listed(SHORT), "192.0.2.1", ["192.0.2.1", "192.0.2.2", "192.0.2.3"], False),
        (listed(SHORT), "a", SHORT, False),
        (listed(SHORT), FULL[0], FULL, False),
        (listed(FULL), "a", SHORT, False),
        (listed(SHORT), "198.51.100.1", ["198.51.100.1", *PEERS[1:]], True),
        (listed(["a", "", "no host name"]), "a", ["a", *PEERS[1:]], False),
        (listed(["default"] * 3), "192.0.2.1", ["192.0.2.1", *PEERS[1:]], False),
        (listed(["default"] * 3, [f"[{one}]" for one in IPV6]), IPV6[0], IPV6, False),
    ],
)
def test_addresses_follow_the_given_one_and_match_when_hosts_are_dead(members, given, expected, is_noted) -> None:
    draft = drafted(replace(b.healthy(0, members), conf=b.conf(0, among=())), given)
    inventory = loaded(draft)
    assert sorted(addresses(draft)) == sorted(expected)
    assert bool(draft.notes) == is_noted
    dead = {name: UnreachableHost(name, "down", "") for name in inventory.host_names}
    assert [inventory.host(host_of(member, inventory, dead)).address for member in members] == expected


def test_forwarded_port_applies_only_to_the_given_host() -> None:
    assert [host.ssh.port for host in loaded(drafted(b.healthy(0), "127.0.0.1")).etcd.hosts] == [2222, None, None]


@pytest.mark.parametrize(
    ("inspected", "masters"), [((False, False), ()), ((True, False), ("m0",)), ((True, True), ("m0", "m1", "m2"))]
)
def test_masters(inspected: tuple[bool, bool], masters: tuple[str, ...]) -> None:
    draft = drafted(b.healthy(0))
    probes = {host.name: Probe(host, True, is_master=found) for host, found in zip(draft.etcd, inspected, strict=False)}
    probes["m2"] = Probe(draft.etcd[2], False, UnreachableError("m2", expected="", found="", advice=""))
    assert loaded(with_masters(draft, probes)).master_names == masters


def test_unit_option_is_written_to_the_inventory(init: Init) -> None:
    assert init("--unit", "a b").exit == 4
    assert {host.unit for host in init("--unit", "kv").inventory.etcd.hosts} == {"kv.service"}


@pytest.mark.parametrize(
    ("others", "note", "expected"),
    [
        ([b.healthy(1), b.healthy(2)], "still lists it", PEERS),
        ([b.healthy(1), None], "still lists it", PEERS),
        ([b.healthy(n, b.members(1, 2)) for n in (1, 2)], "run a cluster without 10.0.0.10", PEERS[:1]),
        ([b.stopped(1), b.stopped(2)], "report no members", PEERS[:1]),
        ([b.emptied(1), b.emptied(2)], "have no member", PEERS[:1]),
        ([None, None], "could not be asked", PEERS[:1]),
    ],
)
def test_hosts_that_only_initial_cluster_names_are_asked(
    others: list[HostFacts | None], note: str, expected: list[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    draft = draft_among(dict(zip(PEERS, [b.healthy(0, b.members(0)), *others], strict=True)), monkeypatch)
    assert addresses(draft) == expected
    [said] = draft.notes
    assert f"{note}: m1 (10.0.0.11), m2 (10.0.0.12)." in said


@pytest.mark.parametrize(
    ("others", "expected"),
    [
        ([b.healthy(1), b.healthy(2)], PEERS),
        ([b.stopped(1), None], PEERS),
        ([b.healthy(n, b.members(1, 2)) for n in (1, 2)], PEERS[:1]),
        ([None, None], PEERS[:1]),
    ],
    ids=["serving", "stopped", "another cluster", "unreachable"],
)
def test_hosts_that_only_unused_data_names_are_asked(
    others: list[HostFacts | None], expected: list[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    """The database records a member that has joined later without its name."""
    named = tuple(replace(member, name="") for member in b.data(0).members[1:])
    source = replace(
        b.healthy(0, b.members(0)), conf=b.conf(0, among=(0,)), other_members=(OtherMembers("/old", named),)
    )
    draft = draft_among(dict(zip(PEERS, [source, *others], strict=True)), monkeypatch)
    assert [host.name for host in draft.etcd] == ["m0", "m1", "m2"][: len(expected)]
    assert addresses(draft) == expected
    assert "10.0.0.11, 10.0.0.12." in draft.notes[0]
    assert draft.has_known_fault


@pytest.mark.parametrize("listed_at", ["http://localhost:2380", ""])
def test_hosts_that_name_each_other_but_run_alone_are_all_written(
    listed_at: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    alone = [b.healthy(n, (replace(b.member(n), peer_urls=(listed_at or b.peer(n),)),)) for n in range(3)]
    draft = draft_among(dict(zip(PEERS, alone, strict=True)), monkeypatch)
    assert addresses(draft) == PEERS
    [said] = draft.notes
    assert "each runs a cluster of its own: m1 (10.0.0.11), m2 (10.0.0.12)." in said


def test_names_that_only_the_hosts_know_are_resolved_there(monkeypatch: pytest.MonkeyPatch) -> None:
    resolved = {"b": ("127.0.1.1", PEERS[1]), "c": ()}
    monkeypatch.setattr(from_host, "_resolve_on", lambda _, names: {name: resolved[name] for name in names})
    first = replace(b.healthy(0, listed(SHORT, SHORT)), conf=b.conf(0, among=()))
    draft = draft_among({PEERS[0]: first, PEERS[1]: b.healthy(1)}, monkeypatch)
    assert [(host.name, host.address) for host in draft.etcd] == [("a", PEERS[0]), ("b", PEERS[1]), ("c", "c")]


def draft_among(facts: dict[str, HostFacts | None], monkeypatch: pytest.MonkeyPatch) -> Draft:
    """Return the draft from the first of these hosts. A host without facts is down, and any other name is unknown."""

    def probe(host: DraftHost, **_: object) -> Probe:
        if host.address not in facts:
            return Probe(host, False, UnresolvedError(host.name, expected="a login", found="no address", advice=""))
        if facts[host.address]:
            return Probe(host, True)
        return Probe(host, False, UnreachableError(host.name, expected="a login", found="a timeout", advice=""))

    monkeypatch.setattr(from_host, "prepare_logins", lambda _: None)
    monkeypatch.setattr(from_host, "probe", probe)
    monkeypatch.setattr(from_host, "probe_all", lambda hosts, _: {host.name: probe(host) for host in hosts})
    monkeypatch.setattr(from_host, "_read_facts", lambda host, _: facts[host.address])
    draft, _ = from_host.draft_from_host(DraftHost("given", PEERS[0], Ssh()))
    return draft
