"""Which hosts get new certificates, which host signs them, and what prevents that."""

from dataclasses import replace
from datetime import timedelta
from types import SimpleNamespace
from typing import cast

import pytest
from cryptography.x509.oid import ExtendedKeyUsageOID

from requorum.hosts.diagnosis.preflight.certificate_expiry import check_client_certificates
from requorum.hosts.diagnosis.preflight.certificates import CertificateOrder, ca_hosts, certificate_orders
from requorum.hosts.facts.host import HostFacts
from requorum.hosts.facts.pki import ca
from requorum.hosts.facts.pki.ca import Ca, CaKey
from requorum.hosts.facts.pki.certificate_requests import CertificateRequests
from requorum.hosts.facts.pki.kubeadm_pki import API_SERVER, HEALTHCHECK, KubeadmPki
from requorum.hosts.procedures.certificates.fixture import Authority
from requorum.hosts.procedures.certificates.rules import describe_missing_ca
from requorum.hosts.recovery.fixtures.cluster import EtcdMember
from requorum.hosts.recovery.run import Run
from tests.unit.builders import (
    conf,
    emptied,
    facts,
    inventory,
    machine,
    name,
    names,
    parse_conf,
    survey,
    unreachable,
)
from tests.unit.hosts.diagnosis.preflight.certified_hosts import SIGNS, WHERE, host, leaf
from tests.unit.made_certificates import CA, NOW, OTHER, certificate, encoded, files, public

SURVIVOR = host(0, leaf(0), ca=SIGNS)
NEW = host(2, None, None)


def orders_for(*reached: HostFacts, reissue: bool = False, called: tuple[str, ...] = ()) -> list[CertificateOrder]:
    wanted = inventory()
    if reissue:
        hosts = tuple(replace(one, certificates="make") for one in wanted.etcd.hosts)
        wanted = replace(wanted, etcd=replace(wanted.etcd, hosts=hosts))
    return certificate_orders(
        wanted, {one.name: one for one in reached}, name(0), [one.name for one in reached], {name(2): called}
    )


def problem(code: str, *reached: HostFacts) -> str:
    """Return the text of the order's problems, which must have this code."""
    (order,) = orders_for(*reached)
    assert {one.code for one in order.problems} == {code}
    return "\n".join(map(str, order.problems))


def test_new_host_gets_certificates_like_the_installers() -> None:
    (order,) = orders_for(SURVIVOR, host(1, leaf(1)), NEW)
    assert {order.subject(kind) for kind in order.kinds} == {(order.common_name, order.names)}
    assert replace(order, contents=()) == CertificateOrder(
        host=name(2),
        kinds=("server", "peer"),
        files=(
            ("/etc/etcd/server.crt", "/etc/etcd/server.key", "/etc/etcd/ca.crt"),
            ("/etc/etcd/peer.crt", "/etc/etcd/peer.key", "/etc/etcd/ca.crt"),
        ),
        trusted=(("/etc/etcd/ca.crt", CA.decode()),),
        authority=name(0),
        common_name=name(2),
        names=("IP:10.0.0.12", f"DNS:{name(2)}"),
    )


def test_san_has_the_names_that_clients_and_the_inventory_use() -> None:
    """The kernel's host name may lack the domain, while clients and `hostname -f` use the full name."""
    short = replace(NEW, machine=machine(2, hostname="etcd-2"))
    (order,) = orders_for(SURVIVOR, short, called=("10.0.9.12", "db2.example.com", name(2)))
    assert order.common_name == name(2)
    assert order.names == (
        "IP:10.0.0.12", "IP:10.0.9.12", f"DNS:{name(2)}", "DNS:etcd-2", "DNS:db2.example.com",
    )  # fmt: skip
    (other,) = orders_for(SURVIVOR, replace(NEW, machine=machine(2, hostname="node-7.example.com")))
    assert (other.common_name, other.problems) == ("node-7.example.com", ())


def test_member_name_supplies_the_domain() -> None:
    """Clients may use that name even if the inventory has only short names and lists no client."""
    wanted = inventory()
    hosts = tuple(replace(one, name=one.name.partition(".")[0]) for one in wanted.etcd.hosts)
    wanted = replace(wanted, etcd=replace(wanted.etcd, hosts=hosts))

    def named(member: str) -> CertificateOrder:
        here = parse_conf(f"{NEW.conf.text}ETCD_NAME={member}\n")
        short = replace(NEW, name="etcd-2", machine=machine(2, hostname="etcd-2"), conf=here)
        (order,) = certificate_orders(
            wanted, {"etcd-0": replace(SURVIVOR, name="etcd-0"), "etcd-2": short}, "etcd-0", ["etcd-2"], {}
        )
        return order

    assert named(name(2)).common_name == name(2)
    assert named(name(2)).names == ("IP:10.0.0.12", "DNS:etcd-2", f"DNS:{name(2)}")
    for other in ("m2", "default", "etcd-2.the second room", "10.0.0.12:2380"):
        assert (named(other).common_name, named(other).names) == ("etcd-2", ("IP:10.0.0.12", "DNS:etcd-2"))


def test_no_tls_no_certificates() -> None:
    assert orders_for(facts(0), emptied(2)) == []


def test_ca_bundle_is_copied_from_the_survivor() -> None:
    (order,) = orders_for(host(0, leaf(0), OTHER + CA, ca=SIGNS), NEW)
    assert (order.problems, order.trusted) == ((), (("/etc/etcd/ca.crt", (OTHER + CA).decode()),))


def test_survivor_without_tls_has_no_bundle_to_copy() -> None:
    (order,) = orders_for(replace(SURVIVOR, certificates=replace(SURVIVOR.certificates, files=())), NEW)
    assert [found.code for found in order.problems] == ["ca-unavailable"]


def test_interrupted_issuing_is_finished() -> None:
    """The run was killed after installing the server certificate, so no file is missing and the key is already new."""
    half = replace(
        NEW, certificates=files(leaf(2)), issuing=CertificateRequests(True, (("server", "x"), ("peer", "y")))
    )
    assert [order.kinds for order in orders_for(SURVIVOR, half)] == [("server", "peer")]
    assert (
        orders_for(SURVIVOR, replace(half, issuing=CertificateRequests(True, (("server", "x"), ("peer", "y")), True)))
        == []
    )


EXPIRED = certificate("leaf", "ca", [WHERE[2]], begins=NOW - timedelta(days=9), days=1)


@pytest.mark.parametrize("unusable", [files(EXPIRED), files(leaf(2, "other"), OTHER), files(leaf(2), key="other")])
def test_existing_certificates_are_replaced_only_on_request(unusable: object) -> None:
    found = replace(NEW, certificates=unusable)  # type: ignore[arg-type]
    assert orders_for(SURVIVOR, found) == []
    assert [(order.kinds, order.problems) for order in orders_for(SURVIVOR, found, reissue=True)] == [
        (("server", "peer"), ())
    ]


@pytest.mark.parametrize("unusable", [files(EXPIRED), files(leaf(2, "other"), OTHER)], ids=["expired", "other CA"])
def test_reissue_is_offered_if_it_would_help(unusable: object) -> None:
    """If the CA is available, the operator should not need openssl to fix the certificates."""

    def offers(survivor: HostFacts, found: HostFacts) -> list[str]:
        known = {one.name: one for one in (survivor, found)}
        diagnosis = SimpleNamespace(survivor=survivor.name, joiners=(found.name,), restore=None)
        fields = {"reached": known, "survey": known, "remotes": dict.fromkeys(known), "current_diagnosis": diagnosis}
        run = cast("Run", SimpleNamespace(orders=list, **fields))
        problems = Authority(run).problems(EtcdMember(run, found.name))
        return [str(one) for one in problems if one.code == "certificate-reissue-possible"]

    found = replace(NEW, certificates=unusable)  # type: ignore[arg-type]
    (line,) = offers(SURVIVOR, found)
    assert f"The CA on {name(0)} can sign new ones.\nSet `certificates: make` for {name(2)}" in line
    assert offers(host(0, leaf(0)), found) == [], "no host can sign"
    assert offers(SURVIVOR, host(2, leaf(2))) == [], "the certificates are usable"


def test_usable_certificates_are_not_reissued() -> None:
    assert orders_for(SURVIVOR, host(2, leaf(2)), reissue=True) == []


def test_existing_bundle_of_another_ca_is_replaced_only_on_request() -> None:
    found = host(2, None, OTHER)
    assert "does not contain the CA that signs the new certificates.\nSet `certificates: make`" in problem(
        "ca-bundle-mismatch", SURVIVOR, found
    )
    (order,) = orders_for(SURVIVOR, found, reissue=True)
    assert order.trusted == (("/etc/etcd/ca.crt", CA.decode()),)


@pytest.mark.parametrize(
    ("survivor", "expected"),
    [
        (host(0, leaf(0)), "No reachable host has the CA's key, /etc/etcd/ca/ca.key"),
        (host(0, leaf(0), ca=replace(SIGNS, public=public("other"))), "ca.key is not the key of /etc/etcd/ca/ca.crt"),
        (host(0, leaf(0), ca=ca.parse("folder\nkey \n")), "/etc/etcd/ca/ca.key has a passphrase or is damaged"),
        (host(0, leaf(0), ca=replace(SIGNS, missing=(ca.SERIAL,))), "/etc/etcd/ca/serial does not exist"),
        (host(0, leaf(0), ca=replace(SIGNS, certificate=certificate("ca", days=-1))), "The CA is valid from"),
        (host(0, leaf(0), ca=replace(SIGNS, sections=frozenset({"etcd_ca"}))), "no section [etcd_v3_ca_peer]"),
        (host(0, leaf(0), ca=replace(SIGNS, settings=())), "/openssl.cnf sets"),
        (host(0, leaf(0), None, ca=SIGNS), "ETCD_PEER_TRUSTED_CA_FILE is unset or unreadable"),
        (host(0, leaf(0, "other"), OTHER, ca=SIGNS), "This CA is not the one that etcd-0.example.com trusts"),
    ],
)
def test_no_host_can_sign(survivor: HostFacts, expected: str) -> None:
    found = problem("ca-unavailable", survivor, NEW)
    assert expected in found
    assert "It needs new certificates (server, peer)." in found


def test_invalid_host_name() -> None:
    long = replace(NEW, machine=machine(2, hostname="e" * 65))
    assert "a host name of at most 64 letters" in problem("certificate-name-invalid", SURVIVOR, long)
    assert "the name 'a/b'" in problem(
        "certificate-name-invalid", SURVIVOR, replace(NEW, machine=machine(2, hostname="a/b"))
    )


def test_clock_skew_with_the_signer() -> None:
    assert "-60 s" in problem("ca-clock-skew", SURVIVOR, replace(NEW, machine=machine(2, clock=1_700_000_060.0)))


def test_lost_ca_is_reported_with_the_consequence() -> None:
    found = describe_missing_ca(survey(unreachable(0), host(1, leaf(1), ca=Ca(there=True)), NEW), name(1))
    assert (
        "No reachable host has the CA's key, /etc/etcd/ca/ca.key. It may be on an unreachable host: etcd-0" in found[0]
    )
    assert "would silently create a new CA" in found[0]
    assert describe_missing_ca(survey(SURVIVOR, NEW), name(0)) == []
    assert describe_missing_ca(survey(unreachable(0), host(1, leaf(1))), name(1)) == [], "the CA is managed elsewhere"
    assert describe_missing_ca(survey(unreachable(0)), name(0)) == []


@pytest.mark.parametrize(
    ("usages", "expected"),
    [
        ((ExtendedKeyUsageOID.CLIENT_AUTH,), ["server.crt lacks serverAuth", "peer.crt lacks serverAuth"]),
        ((ExtendedKeyUsageOID.SERVER_AUTH,), ["peer.crt lacks clientAuth"]),
        ((ExtendedKeyUsageOID.ANY_EXTENDED_KEY_USAGE,), []),
        (None, []),
    ],
)
def test_usages(usages: tuple[object, ...] | None, expected: list[str]) -> None:
    made = certificate("leaf", "ca", [WHERE[0]], usages=usages)  # type: ignore[arg-type]
    problems = host(0, made).certificates.problems(host(0, made).conf, NOW)
    assert len(problems) == len(expected)
    assert all(part in found.summary for part, found in zip(expected, problems, strict=True))


def test_a_ca_that_is_not_valid_yet() -> None:
    early = certificate("ca", begins=NOW + timedelta(days=1))
    found = host(0, leaf(0), early)
    assert {one.code for one in found.certificates.problems(found.conf, NOW)} == {"certificate-not-yet-valid"}


def test_ca_facts_are_parsed() -> None:
    lines = [
        "folder", f"key {encoded(public('ca'))}", f"certificate {encoded(CA)}", "section etcd_ca",
        "setting dir /etc/etcd/ca", "missing /etc/etcd/ca/serial",
    ]  # fmt: skip
    found = ca.parse("\n".join(lines) + "\n")
    assert (found.there, found.has_key, found.missing) == (True, True, ("/etc/etcd/ca/serial",))
    assert found.settings == (("dir", "/etc/etcd/ca"),)
    assert ca.parse("") == Ca()
    for wrong in ("a banner\n", "key !!!\n"):
        with pytest.raises(ValueError, match="expected"):
            ca.parse(wrong)


def test_key_of_another_ca_does_not_count() -> None:
    """An earlier scale-up silently created a CA on a host without one. The first host in [etcd] would sign with it."""
    foreign = replace(SIGNS, certificate=OTHER, public=public("other"))
    reached = {name(0): SURVIVOR, name(1): host(1, leaf(1), ca=foreign), name(2): host(2, leaf(2))}
    assert ca_hosts(reached, SURVIVOR) == {name(0)}
    assert ca_hosts(reached, host(0, leaf(0), None, ca=SIGNS)) == set(names(0, 1)), "the survivor's CA is unknown"
    locked = host(2, leaf(2), ca=ca.parse("folder\nkey \n"))
    assert ca_hosts({name(2): locked}, SURVIVOR) == {name(2)}, "the key cannot be identified"


def test_a_cluster_without_tls_misses_no_ca() -> None:
    urls = {"ETCD_INITIAL_ADVERTISE_PEER_URLS": "http://a:2380", "ETCD_ADVERTISE_CLIENT_URLS": "http://a:2379"}
    assert describe_missing_ca(survey(host(1, None, ca=Ca(there=True), conf=conf(1, **urls))), name(1)) == []


def test_a_host_without_openssl_cannot_create_its_keys():
    assert "openssl" in problem("openssl-missing", SURVIVOR, replace(NEW, ca=Ca(has_openssl=False)))


PKI = "/etc/kubernetes/pki/etcd"
CA_KEY = CaKey(f"{PKI}/ca.key", public("ca"))
FIRST_NODE = host(0, leaf(0), ca=Ca(kubeadm=KubeadmPki(PKI), keys=(CA_KEY,)))


def node(api_server_client, trusted=CA):
    """Return a kubeadm node whose other certificates are valid."""
    clients = ((HEALTHCHECK, certificate("leaf")), (API_SERVER, api_server_client))
    return host(2, leaf(2), trusted, ca=Ca(kubeadm=KubeadmPki(PKI, clients)))


def test_a_node_gets_a_missing_client_certificate_where_kubeadm_keeps_it():
    (order,) = orders_for(FIRST_NODE, node(b""))
    stem = "/etc/kubernetes/pki/apiserver-etcd-client"
    assert (order.kinds, order.problems) == ((API_SERVER,), ())
    assert order.files == ((f"{stem}.crt", f"{stem}.key", "/etc/etcd/ca.crt"),)
    assert order.subject(API_SERVER) == ("kube-apiserver-etcd-client", ())
    assert order.ca_key(API_SERVER) == (CA_KEY.path, CA.decode())


def test_a_node_without_the_ca_gets_certificates_like_kubeadms():
    (order,) = orders_for(FIRST_NODE, node(certificate("leaf"), trusted=None))
    assert (order.kinds, order.trusted) == (("server", "peer"), (("/etc/etcd/ca.crt", CA.decode()),))
    kubeadms = ("IP:10.0.0.12", "IP:127.0.0.1", "IP:::1", "DNS:m2", "DNS:localhost")
    assert (order.common_name, order.names) == ("m2", kubeadms)
    assert order.subject("server") == ("leaf", (*kubeadms, f"DNS:{name(2)}"))  # The old certificate had these.


@pytest.mark.parametrize(
    ("client", "is_usable"),
    [(certificate("leaf"), True), (certificate("leaf", "other"), False), (EXPIRED, False), (b"damaged", False)],
    ids=["valid", "other CA", "expired", "damaged"],
)
def test_a_client_certificate_is_replaced_only_on_request_and_if_etcd_would_reject_it(client, is_usable):
    assert orders_for(FIRST_NODE, node(client)) == []
    orders = orders_for(FIRST_NODE, node(client), reissue=True)
    assert [order.kinds for order in orders] == ([] if is_usable else [(API_SERVER,)])


@pytest.mark.parametrize(
    ("client", "codes"),
    [
        (certificate("leaf", begins=NOW, days=31), []),
        (certificate("leaf", begins=NOW, days=30), ["certificate-expiring"]),
        (EXPIRED, ["certificate-expired"]),
        (b"", ["certificate-unreadable"]),
    ],
    ids=["valid", "expiring", "expired", "missing"],
)
def test_a_client_certificate_that_will_not_last_is_reported(client, codes):
    problems = check_client_certificates(node(client), 30, NOW)
    assert [(problem.code, problem.host) for problem in problems] == [(code, name(2)) for code in codes]
    assert all("/etc/kubernetes/pki/apiserver-etcd-client.crt" in problem.summary for problem in problems)


@pytest.mark.parametrize(
    ("fault", "expected"),
    [
        ({"has_openssl": False}, "openssl command is not installed"),
        ({"keys": (replace(CA_KEY, public=b""),)}, "has a passphrase or is damaged"),
        ({"keys": (replace(CA_KEY, public=public("other")),)}, "is not the certificate of"),
        ({"keys": (replace(CA_KEY, path="/etc/etcd/peer.key"),)}, "self-signed"),
    ],
)
def test_a_key_that_cannot_sign_for_the_cluster_is_not_used(fault, expected):
    survivor = replace(FIRST_NODE, ca=replace(FIRST_NODE.ca, **fault))
    assert expected in problem("ca-unavailable", survivor, NEW)
