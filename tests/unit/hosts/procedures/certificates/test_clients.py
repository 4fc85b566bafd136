"""Which files beside a member's certificates are named as expired client certificates."""

import subprocess
from dataclasses import replace
from pathlib import Path

from cryptography.x509.oid import ExtendedKeyUsageOID

from requorum.hosts.procedures.certificates import clients
from tests.unit.builders import conf, healthy
from tests.unit.hosts.procedures.certificates.dates import LONG_AGO
from tests.unit.made_certificates import CA, CONF, certificate, files


def test_only_expired_clients_of_the_trusted_ca_are_named(tmp_path: Path) -> None:
    expired = certificate("leaf", begins=LONG_AGO)
    contents = {
        "api server.crt": expired.replace(b"\n", b"\r\n"),
        "with-key.pem": b"-----BEGIN PRIVATE KEY-----\nSECRET\n-----END PRIVATE KEY-----\n" + expired + CA,
        "renewed.crt": expired,
        "valid.crt": certificate("leaf"),
        "foreign.crt": certificate("leaf", "other", begins=LONG_AGO),
        "web.crt": certificate("leaf", usages=[ExtendedKeyUsageOID.SERVER_AUTH], begins=LONG_AGO),
        "damaged.crt": expired[:100] + expired[200:],
    }
    for name, content in contents.items():
        (tmp_path / name).write_bytes(content)
    settings = conf(0, **CONF, ETCD_ADVERTISE_CLIENT_URLS="https://127.0.0.1:2379")
    host = replace(healthy(0), conf=settings, certificates=files(expired))
    script = clients.build_listing_script(host).replace("/etc/etcd", str(tmp_path))

    listing = subprocess.run(["bash", "-c", script], capture_output=True, text=True, check=True).stdout

    assert "SECRET" not in listing
    [task] = clients.describe_expired(host, listing, [f"{tmp_path}/renewed.crt"])
    assert f"in use: {tmp_path}/api server.crt, {tmp_path}/with-key.pem. " in task
    assert clients.describe_expired(host, listing, [str(path) for path in tmp_path.iterdir()]) == []
