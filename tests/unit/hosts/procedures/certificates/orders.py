"""Members with certificate files, and the orders that replace them."""

import time
from dataclasses import replace

from requorum.etcd.tls.certificates import PAIRS, CertificateFile, Certificates
from requorum.etcd.tls.pem import public_pem
from requorum.hosts.facts.pki.ca import Ca, CaKey
from requorum.hosts.procedures.certificates import rules
from tests.unit.builders import conf, facts, machine
from tests.unit.cluster_pki import ISSUING, ROOT
from tests.unit.made_certificates import CONF

ADDRESS = "10.0.0.10"
URLS = {
    "ETCD_ADVERTISE_CLIENT_URLS": f"https://{ADDRESS}:2379",
    "ETCD_INITIAL_ADVERTISE_PEER_URLS": f"https://{ADDRESS}:2380",
}


def member(leaf, chain=(ISSUING,), trusted=(ROOT,), signer=ISSUING, **settings):
    """Return the first host, with one certificate in both kinds' files, and with the key of `signer`."""
    files = []
    for kind, pair in PAIRS.items():
        pem = "".join(identity.pem for identity in (leaf, *chain)).encode()
        files.append(CertificateFile(pair.cert, f"/etc/etcd/{kind}.crt", True, pem))
        files.append(CertificateFile(pair.key, f"/etc/etcd/{kind}.key", True, public_pem(leaf.certificate)))
        files.append(CertificateFile(pair.ca, "/etc/etcd/ca.crt", True, "".join(ca.pem for ca in trusted).encode()))
    return replace(
        facts(0),
        conf=conf(0, **CONF, **URLS, **settings),
        machine=machine(0, clock=time.time()),
        certificates=Certificates(tuple(files)),
        ca=Ca(keys=(CaKey("/etc/etcd/ca.key", public_pem(signer.certificate)),)),
    )


def with_file(host, setting, **changes):
    old = host.certificates.file(setting) or CertificateFile(setting, "", True, b"")
    files = [file for file in host.certificates.files if file.setting != setting]
    return replace(host, certificates=Certificates((*files, replace(old, **changes))))


def order_for(host):
    return rules.add_renewals([], {host.name: host}, [host.name], {}, days=30)[host.name]
