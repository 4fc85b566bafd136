"""Certificate files of several shapes, and what their replacement must keep."""

import re
import time
from dataclasses import replace

from cryptography import x509
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.serialization import load_pem_private_key
from cryptography.x509.oid import ExtendedKeyUsageOID

from lab import authority
from requorum.etcd.tls.pem import certificates_of
from requorum.hosts.facts.pki import ca, certificate_requests, certificates
from requorum.hosts.launchers.facts.preamble import variable_of
from requorum.hosts.procedures.certificates import operations
from requorum.hosts.procedures.certificates.changes import ISSUED, signed_path
from requorum.hosts.procedures.certificates.rules import add_renewals
from tests.unit.builders import conf, facts, machine, recovery_marker, unit
from tests.unit.ca_folder import ME, POLICY
from tests.unit.cluster_pki import ISSUING, make_leaf
from tests.unit.hosts.procedures.certificates.kubeadm_node import Node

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
