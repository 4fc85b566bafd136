"""Members that are known by addresses that their hosts no longer have: 10.0.0.1N has become 10.0.1.1N."""

import subprocess
from dataclasses import replace

import pytest

from requorum.etcd.config.editable import foreign_edits
from requorum.etcd.config.model import EtcdConfig
from requorum.hosts import operations
from requorum.hosts.clients.endpoint_list import text_with_endpoints
from requorum.hosts.clients.openshift import config as master_config
from requorum.hosts.clients.openshift.facts import Master
from requorum.hosts.diagnosis.addresses import (
    is_stalled,
    names_to_resolve,
    new_settings,
    readdressed_settings,
    with_move,
)
from requorum.hosts.diagnosis.endpoints import advertised_urls, host_addresses, text_as_recovery_wrote, unknown_urls
from requorum.hosts.diagnosis.marker import member_lines
from requorum.hosts.diagnosis.preflight.certificates import certificate_orders
from requorum.hosts.diagnosis.unreachable import likely_urls
from requorum.hosts.diagnosis.verdict.diagnose import diagnose
from requorum.hosts.diagnosis.verdict.result import HostDiagnosis
from requorum.hosts.facts.host import HostFacts
from requorum.hosts.facts.marker import Baseline
from requorum.hosts.facts.network.addresses import OWN_ADDRESSES, parse_addresses, parse_resolved, resolve_command
from requorum.hosts.procedures.abort.rules import plan_rollback
from requorum.hosts.survey.addresses import foreign_urls
from requorum.run.loss import Unread
from requorum.run.verdict import Verdict
from tests.unit.builders import (
    STARTING,
    THREE,
    data,
    emptied,
    healthy,
    leaderless,
    member,
    name,
    names,
    recovery_marker,
    stopped,
    survey,
    unreachable,
)
from tests.unit.etcd import units
from tests.unit.hosts.diagnosis.messages import with_starts
from tests.unit.hosts.diagnosis.moved_members import inventory, located, new, old, settings, stayed, verdict
from tests.unit.hosts.diagnosis.preflight.certified_hosts import SIGNS
from tests.unit.made_certificates import CONF, certificate, files


def moved(n: int, facts: HostFacts | None = None, *, edited: bool = False) -> HostFacts:
    return located(facts or stopped(n), settings(n, new(n) if edited else old(n)), new(n))


def codes(found: HostDiagnosis) -> list[str]:
    return [problem.code for problem in found.problems]


def by_name(n: int, host: str) -> HostFacts:
    listed = tuple(replace(member(k), peer_urls=(f"http://{host if k == n else name(k)}:2380",)) for k in THREE)
    return stopped(n, data(n, listed))


@pytest.mark.parametrize("edited", [False, True])
def test_moved_cluster_is_forced_from_the_newest_data(edited: bool) -> None:
    newest = stopped(2, data(2, last=(2, 105)))
    found = verdict(moved(0, edited=edited), moved(1, edited=edited), moved(2, newest, edited=edited))
    assert (found.verdict, found.acts, found.survivor, found.joiners) == (Verdict.LOST, True, name(2), names(0, 1))
    for n in THREE:
        assert f"{name(n)}: Its address has changed from {old(n)} to {new(n)}." in "\n".join(found.proof)
    assert Unread.ALL_READ.value in found.loss
    assert Unread.UNKNOWN.value not in found.loss


def test_two_moved_members_leave_no_quorum_but_may_still_follow_the_third() -> None:
    assert verdict(stayed(0), moved(1), moved(2)).verdict is Verdict.LOST
    running = [moved(n, leaderless(n), edited=True) for n in THREE]
    assert verdict(stayed(0, leaderless(0)), *running[1:]).settling
    assert not verdict(*running).settling


def test_stopped_cluster_stays_restartable() -> None:
    found = verdict(*map(stayed, THREE))
    assert (found.verdict, codes(found)) == (Verdict.RESTARTABLE, ["members-stopped"])


def test_one_moved_member_is_not_started() -> None:
    hosts = stayed(0), stayed(1), moved(2)
    found = diagnose(inventory(*hosts), with_starts(survey(*hosts)))
    assert (found.verdict, found.to_start) == (Verdict.RESTARTABLE, names(0, 1))


def test_unreachable_voter_must_be_declared_lost() -> None:
    hosts = (moved(0), moved(1), unreachable(2))
    assert (verdict(*hosts).verdict, codes(verdict(*hosts))) == (Verdict.UNPROVEN, ["host-not-declared-lost"])
    assert verdict(*hosts, lost=(2,)).possible_loss.assess(()).extent == "none"  # The other two are in every quorum.


def test_emptied_hosts_move_too() -> None:
    hosts = (moved(0), moved(1, emptied(1)), moved(2, emptied(2)))
    assert verdict(*hosts).acts
    assert hosts[1].conf.peer_urls == (f"http://{new(1)}:2380",)


def test_only_the_old_address_is_replaced() -> None:
    config = settings(0, old(0), ETCD_ADVERTISE_CLIENT_URLS=f"http://{old(0)}:2379,http://lb.example.com:443")
    facts = located(stopped(0), config, new(0))
    assert new_settings(replace(facts, conf=config), [facts, stayed(1), moved(2)]) == {
        "listen-peer-urls": f"http://{new(0)}:2380",
        "listen-client-urls": f"http://{new(0)}:2379,http://127.0.0.1:2379",
        "initial-advertise-peer-urls": f"http://{new(0)}:2380",
        "advertise-client-urls": f"http://{new(0)}:2379,http://lb.example.com:443",
        "initial-cluster": f"m0=http://{new(0)}:2380,m1=http://{old(1)}:2380,m2=http://{new(2)}:2380",
    }
    assert facts.conf.texts == config.texts
    assert old(0) not in replace(facts, conf=config).variables["etcd_client_urls"]


def test_new_address_may_be_ipv6_or_come_from_a_name_in_the_inventory() -> None:
    facts = located(stopped(0), settings(0, old(0)), "fd00::5 172.17.0.1", name(0), {name(0): ("fd00::5",)})
    assert facts.conf.peer_urls == ("http://[fd00::5]:2380",)


def test_swapped_addresses_are_two_moves() -> None:
    first, second = (located(stopped(n), settings(n, old(n)), old(1 - n)) for n in (0, 1))
    assert verdict(first, second, stayed(2)).acts
    assert host_addresses(inventory(first, second, stayed(2)), survey(first, second, stayed(2)))[old(0)] == name(1)


@pytest.mark.parametrize(
    ("config", "has", "ssh"),
    [
        pytest.param(settings(0, old(0)), new(0), "203.0.113.9", id="SSH through NAT"),
        pytest.param(settings(0, old(0)), new(0), "127.0.0.1", id="forwarded port"),
        pytest.param(
            settings(0, old(0), ETCD_LISTEN_CLIENT_URLS="http://10.9.0.1:2379"), new(0), "", id="two networks"
        ),
    ],
)
def test_unknown_new_address_is_refused(config: EtcdConfig, has: str, ssh: str) -> None:
    found = verdict(located(stopped(0), config, has, ssh), moved(1), moved(2))
    assert (found.acts, codes(found)) == (False, ["new-address-unknown"])
    assert f"Set `address:` for {name(0)}" in found.advice[0]


def test_host_behind_nat_has_not_moved() -> None:
    config = settings(0, old(0), listen="0.0.0.0")
    assert located(leaderless(0), config, new(0), ssh=old(0), stalled=True).move is None
    assert located(stopped(0), config, new(0), stalled=True).move is None
    assert located(healthy(0), config, new(0)).move is None
    assert located(leaderless(0), config, new(0)).move is None


def test_wildcard_listener_has_moved_if_it_runs_without_a_leader() -> None:
    config = settings(0, old(0), listen="0.0.0.0")
    marker = replace(recovery_marker(), found=Baseline("activating", "enabled", False, True, True, ""))
    for facts in (leaderless(0), stopped(0, fenced=True, marker=marker)):
        assert located(facts, config, new(0), stalled=True).conf.peer_urls == (f"http://{new(0)}:2380",)


def test_missing_leader_is_evidence_only_if_a_majority_runs_with_its_data() -> None:
    assert is_stalled([leaderless(0), leaderless(1), stopped(2)])
    assert not is_stalled([leaderless(0), emptied(1, STARTING), leaderless(2, data(2, unwritten=True))])
    assert not is_stalled([leaderless(0), stopped(1), stopped(2)])
    assert not is_stalled([leaderless(0), leaderless(1), healthy(2)])


def test_names_that_resolve_to_the_new_address_are_no_change() -> None:
    def hosts(listen) -> list[HostFacts]:
        return [
            located(by_name(n, name(n)), settings(n, name(n), listen(n)), new(n), resolved={name(n): (new(n),)})
            for n in THREE
        ]

    assert codes(verdict(*hosts(new))) == ["members-stopped"]
    assert codes(verdict(*hosts(old))) == [*["listen-address-missing"] * 3, "members-stopped"]


def test_name_has_moved_only_if_the_settings_have_another() -> None:
    facts, resolved = by_name(0, "ip-10-0-0-10"), {"ip-10-0-1-10": (new(0),)}
    assert located(facts, settings(0, "ip-10-0-0-10", "0.0.0.0"), new(0), resolved=resolved).move is None
    move = located(facts, settings(0, "ip-10-0-1-10", "0.0.0.0"), new(0), resolved=resolved).move
    assert move is not None
    assert (move.old, move.new, move.settings) == (("ip-10-0-0-10",), "ip-10-0-1-10", {})


def test_data_of_another_member_is_no_move() -> None:
    assert located(stopped(0, data(1)), settings(0, old(0)), old(0)).move is None


def test_nothing_has_moved_if_the_hosts_addresses_are_unknown() -> None:
    assert with_move(replace(stopped(0), conf=settings(0, new(0))), new(0), {}, stalled=False).move is None


def test_old_addresses_are_neither_trusted_nor_probed() -> None:
    assert not moved(0, healthy(0)).api.is_healthy  # another machine has responded at the old address
    hosts = (moved(0), moved(1, edited=True), unreachable(2))
    assert {url.split(":")[1] for url in foreign_urls(hosts[:2])} == {f"//{old(2)}"}
    forced = replace(hosts[0], forced_by=replace(recovery_marker(), members=(f"a1 http://{old(1)}:2380",)))
    assert set(likely_urls(forced, inventory(*hosts), survey(*hosts)).values()) == {name(2)}


def test_with_quorum_the_member_list_is_updated() -> None:
    first, second = stayed(0, healthy(0)), stayed(1, healthy(1))
    down = verdict(first, second, moved(2))
    assert (down.verdict, down.acts, down.joiners, down.removals) == (Verdict.DEGRADED, True, names(2), ())
    following = moved(2, healthy(2), edited=True)
    assert verdict(first, second, following).verdict is Verdict.UNFINISHED
    (change,) = operations.membership.update_moved_members(first, [first, second, following])
    assert change.describe() == f"etcdctl member update a2 --peer-urls=http://{new(2)}:2380"


def test_members_with_each_others_urls_get_placeholders_first() -> None:
    one, other = healthy(1), healthy(2)
    swapped = [replace(one, conf=other.conf), replace(other, conf=one.conf)]
    changes = operations.membership.release_peer_urls(healthy(0), swapped)
    assert [change.describe().split()[3] for change in changes] == ["a1", "a2"]
    assert not operations.membership.release_peer_urls(healthy(0), [one, other])


def test_member_that_the_quorum_may_need_keeps_its_data() -> None:
    found = verdict(stayed(0, healthy(0)), *(moved(n, leaderless(n)) for n in (1, 2)))
    assert (found.acts, found.joiners, found.others) == (True, names(1, 2), ())


def test_settings_follow_a_member_list_that_an_interrupted_run_has_updated() -> None:
    updated = stopped(0, data(0, (replace(member(0), peer_urls=(f"http://{new(0)}:2380",)), member(1))))
    assert moved(0, updated).move is None
    assert moved(0, replace(updated, marker=recovery_marker())).conf.peer_urls == (f"http://{new(0)}:2380",)


def advertising(n: int, facts: HostFacts, urls: str, listen: str = "") -> HostFacts:
    urls, listen = urls.format(old(n)), (listen or urls).format(old(n))
    config = settings(n, old(n), ETCD_INITIAL_ADVERTISE_PEER_URLS=urls, ETCD_LISTEN_PEER_URLS=listen)
    facts = replace(facts, may_start=True)
    return located(facts, config, old(n), resolved={name(n): (old(n),)})


@pytest.mark.parametrize("url", ["https://{}:2380", "http://{}:2390"])
def test_another_scheme_or_port_is_forced_only_without_a_reachable_majority(url: str) -> None:
    found = verdict(*(advertising(n, leaderless(n), url) for n in THREE))
    assert (found.verdict, found.acts, Unread.ALL_READ.value in found.loss) == (Verdict.LOST, True, True)
    found = verdict(stayed(0, healthy(0)), stayed(1, healthy(1)), advertising(2, stopped(2), url))
    assert (found.verdict, found.acts, found.joiners, found.removals) == (Verdict.DEGRADED, True, names(2), ())


def test_members_whose_listed_urls_still_work_are_only_started() -> None:
    found = verdict(
        advertising(0, stopped(0), f"http://{name(0)}:2380", "http://{}:2380"),
        *(advertising(n, stopped(n), "http://{0}:2380,http://{0}:2390") for n in (1, 2)),
    )
    assert (found.verdict, found.acts, found.to_start) == (Verdict.RESTARTABLE, True, names(*THREE))
    assert sum("Its peer URL has changed" in line for line in found.proof) == 3


def test_only_member_with_the_default_url_and_name_is_not_forced() -> None:
    listed = (replace(member(0), name="default", peer_urls=("http://localhost:2380",)),)
    found = verdict(advertising(0, stopped(0, data(0, listed)), "http://{}:2380"))
    assert (found.verdict, found.acts) == (Verdict.RESTARTABLE, True)
    assert verdict(stayed(0, healthy(0, listed))).verdict is Verdict.UNFINISHED


def test_member_of_a_discarded_history_is_not_said_to_move() -> None:
    hosts = [stayed(n, healthy(n, (replace(member(n), peer_urls=("http://localhost:2380",)),))) for n in (0, 1)]
    given = inventory(*hosts)
    found = diagnose(replace(given, etcd=replace(given.etcd, survivor=name(0), accept_loss=True)), survey(*hosts))
    assert hosts[1].move is not None
    assert [line.partition(":")[0] for line in found.proof if "Its peer URL has changed" in line] == [name(0)]


def test_data_on_hosts_with_other_names_and_addresses_needs_no_decision() -> None:
    found = verdict(*(located(stopped(n), settings(n, new(n), ETCD_NAME=f"new{n}"), new(n)) for n in THREE))
    assert (found.verdict, found.acts, Unread.ALL_READ.value in found.loss) == (Verdict.LOST, True, True)


@pytest.mark.parametrize("url", ["http://localhost:2380", "http://10.9.9.9:2380", "https://{}:2380", "http://{}:2390"])
@pytest.mark.parametrize("listen", ["http://{}:2380", "http://{}:2381"])
def test_contradictory_settings_are_not_adopted(url: str, listen: str) -> None:
    others = (advertising(n, leaderless(n), "http://{}:2390") for n in (0, 1))
    (problem,) = verdict(*others, advertising(2, leaderless(2), url, listen)).problems
    assert (problem.code, problem.host) == ("peer-url-mismatch", name(2))
    assert "ETCD_INITIAL_ADVERTISE_PEER_URLS" in str(problem)


def with_tls(n: int, *san: str) -> HostFacts:
    facts = replace(stopped(n), certificates=files(certificate("leaf", names=san)))
    return located(facts, settings(n, old(n), scheme="https", **CONF), new(n))


def test_certificates_without_the_new_address_are_refused() -> None:
    found = verdict(with_tls(0, old(0)), with_tls(1, old(1), new(1)), with_tls(2, old(2)))
    assert [(one.code, one.host) for one in found.problems] == [
        ("certificate-lacks-new-address", name(n)) for n in (0, 2)
    ]
    assert f"with {new(0)} in the SAN" in found.advice[0]


def test_ca_issues_certificates_for_the_survivor_too() -> None:
    hosts = (replace(with_tls(0, old(0), "lb.example.com"), ca=SIGNS), with_tls(1, new(1)), with_tls(2, new(2)))
    assert verdict(*hosts).acts
    (order,) = certificate_orders(inventory(*hosts), {one.name: one for one in hosts}, name(0), names(*THREE), {})
    assert (order.host, order.kinds) == (name(0), ("server", "peer"))
    assert order.names == (f"IP:{new(0)}", f"DNS:{name(0)}", "DNS:lb.example.com")


def test_clients_follow_the_new_addresses() -> None:
    hosts = (moved(0), moved(1, edited=True), moved(2))
    known, urls = host_addresses(inventory(*hosts), survey(*hosts)), advertised_urls(hosts)
    original = master_config.parse("etcdClientInfo:\n  urls:\n" + "".join(f"  - http://{old(n)}:2379\n" for n in THREE))
    assert unknown_urls(name(0), Master(original), known) == []
    config = master_config.parse(text_with_endpoints(name(0), Master(original), names(*THREE), urls, known))
    assert config.urls == tuple(f"http://{new(n)}:2379" for n in THREE)
    assert text_as_recovery_wrote(name(0), config, original, urls, known) == config.text


def test_abort_accepts_the_new_address_but_no_other_edit_of_the_urls() -> None:
    original = settings(0, old(0))

    def foreign(config: EtcdConfig) -> list[str]:
        facts = located(stopped(0), config, new(0))
        return foreign_edits(facts.conf, original, config.texts, readdressed_settings(facts, original))

    assert foreign(settings(0, new(0))) == []
    assert foreign(settings(0, old(0), ETCD_INITIAL_CLUSTER_STATE="existing")) == []
    assert foreign(settings(0, new(0), scheme="https")) == [original.path]
    assert foreign(settings(0, "10.9.9.9")) == [original.path]


def test_abort_does_not_start_an_etcd_that_cannot_bind() -> None:
    for edited in (False, True):
        baseline = operations.marker.marker_for(moved(0, leaderless(0), edited=edited), recovery_marker()).found
        assert baseline is not None
        assert baseline.starts is edited


def test_commands_read_addresses() -> None:
    def output(script: str) -> str:
        return subprocess.run(["bash", "-c", script], capture_output=True, text=True, check=True).stdout

    fake_ip = "ip() { printf '%s\\n' '2: eth0    inet 10.0.1.10/24 brd 10.0.1.255' '2: eth0    inet6 fd00:0::5/64'; }"
    assert parse_addresses(output(f"{fake_ip}\n{OWN_ADDRESSES}")) == (new(0), "fd00::5")
    assert parse_addresses(output(f"ip() {{ false; }}; hostname() {{ echo {new(1)}; }}\n{OWN_ADDRESSES}")) == (new(1),)
    fake_getent = f'timeout() {{ [ "$4" = known ] && printf "%s\\n" "{new(0)}  STREAM known" "{new(0)}  DGRAM"; }}'
    assert parse_resolved(output(f"{fake_getent}\n{resolve_command(['known', 'gone'])}")) == {
        "known": (new(0),),
        "gone": (),
    }


def test_address_that_cannot_be_edited_is_left_to_the_operator() -> None:
    """An edit of the anchored value would also change the setting that refers to it."""
    text = (
        "name: m1\ndata-dir: /var/lib/etcd\n"
        f"initial-advertise-peer-urls: &peer http://{old(1)}:2380\nlisten-peer-urls: *peer\n"
        f"advertise-client-urls: http://{old(1)}:2379\n"
    )
    config = units.parsed(
        {units.OWN: units.unit(f"ExecStart=/usr/bin/etcd --config-file {units.YAML}"), units.YAML: text}
    )
    found = verdict(moved(0), located(stopped(1), config, new(1)), moved(2))
    assert (codes(found), found.acts) == (["address-not-editable"], False)
    assert f"{units.YAML}: http://{new(1)}:2380" in found.problems[0].remedy


@pytest.mark.parametrize("forced_by", ["no", "an earlier", "this"])
def test_only_member_counts_as_forced_only_once_this_recovery_has_forced_it(forced_by: str) -> None:
    alone = stopped(0, data(0, (member(0),)))
    marker = replace(recovery_marker(), members=member_lines(alone), forces=True)
    record = {"no": None, "an earlier": replace(marker, recovery="20250101-0000"), "this": marker}[forced_by]
    host = moved(0, replace(alone, marker=marker, forced_by=record), edited=True)
    found, abort = verdict(host), plan_rollback(inventory(host), survey(host))
    assert (found.verdict, found.acts) == (Verdict.UNFINISHED if record is marker else Verdict.LOST, True)
    assert ("abort-too-late" in [one.code for one in abort.problems]) == (record is marker)


@pytest.mark.parametrize("host", ["[::]", "0.0.0.0", "127.0.0.1"])
def test_a_peer_url_that_no_peer_can_use_is_not_put_into_the_member_list(host: str) -> None:
    assert located(stopped(0), settings(0, host), old(0)).move is None


def test_no_name_is_resolved_unless_a_move_could_be_found() -> None:
    assert not names_to_resolve(stayed(0), name(0))
    assert not names_to_resolve(stopped(0), name(0))  # The host's own addresses are unknown.
    assert names_to_resolve(moved(0, edited=True), name(0)) == {name(0)}


def test_member_that_is_also_listed_by_a_name_has_not_moved_while_that_name_fails_to_resolve():
    urls = (f"http://{old(0)}:2380", "http://peer-0.example.com:2380")
    listed = (replace(member(0), peer_urls=urls), member(1), member(2))
    config = settings(0, old(0), listen="0.0.0.0", ETCD_INITIAL_ADVERTISE_PEER_URLS=",".join(urls))
    assert located(leaderless(0, data(0, listed)), config, new(0), stalled=True).move is None


def test_the_fault_of_a_ca_that_cannot_issue_certificates_for_the_new_address_is_named():
    host = replace(with_tls(0, old(0)), ca=replace(SIGNS, missing=("/etc/etcd/ca/serial",)))
    refused = verdict(host, with_tls(1, new(1)), with_tls(2, new(2)))
    assert codes(refused) == ["certificate-lacks-new-address", "ca-unavailable"]
    assert "/etc/etcd/ca/serial does not exist" in str(refused.problems[1])
