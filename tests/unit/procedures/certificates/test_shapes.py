"""A replacement keeps what else its file and its certificate had. openssl really runs, in a temporary directory."""

from __future__ import annotations

import os
import re
import time
from dataclasses import replace

import pytest
from cryptography import x509
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.serialization import load_pem_private_key
from cryptography.x509.oid import ExtendedKeyUsageOID

from lab import authority
from requorum.etcd.tls.pem import certificates_of
from requorum.hosts.diagnosis.preflight.certificates import certificate_orders
from requorum.hosts.facts.pki import ca, certificate_requests, certificates
from requorum.hosts.launchers.facts.preamble import variable_of
from requorum.hosts.procedures.certificates import operations
from requorum.hosts.procedures.certificates.changes import ISSUED, signed_path
from requorum.hosts.procedures.certificates.rules import add_renewals
from requorum.run.change import ChangeFailedError
from tests.unit.builders import conf, facts, inventory, machine, recovery_marker, unit
from tests.unit.ca_folder import ME, POLICY
from tests.unit.cluster_pki import ISSUING, ROOT, make_ca, make_leaf
from tests.unit.procedures.certificates.test_kubeadm import Node

SEPARATE = {"cert-file": "server.crt", "key-file": "server.key", "trusted-ca-file": "trusted.crt"}
SUBJECT = r"CN=system:etcd $one,OU=a/b\+c,O=Müller GmbH,C=DE"
SPIFFE = x509.UniformResourceIdentifier("spiffe://example.com/etcd")
USAGES = [ExtendedKeyUsageOID.SERVER_AUTH, ExtendedKeyUsageOID.CODE_SIGNING]


class Member(Node):
    """A host whose TLS files are in /etc/etcd. It uses HTTPS only on the ports for which it has settings."""

    def __init__(self, root, settings, n=0):
        super().__init__(root=root, n=n)
        self.settings = {setting: f"/etc/etcd/{file}" for setting, file in settings.items()}
        self.variables = {variable_of(setting): self.moved(path) for setting, path in self.settings.items()}
        self.address = f"10.0.0.{10 + n}"
        self.file("ca").mkdir(parents=True)

    def file(self, name):
        return self.path(f"/etc/etcd/{name}")

    def write(self, files):
        for name, text in files.items():
            self.file(name).write_text(text)

    def chain(self, name):
        return certificates_of(self.file(name).read_bytes())

    def blocks(self, name):
        return re.findall(r"BEGIN (?:\w+ )*(\w+)-", self.file(name).read_text())

    def has_key_of(self, key_name, name):
        key = load_pem_private_key(self.file(key_name).read_bytes(), None)
        return key.public_key() == self.chain(name)[0].public_key()

    def hold_ca(self, signer, *, has_database=False):
        self.write({"ca/ca.key": signer.key_pem})
        if has_database:
            config = self.moved(POLICY + authority.extensions())
            self.write({"ca/ca.crt": signer.pem, "ca/openssl.cnf": config, "ca/index.txt": "", "ca/serial": "01\n"})
            self.file("ca/certs").mkdir()

    def read_certificates(self):
        return certificates.parse(self.read(certificates.COMMAND.removesuffix(certificates.LOADED)))

    @property
    def facts(self):
        settings = {variable_of(setting).upper(): path for setting, path in self.settings.items()}
        if "cert-file" in self.settings:
            settings["ETCD_ADVERTISE_CLIENT_URLS"] = f"https://{self.address}:2379"
        if "peer-cert-file" in self.settings:
            settings["ETCD_INITIAL_ADVERTISE_PEER_URLS"] = f"https://{self.address}:2380"
        host = facts(self.n, conf=conf(self.n, **settings), unit=replace(unit(), user=ME))
        return replace(
            host,
            machine=machine(self.n, clock=time.time()),
            ca=ca.parse(self.read(ca.COMMAND)),
            certificates=self.read_certificates(),
        )

    def order_renewal(self):
        host = self.facts
        (order,) = add_renewals([], {host.name: host}, [host.name], {}, days=30).values()
        return host, order

    def issue(self, host, order, signer=None):
        signer = signer or self
        assert order.problems == ()
        self.apply(operations.request(host, order))
        requests = certificate_requests.parse(self.read(certificate_requests.COMMAND))
        signer.apply(operations.sign(host, replace(host, issuing=requests), order))
        signed = {}
        for kind in order.kinds:
            if order.ca_key(kind):
                signed[kind] = signer.path(signed_path(requests.request(kind))).read_text()
            else:
                signed[kind] = signer.read(f"{ISSUED}\nissued '{order.subject(kind)[0]}' '{requests.request(kind)}'")
        self.apply(operations.deliver(host, order, signed))
        self.apply(operations.install(host, order, recovery_marker().recovery))

    def renew(self):
        self.issue(*self.order_renewal())


def as_peer(settings):
    return {f"peer-{setting}": file for setting, file in settings.items()}


@pytest.mark.parametrize(
    ("has_database", "trusted", "days"),
    [(True, ROOT.pem, 10), (False, ISSUING.pem + ROOT.pem, -1)],
    ids=["renewal", "repair"],
)
def test_a_new_certificate_keeps_its_chain_subject_names_usages_and_key_type(tmp_path, has_database, trusted, days):
    check_content_is_kept(Member(tmp_path, SEPARATE), has_database, trusted, days)


@pytest.mark.parametrize("has_database", [True, False])
def test_a_certificate_without_a_common_name_gets_none(tmp_path, has_database):
    check_content_is_kept(Member(tmp_path, SEPARATE), has_database, ROOT.pem, 10, subject="O=shop")


def check_content_is_kept(member, has_database, trusted, days, subject=SUBJECT):
    old = make_leaf(ISSUING, [member.address, "db.example.com", SPIFFE], days, subject, USAGES)
    member.write({"server.crt": old.pem + ISSUING.pem, "server.key": old.key_pem, "trusted.crt": trusted})
    member.hold_ca(ISSUING, has_database=has_database)
    member.renew()
    new, *chain = member.chain("server.crt")
    assert new.not_valid_after_utc > old.certificate.not_valid_after_utc
    assert chain == [ISSUING.certificate]
    assert new.subject == old.certificate.subject
    names = set(new.extensions.get_extension_for_class(x509.SubjectAlternativeName).value)
    assert names >= {SPIFFE, x509.DNSName("db.example.com")}
    assert list(new.extensions.get_extension_for_class(x509.ExtendedKeyUsage).value) == USAGES
    assert isinstance(new.public_key().curve, ec.SECP256R1)
    assert member.has_key_of("server.key", "server.crt")


def test_one_linked_file_for_everything_keeps_its_layout_and_can_be_restored(tmp_path):
    server = {"cert-file": "link.pem", "key-file": "all.pem", "trusted-ca-file": "trusted.crt"}
    member = Member(tmp_path, server | as_peer(server | {"cert-file": "all.pem"}))
    old = make_leaf(ISSUING, [member.address])
    original = f"# Managed by hand\n{old.key_pem}Not After: soon\n{old.pem}{ISSUING.pem}{ROOT.pem}"
    member.write({"all.pem": original, "trusted.crt": ROOT.pem})
    member.file("link.pem").symlink_to("all.pem")
    member.file("all.pem").chmod(0o640)
    if os.geteuid() == 0:
        os.chown(member.file("all.pem"), 12, 34)
    before = member.file("all.pem").stat()
    member.hold_ca(ISSUING)
    host, order = member.order_renewal()
    assert not any(b"PRIVATE" in file.pem for file in host.certificates.files)

    member.issue(host, order)
    assert member.blocks("all.pem") == ["KEY", "CERTIFICATE", "CERTIFICATE", "CERTIFICATE"]
    assert member.chain("all.pem")[0] != old.certificate
    assert member.chain("all.pem")[1:] == [ISSUING.certificate, ROOT.certificate]
    assert member.has_key_of("all.pem", "all.pem")
    text = member.file("all.pem").read_text()
    assert text.startswith("# Managed by hand\n")
    assert "Not After" not in text
    after = member.file("all.pem").stat()
    assert (after.st_uid, after.st_gid, after.st_mode) == (before.st_uid, before.st_gid, before.st_mode)
    assert member.file("link.pem").is_symlink()

    begun = replace(host, marker=recovery_marker(), issuing=certificate_requests.CertificateRequests(there=True))
    member.apply(operations.roll_back(begun))
    assert member.file("link.pem").read_text() == original


def test_copies_of_the_key_and_certificate_in_each_others_file_are_replaced_too(tmp_path):
    member = Member(tmp_path, SEPARATE)
    old = make_leaf(ISSUING, [member.address])
    files = {"server.crt": old.pem + old.key_pem + ISSUING.pem, "server.key": old.key_pem + old.pem}
    member.write(files | {"trusted.crt": ROOT.pem})
    member.hold_ca(ISSUING)
    member.renew()
    assert member.blocks("server.crt") == ["CERTIFICATE", "KEY", "CERTIFICATE"]
    assert member.chain("server.key") == member.chain("server.crt")[:1] != [old.certificate]
    assert member.has_key_of("server.crt", "server.crt")
    assert member.has_key_of("server.key", "server.crt")


def test_a_rebuilt_host_gets_the_chain_of_the_others(tmp_path):
    survivor = Member(tmp_path / "survivor", as_peer(SEPARATE))
    own = make_leaf(ISSUING, [survivor.address], 300)
    survivor.write({"server.crt": own.pem + ISSUING.pem, "server.key": own.key_pem, "trusted.crt": ROOT.pem})
    survivor.hold_ca(ISSUING, has_database=True)
    rebuilt = Member(tmp_path / "rebuilt", as_peer(SEPARATE), n=2)
    first, host = survivor.facts, rebuilt.facts
    (order,) = certificate_orders(inventory(), {first.name: first, host.name: host}, first.name, [host.name], {})
    rebuilt.issue(host, order, survivor)
    assert rebuilt.chain("server.crt")[1:] == [ISSUING.certificate]
    assert rebuilt.chain("trusted.crt") == [ROOT.certificate]


def test_a_chain_that_only_etcd_would_accept_is_not_installed(tmp_path):
    member = Member(tmp_path, SEPARATE)
    old = make_leaf(ISSUING, [member.address])
    member.write(
        {"server.crt": old.pem + ISSUING.pem, "server.key": old.key_pem, "trusted.crt": ISSUING.pem + ROOT.pem}
    )
    member.hold_ca(ISSUING)
    host, order = member.order_renewal()
    without_link = replace(order.content("server"), chain=make_ca("unrelated", ROOT).pem)
    with pytest.raises(ChangeFailedError, match="unable to get local issuer"):
        member.issue(host, replace(order, contents=(("server", without_link),)))
    assert member.chain("server.crt")[0] == old.certificate
