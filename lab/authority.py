"""The etcd CA on a lab's first host, laid out as the OpenShift installer leaves it.

Source: OpenShift 3.11, openshift-ansible, roles/etcd/tasks/certificates/deploy_ca.yml and
roles/etcd/templates/openssl_append.j2.
"""

import io
import tarfile
from collections.abc import Iterator
from dataclasses import dataclass
from datetime import UTC, datetime
from pathlib import Path

from lab.shell import run
from lab.spec import Host

FOLDER = "etc/etcd/ca"
GENERATED = "etc/etcd/generated_certs"

APPENDED = """
[ etcd_v3_req ]
basicConstraints = critical,CA:FALSE
keyUsage         = digitalSignature,keyEncipherment
subjectAltName   = ${ENV::SAN}

[ etcd_ca ]
dir             = /etc/etcd/ca
crl_dir         = /etc/etcd/ca/crl
database        = /etc/etcd/ca/index.txt
new_certs_dir   = /etc/etcd/ca/certs
certificate     = /etc/etcd/ca/ca.crt
serial          = /etc/etcd/ca/serial
private_key     = /etc/etcd/ca/ca.key
crl_number      = /etc/etcd/ca/crlnumber
x509_extensions = etcd_v3_ca_client
default_days    = 1825
default_md      = sha256
preserve        = no
name_opt        = ca_default
cert_opt        = ca_default
policy          = policy_anything
unique_subject  = no
copy_extensions = copy
"""

_USAGES = {"peer": "clientAuth,serverAuth", "server": "serverAuth,clientAuth", "client": "clientAuth"}


@dataclass(frozen=True, slots=True)
class File:
    """A file owned by root, or a directory if `content` is None."""

    path: str
    content: bytes | None
    mode: int


def extensions() -> str:
    """Return the sections that are appended to the distribution's openssl.cnf."""
    sections = (
        f"\n[ etcd_v3_ca_{kind} ]\n"
        "authorityKeyIdentifier = keyid,issuer:always\n"
        "basicConstraints       = critical,CA:FALSE\n"
        f"extendedKeyUsage       = {usage}\n"
        "keyUsage               = digitalSignature,keyEncipherment\n"
        "subjectKeyIdentifier   = hash\n"
        for kind, usage in _USAGES.items()
    )
    return APPENDED + "".join(sections)


def files(secrets: Path, hosts: tuple[Host, ...], distribution: str) -> Iterator[File]:
    """Yield the CA's files, including its database of the certificates in `secrets`.

    `distribution` is the text of the distribution's openssl.cnf.
    """
    ca = secrets / "ca"
    made = [
        *sorted(secrets.glob("*.crt")),
        *(path for host in hosts for path in sorted((secrets / host.short).glob("*"))),
    ]
    known = _certificates(ca / "ca.crt", [path for path in made if path.suffix == ".crt"])
    for folder in ("", "/certs", "/crl", "/fragments"):
        yield File(f"{FOLDER}{folder}", None, 0o700)
    yield File(f"{FOLDER}/fragments/openssl.cnf", distribution.encode(), 0o644)
    yield File(f"{FOLDER}/fragments/openssl_append.cnf", extensions().encode(), 0o644)
    yield File(f"{FOLDER}/openssl.cnf", f"{distribution.rstrip()}\n{extensions()}".encode(), 0o644)
    yield File(f"{FOLDER}/ca.crt", (ca / "ca.crt").read_bytes(), 0o644)
    yield File(f"{FOLDER}/ca.key", (ca / "ca.key").read_bytes(), 0o600)
    index, last = "", 0
    for serial, expiry, name, path in known:
        index += f"V\t{expiry}\t\t{serial:02X}\tunknown\t/CN={name}\n"
        last = max(last, serial)
        yield File(f"{FOLDER}/certs/{serial:02X}.pem", path.read_bytes(), 0o644)
    yield File(f"{FOLDER}/index.txt", index.encode(), 0o644)
    yield File(f"{FOLDER}/index.txt.attr", b"unique_subject = no\n", 0o644)
    yield File(f"{FOLDER}/serial", f"{last + 1:02X}\n".encode(), 0o644)
    yield from _generated(secrets, hosts)


def _certificates(ca: Path, paths: list[Path]) -> list[tuple[int, str, str, Path]]:
    """Return serial, expiry (in index.txt format), common name and path of each certificate this CA signed, by serial."""
    wanted = _read_fields(ca, "-subject")["subject"]
    signed = []
    for path in paths:
        fields = _read_fields(path, "-serial", "-enddate", "-subject", "-issuer")
        if fields["issuer"] == wanted:
            expiry = datetime.strptime(fields["notAfter"], "%b %d %H:%M:%S %Y %Z").replace(tzinfo=UTC)
            signed.append(
                (int(fields["serial"], 16), f"{expiry:%y%m%d%H%M%SZ}", fields["subject"].partition("CN=")[2], path)
            )
    return sorted(signed)


def _read_fields(path: Path, *what: str) -> dict[str, str]:
    lines = run(["openssl", "x509", "-noout", *what, "-nameopt", "RFC2253", "-in", str(path)]).stdout.splitlines()
    return {key: value for key, _, value in (line.partition("=") for line in lines)}


def _generated(secrets: Path, hosts: tuple[Host, ...]) -> Iterator[File]:
    """Yield the certificates and keys that the installer generates for every host and leaves on the CA host."""
    yield File(GENERATED, None, 0o700)
    for host in hosts:
        folder, own = f"{GENERATED}/etcd-{host.name}", secrets / host.short
        inside = {f"{kind}.{end}": own / f"{kind}.{end}" for kind in ("server", "peer") for end in ("crt", "key")}
        inside["ca.crt"] = secrets / "ca/ca.crt"
        archive = io.BytesIO()
        yield File(folder, None, 0o700)
        with tarfile.open(fileobj=archive, mode="w:gz") as tar:
            for name, path in inside.items():
                tar.add(path, f"./{name}")
                yield File(f"{folder}/{name}", path.read_bytes(), 0o600 if name.endswith("key") else 0o644)
        yield File(f"{folder}.tgz", archive.getvalue(), 0o600)
