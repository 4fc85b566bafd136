"""A login that etcd would refuse is explained before anything changes, with credentials that would work."""

from dataclasses import replace
from datetime import timedelta

import pytest
from cryptography.x509.oid import ExtendedKeyUsageOID

from requorum.etcd.tls.clients import ClientCertificate
from requorum.etcd.tls.pem import certificates_of
from requorum.hosts.diagnosis.preflight.authentication import check_certificate, check_common_name, denial
from requorum.inventory import EtcdAuth
from tests.unit.builders import conf, healthy, machine, name
from tests.unit.made_certificates import CONF, NOW, certificate, files, public

PLAIN = healthy(0)
WITH_TLS = replace(
    PLAIN,
    conf=conf(0, **CONF, ETCD_ADVERTISE_CLIENT_URLS="https://10.0.0.10:2379", ETCD_CLIENT_CERT_AUTH="true"),
    certificates=files(certificate("leaf")),
)
IGNORES_PASSWORD = replace(WITH_TLS, machine=machine(0, etcd_version="3.2.32"))
PASSWORD = EtcdAuth(user="ada", password_env="ETCD_PASSWORD")
CERTIFICATE = EtcdAuth(cert="/root.crt", key="/root.key")
KEY = public("leaf")
DENIED = "etcdserver: permission denied"


def presented(pem, key=KEY):
    return ClientCertificate("/root.crt", "/root.key", tuple(certificates_of(pem)), key)


@pytest.mark.parametrize(
    ("host", "auth", "error", "code", "advice"),
    [
        (WITH_TLS, None, DENIED, "auth-enabled", "auth: {user: root"),
        (IGNORES_PASSWORD, None, DENIED, "auth-enabled", "auth: {cert:"),
        (WITH_TLS, PASSWORD, "etcdserver: authentication failed", "auth-refused", "ETCD_PASSWORD"),
        (WITH_TLS, PASSWORD, DENIED, "auth-not-root", "credentials of a user with the role root"),
        (IGNORES_PASSWORD, PASSWORD, DENIED, "auth-not-root", "auth: {cert:"),
        (WITH_TLS, CERTIFICATE, DENIED, "auth-not-root", "auth: {cert:"),
        (PLAIN, CERTIFICATE, DENIED, "auth-not-root", "auth: {user: root"),
    ],
)
def test_a_denial_advises_credentials_that_this_member_accepts(host, auth, error, code, advice):
    problem = denial(host, auth, error)
    assert (problem.code, problem.host) == (code, name(0))
    assert error in problem.summary
    assert advice in problem.remedy


@pytest.mark.parametrize(
    ("host", "pem", "root", "reason"),
    [
        (PLAIN, certificate("leaf"), "leaf", "takes no user from a certificate"),
        (WITH_TLS, b"", "leaf", "is missing or has no common name"),
        (WITH_TLS, certificate("leaf"), "root", "leaf, the common name of /root.crt, is not"),
    ],
    ids=["no TLS", "no certificate", "another user"],
)
@pytest.mark.parametrize(("auth", "code"), [(CERTIFICATE, "auth-not-root"), (None, "auth-enabled")])
def test_a_certificate_that_does_not_name_root_is_refused(host, pem, root, reason, auth, code):
    [problem] = check_common_name(host, auth, presented(pem), lambda user: user == root)
    assert problem.code == code
    assert reason in problem.summary


@pytest.mark.parametrize(
    ("client", "fault"),
    [
        (presented(b""), "/root.crt is missing"),
        (presented(certificate("leaf"), key=b""), "/root.key is missing"),
        (presented(certificate("leaf"), key=public("other")), "is not the key of"),
        (presented(certificate("leaf", begins=NOW - timedelta(days=9), days=8)), "is valid from"),
        (presented(certificate("leaf", "other")), "is not signed by a CA in /etc/etcd/ca.crt"),
        (presented(certificate("leaf", usages=[ExtendedKeyUsageOID.SERVER_AUTH])), "lacks clientAuth"),
    ],
)
def test_a_client_certificate_that_etcd_would_reject_is_refused(client, fault):
    """Otherwise a member that serves would look as if it had no quorum."""
    [problem] = check_certificate(WITH_TLS, client)
    assert (problem.code, problem.host) == ("auth-certificate-unusable", name(0))
    assert fault in problem.summary


def test_a_valid_certificate_of_root_is_accepted():
    client = presented(certificate("leaf"))
    assert check_certificate(WITH_TLS, client) == []
    assert check_common_name(WITH_TLS, CERTIFICATE, client, lambda user: user == "leaf") == []


def test_the_issuer_does_not_matter_to_a_member_without_a_ca():
    assert check_certificate(PLAIN, presented(certificate("leaf", "other"))) == []
