"""New certificates have no name that their CA forbids."""

from ipaddress import ip_network

import pytest
from cryptography.x509 import DNSName, GeneralName, IPAddress, NameConstraints

from requorum.common.parsing.urls import host_of
from requorum.etcd.tls.constraints import find_forbidding_ca
from requorum.etcd.tls.pem import certificates_of
from requorum.hosts.diagnosis.preflight.certificate_contents import Content, find_verified_names
from requorum.hosts.recovery.run import Run
from tests.unit.builders import name, peer
from tests.unit.hosts.procedures.certificates.renewals import expiring, renewal
from tests.unit.hosts.procedures.certificates.tls_runs import codes, use_tls  # noqa: F401
from tests.unit.made_certificates import certificate

NETWORK = IPAddress(ip_network("192.0.2.0/24"))


@pytest.mark.parametrize(
    ("subtree", "inside", "outside", "unrelated"),
    [
        (DNSName("Example.com"), ["example.com", "a.b.EXAMPLE.com", "*.example.com"], ["a", "myexample.com"], "::1"),
        (DNSName(".example.com"), ["a.example.com"], ["example.com"], "192.0.2.1"),
        (NETWORK, ["192.0.2.1"], ["127.0.0.1", "::1"], "localhost"),
    ],
)
def test_subtrees(subtree: GeneralName, inside: list[str], outside: list[str], unrelated: str) -> None:
    def list_forbidden(constraints: NameConstraints) -> list[str]:
        chain = certificates_of(certificate("other") + certificate("ca", constraints=constraints))
        return [host for host in (*inside, *outside, unrelated) if find_forbidding_ca(host, chain)]

    assert list_forbidden(NameConstraints([subtree], None)) == outside
    assert list_forbidden(NameConstraints(None, [subtree])) == inside


def renew_under(*permitted: GeneralName) -> Run:
    authority = certificate("ca", constraints=NameConstraints(permitted, None))
    return renewal(certificates={0: expiring(0, trusted=authority), 1: expiring(1, 400, authority)})


@pytest.mark.parametrize(("domain", "is_added"), [("example.com", True), ("corp.test", False)])
def test_the_name_in_the_inventory_is_added_only_if_the_ca_permits_it(domain: str, is_added: bool) -> None:
    run = renew_under(DNSName(domain))
    (order,) = run.orders()
    assert run.acts
    assert set(order.content("server").names) == {f"IP:{host_of(peer(0))}", *[f"DNS:{name(0)}"] * is_added}


def test_a_renewal_is_refused_if_the_ca_forbids_an_advertised_address() -> None:
    run = renew_under(NETWORK)
    assert (run.acts, codes(run)) == (False, {"certificate-name-invalid"})


def test_the_common_name_counts_only_without_another_host_name() -> None:
    subject = (("CN", "db.corp.test"),)
    assert find_verified_names(Content(subject, ("IP:192.0.2.1", "URI:a:b"))) == ["192.0.2.1", "db.corp.test"]
    assert find_verified_names(Content(subject, ("DNS:a.example.com",))) == ["a.example.com"]
