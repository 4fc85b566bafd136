"""Renewal, repair and a new address have the same guards, and the same rules for chains."""

from dataclasses import replace

import pytest
from cryptography import x509

from requorum.common import invocation
from requorum.etcd.tls.pem import certificates_of
from requorum.hosts.diagnosis.preflight.certificates import certificate_orders
from requorum.hosts.procedures.certificates import rules
from requorum.hosts.procedures.certificates.fixture import Authority
from requorum.hosts.recovery.fixtures.cluster import EtcdMember
from tests.unit.builders import inventory, name, names
from tests.unit.cluster_pki import ISSUING, ROOT, make_ca, make_leaf
from tests.unit.hosts.procedures.certificates.orders import ADDRESS, member, order_for, with_file
from tests.unit.hosts.procedures.certificates.renewals import renewal
from tests.unit.hosts.procedures.certificates.tls_runs import use_tls  # noqa: F401

EXPIRING_AND_EXPIRED = pytest.mark.parametrize("days", [10, -1], ids=["renewal", "repair"])


def refusal(host):
    (problem,) = {
        problem for problem in order_for(host).problems if "peer.crt" not in problem.summary.split(" and ")[0]
    }
    return f"{problem.code}: {problem.summary}"


@EXPIRING_AND_EXPIRED
@pytest.mark.parametrize(
    ("subject", "extra", "reason"),
    [
        ("CN=member,2.5.4.15=Shop", [], "in the subject of /etc/etcd/server.crt"),
        ("CN=member", [x509.RegisteredID(x509.ObjectIdentifier("1.2.3"))], "the alternative name"),
        ("CN=member", [x509.UniformResourceIdentifier("spiffe://a/$HOME")], "the alternative name"),
    ],
)
def test_what_cannot_be_kept_is_refused(days, subject, extra, reason):
    found = refusal(member(make_leaf(ISSUING, [ADDRESS, *extra], days, subject)))
    assert found.startswith("renewal-unsafe")
    assert reason in found


@EXPIRING_AND_EXPIRED
def test_a_key_that_a_client_certificate_needs_is_not_replaced(days):
    host = member(make_leaf(ISSUING, [ADDRESS], days))
    host = with_file(host, "client-cert-file", path="/etc/etcd/client.crt")
    host = with_file(host, "client-key-file", path="/etc/etcd/client.key", target="/etc/etcd/server.key")
    assert "without its key" in refusal(host)


@EXPIRING_AND_EXPIRED
def test_one_key_for_two_subjects_is_refused(days):
    host = member(make_leaf(ISSUING, [ADDRESS], days))
    other = make_leaf(ISSUING, [ADDRESS], days, "CN=other")
    host = with_file(host, "cert-file", pem=(other.pem + ISSUING.pem).encode())
    host = with_file(host, "key-file", target="/etc/etcd/peer.key")
    (problem,) = order_for(host).problems
    assert "share a key" in problem.summary


@pytest.mark.parametrize(("kind", "is_refused"), [("ECDSA", True), ("RSA", False)])
def test_a_new_key_must_fit_the_cipher_suites(kind, is_refused):
    host = member(make_leaf(ISSUING, [ADDRESS]), ETCD_CIPHER_SUITES=f"TLS_ECDHE_{kind}_WITH_AES_128_GCM_SHA256")
    assert order_for(host).problems == ()
    without_old_key_type = with_file(host, "cert-file", pem=b"damaged")
    assert bool(order_for(without_old_key_type).problems) is is_refused


@EXPIRING_AND_EXPIRED
def test_the_root_does_not_sign_in_place_of_a_valid_intermediate(days):
    assert refusal(member(make_leaf(ISSUING, [ADDRESS], days), signer=ROOT)).startswith("ca-unavailable")


def test_nothing_is_signed_below_an_expired_root():
    root = make_ca("root", days=-1, key=ROOT.key)
    assert "The CA above it" in refusal(member(make_leaf(ISSUING, [ADDRESS], -1), trusted=(ISSUING, root)))


@pytest.mark.parametrize("is_in_bundle", [True, False])
@pytest.mark.parametrize("ending", ["root", "issuing", ""])
def test_the_first_end_in_the_chain_counts(ending, is_in_bundle):
    root = make_ca("root", days=10 if ending == "root" else 900)
    issuing = make_ca("issuing", root, days=10 if ending == "issuing" else 900)
    trusted = (issuing, root) if is_in_bundle else (root,)
    host = member(make_leaf(issuing, [ADDRESS]), (issuing,), trusted, issuing)
    named = [problem.summary.split("'")[1] for problem in rules.check_ca_lasts(host, 30, {host.name: host})]
    assert named == ([f"CN={ending}"] if ending else [])


@EXPIRING_AND_EXPIRED
def test_a_renewed_intermediate_takes_the_place_of_the_old_one(days):
    old = make_ca("issuing", ROOT, days, key=ISSUING.key)
    host = member(make_leaf(old, [ADDRESS], 300), (old, ROOT))
    host = replace(host, ca=replace(host.ca, certificate=ISSUING.pem.encode()))
    order = order_for(host)
    assert (order.problems, rules.check_ca_lasts(host, 30, {host.name: host})) == ((), [])
    assert order.content("peer").chain == ISSUING.pem + ROOT.pem


def test_a_new_address_keeps_the_subject_and_the_chain():
    host = member(make_leaf(ISSUING, ["10.0.0.99", "db.example.com"], 300, "CN=member,O=shop"))
    move = type("Move", (), {"old": ("10.0.0.99",), "certificates": ("server",)})
    (order,) = certificate_orders(inventory(), {host.name: replace(host, move=move)}, host.name, [host.name], {})
    content = order.content("server")
    assert (order.problems, content.subject) == ((), (("O", "shop"), ("CN", "member")))
    assert set(content.names) == {f"IP:{ADDRESS}", f"DNS:{name(0)}", "DNS:db.example.com"}
    assert certificates_of(content.chain.encode()) == [ISSUING.certificate]
    assert content.root == ROOT.pem


def test_a_failed_renewal_offers_an_abort_only_while_that_is_accepted(monkeypatch):
    monkeypatch.setattr(EtcdMember, "log_command", "journalctl")
    run = renewal()
    first, second = (EtcdMember(run, host) for host in names(0, 1))
    abort = invocation.command("abort")
    assert Authority(run).renewal_advice(first).endswith(abort)
    assert abort not in Authority(run).renewal_advice(first, may_abort=False)
    assert "replaced-by-requorum" in Authority(run).renewal_advice(second)
