"""The single guards and boundaries of the rules for certificates."""

from dataclasses import replace
from datetime import timedelta

import pytest

from requorum.etcd.tls.certificates import trust_mismatch
from requorum.etcd.tls.clients import describe_expired_clients
from requorum.etcd.tls.clocks import Clock, check_offset
from requorum.etcd.tls.pem import certificates_of, is_valid
from requorum.hosts.diagnosis.preflight.certificates import CertificateOrder, check_order, find_signers
from requorum.hosts.facts.pki.ca import Ca, CaKey
from requorum.hosts.facts.pki.certificate_requests import CertificateRequests
from requorum.hosts.procedures.certificates import rules
from requorum.hosts.procedures.certificates.procedure import CertificateRepair
from requorum.run.diagnosis import RepairWork
from tests.unit.builders import (
    conf,
    data,
    emptied,
    facts,
    healthy,
    leaderless,
    machine,
    name,
    names,
    recovery_marker,
    stopped,
    unit,
)
from tests.unit.hosts.procedures.certificates.dates import LONG_AGO
from tests.unit.hosts.procedures.certificates.orders import with_file
from tests.unit.hosts.procedures.certificates.tls_runs import KEY, run_for, valid
from tests.unit.hosts.procedures.certificates.tls_runs import use_tls as use_tls
from tests.unit.made_certificates import BOTH, CA, CONF, NOW, OTHER, certificate, files, public

UNREADABLE = {"readable": False, "pem": b""}
MISSING = {**UNREADABLE, "there": False}
ALL_EXPIRED = dict.fromkeys(range(3), files(certificate("leaf", begins=LONG_AGO)))


def tls_host(number=0, certificates=None, state=healthy, **changes):
    return replace(
        state(number), conf=conf(number, **CONF), certificates=certificates or files(valid(number)), **changes
    )


def by_name(*hosts):
    return {host.name: host for host in hosts}


def faults_of(host, *others):
    return {
        fault.kind: fault.code.removeprefix("certificate-") for fault in rules.find_faults(host, by_name(host, *others))
    }


def like_valid(**changes):
    return certificate("leaf", "ca", [name(0), "10.0.0.10"], **changes)


@pytest.mark.parametrize(
    ("setting", "changes", "expected"),
    [
        ("peer-cert-file", UNREADABLE, {}),
        ("peer-key-file", UNREADABLE, {}),
        ("peer-trusted-ca-file", MISSING, {}),
        ("peer-cert-file", MISSING, {"peer": "unreadable"}),
        ("peer-key-file", MISSING, {"peer": "unreadable"}),
        ("peer-key-file", {"pem": b""}, {"peer": "unreadable"}),
        ("peer-cert-file", {"pem": like_valid(usages=BOTH[:1])}, {"peer": "usage"}),
    ],
)
@pytest.mark.parametrize("state", [healthy, emptied])
def test_only_what_a_new_certificate_corrects_is_a_fault(state, setting, changes, expected):
    assert faults_of(with_file(tls_host(state=state), setting, **changes)) == expected


def test_a_key_is_not_blamed_on_a_host_without_openssl():
    assert faults_of(with_file(tls_host(ca=Ca(has_openssl=False)), "peer-key-file", pem=b"")) == {}


def test_a_certificate_that_is_itself_in_the_bundle_stays():
    pinned = valid(0, "other")
    assert faults_of(tls_host(0, files(pinned, CA + pinned))) == {}


def test_a_foreign_server_certificate_is_a_fault_only_if_it_is_the_exception():
    host = with_file(tls_host(), "cert-file", pem=valid(0, "other"))
    assert faults_of(host) == {}
    assert faults_of(host, tls_host(1)) == {"server": "untrusted"}
    assert faults_of(tls_host(0, files(valid(0, "other")))) == {"server": "untrusted", "peer": "untrusted"}


def test_a_certificate_is_valid_in_its_first_and_last_second():
    pem = like_valid(begins=NOW, days=0)
    assert is_valid(certificates_of(pem)[0], NOW)
    assert faults_of(tls_host(0, files(pem))) == {}


@pytest.mark.parametrize(("days", "is_expiring"), [(0, False), (30, True), (31, False)])
def test_the_period_of_a_renewal_includes_its_last_second(days, is_expiring):
    host = tls_host(0, files(like_valid(begins=NOW, days=days), certificate("ca", begins=NOW, days=days)))
    assert bool(rules.find_expiring(host, 30)) is is_expiring
    assert bool(rules.check_ca_lasts(host, 30, by_name(host))) is is_expiring
    assert bool(host.certificates.expiring(NOW, NOW + timedelta(days=30))) is is_expiring
    assert rules.check_foreign_expiring(host, 30) == []


def test_a_key_that_is_mounted_by_itself_needs_a_restart():
    assert rules.needs_restart(tls_host(unit=replace(unit(), volumes=(("/etc/etcd/peer.key", "/key"),))))


def test_no_restart_is_offered_while_another_member_has_expired_certificates():
    outdated = tls_host(0, replace(files(valid(0)), rejected=("peer",)))
    assert rules.find_outdated(by_name(outdated, tls_host(1, ALL_EXPIRED[1]))) == []
    assert rules.find_outdated(by_name(outdated, tls_host(1, ALL_EXPIRED[1], emptied))) == [name(0)]


@pytest.mark.parametrize(
    ("state", "bundle", "can_sign"),
    [(healthy, OTHER, False), (emptied, OTHER, True), (healthy, None, True)],
    ids=["member", "empty host", "no bundle"],
)
def test_every_known_bundle_of_a_member_must_have_the_signer(state, bundle, can_sign):
    host = tls_host(ca=KEY)
    signers, _ = find_signers(host, ["peer"], by_name(host, tls_host(1, files(valid(1), bundle), state)))
    assert bool(signers) is can_sign


@pytest.mark.parametrize(("keys", "chosen"), [(("other", "ca"), "/ca"), (("other",), "/other")])
def test_the_ca_that_is_in_use_is_preferred(keys, chosen):
    host = tls_host(0, files(None, OTHER + CA), ca=Ca(keys=tuple(CaKey(f"/{key}", public(key)) for key in keys)))
    signers, _ = find_signers(host, ["peer"], by_name(host, tls_host(1, files(valid(1), OTHER + CA))))
    assert signers["peer"].key == chosen


def test_a_members_own_key_does_not_sign():
    host = tls_host(0, files(CA, key="ca"), ca=Ca(keys=(CaKey("/etc/etcd/peer.key", public("ca")),)))
    _, [fault] = find_signers(host, ["peer"], by_name(host))
    assert "self-signed" in fault


@pytest.mark.parametrize(
    ("length", "entries", "is_refused"),
    [(64, ("DNS:a",), False), (65, ("DNS:a",), True), (1, (), True), (1, ("DNS:a", "DNS:$b"), True)],
)
def test_the_names_that_can_be_certified(length, entries, is_refused):
    order = CertificateOrder(name(0), ("peer",), (), (), "", "a" * length, entries)
    assert any(check_order(order, by_name(tls_host()))) is is_refused


@pytest.mark.parametrize(
    ("skewed", "seconds", "is_renewal", "is_refused"),
    [(1, 5, False, False), (1, 6, False, True), (2, 60, True, False), (2, 61, True, True), (2, 61, False, False)],
)
def test_how_far_a_clock_may_be_from_the_signers(skewed, seconds, is_renewal, is_refused):
    hosts = [tls_host(number) for number in range(3)]
    hosts[skewed] = tls_host(skewed, machine=machine(skewed, clock=NOW.timestamp() + seconds))
    order = CertificateOrder(name(1), ("peer",), (), (), name(0), "a", ("DNS:a",), is_renewal=is_renewal)
    assert any(check_order(order, by_name(*hosts))) is is_refused


def test_a_clock_is_blamed_only_beyond_a_minute_and_for_a_date():
    assert [bool(check_offset("host", offset)) for offset in (-61, -60, 60, 61)] == [True, False, False, True]
    assert Clock("host", NOW, 3600).judge(lambda _: []) == []


def test_trust_is_checked_in_both_directions_unless_the_certificate_is_replaced():
    own = files(valid(0))
    foreign = files(valid(1, "other"))
    assert len(trust_mismatch(own, "a", foreign, "b")) == len(trust_mismatch(foreign, "b", own, "a")) == 1
    assert trust_mismatch(own, "a", replace(foreign, renewed=("peer",)), "b") == []
    assert trust_mismatch(own, "a", files(None, None), "b") == []


def test_an_old_ca_is_no_expired_client():
    [old_ca] = certificates_of(certificate("ca", begins=LONG_AGO))
    assert describe_expired_clients("a", {"/old.crt": old_ca}, files(valid(0)), Clock("a", NOW, 0)) == []


@pytest.mark.parametrize(("seconds_later", "is_expired"), [(0, False), (1, True)])
def test_a_client_certificate_is_valid_in_its_last_second(seconds_later, is_expired):
    [leaf] = certificates_of(certificate("leaf", days=2))
    clock = Clock("a", leaf.not_valid_after_utc + timedelta(seconds=seconds_later), 0)
    assert bool(describe_expired_clients("a", {"/client.crt": leaf}, files(valid(0)), clock)) == is_expired


@pytest.mark.parametrize(
    ("second", "has_old_peer", "expected"),
    [(leaderless, False, True), (leaderless, True, False), (stopped, False, False)],
)
def test_stopped_members_start_first_only_beside_a_majority_that_they_can_reach(
    monkeypatch, second, has_old_peer, expected
):
    monkeypatch.setattr(rules, "needs_restart", lambda _: has_old_peer)
    run = run_for(leaderless(0), second(1), stopped(2), faulty=ALL_EXPIRED)
    assert CertificateRepair(run).can_start_others_first() is expected


def test_writes_show_no_quorum_beside_another_cluster_or_a_forced_start():
    hosts = [facts(number, data=replace(data(number), db=None, busy=True, error="busy")) for number in range(3)]
    assert run_for(*hosts, faulty=ALL_EXPIRED).acts
    foreign = replace(hosts[2].data, log=replace(hosts[2].data.log, cluster_id=7))
    for changes in ({"data": foreign}, {"marker": recovery_marker()}):
        assert not run_for(*hosts[:2], replace(hosts[2], **changes), faulty=ALL_EXPIRED).acts


@pytest.mark.parametrize(
    ("has_requests", "rejected", "expected"), [(False, (), True), (True, (), False), (False, ("peer",), False)]
)
def test_an_abort_is_refused_once_a_member_has_served_with_the_new_files(has_requests, rejected, expected):
    marker = replace(recovery_marker(), forces=False, repairs=(RepairWork(CertificateRepair.name, names(2)),))
    third = replace(leaderless(2), marker=marker, issuing=CertificateRequests(has_requests, (), has_requests))
    run = run_for(healthy(0, marker=marker), healthy(1), third, faulty={2: replace(files(valid(2)), rejected=rejected)})
    assert CertificateRepair(run).is_irreversible is expected
