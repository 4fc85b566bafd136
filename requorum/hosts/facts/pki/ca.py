"""The etcd CA that openshift-ansible creates in /etc/etcd/ca, on the first host of its [etcd] group, and other CAs' keys.

Source: openshift-ansible, roles/etcd/defaults and roles/etcd/templates/openssl_append.j2. No private key leaves its host.
"""

from __future__ import annotations

import base64
from collections.abc import Sequence
from dataclasses import dataclass
from datetime import datetime

from cryptography import x509

from requorum.etcd.tls.pem import certificates_of, is_valid, public_pem
from requorum.hosts.facts.pki import kubeadm_pki
from requorum.hosts.facts.pki.kubeadm_pki import KubeadmPki
from requorum.hosts.facts.pki.pem import WITHOUT_KEYS

FOLDER = "/etc/etcd/ca"
CERTIFICATE, KEY, CONFIG = f"{FOLDER}/ca.crt", f"{FOLDER}/ca.key", f"{FOLDER}/openssl.cnf"
DATABASE, SERIAL, ISSUED = f"{FOLDER}/index.txt", f"{FOLDER}/serial", f"{FOLDER}/certs"
NAME = "etcd_ca"
"""The section of openssl.cnf that defines the CA."""
SECTIONS = {"server": "etcd_v3_ca_server", "peer": "etcd_v3_ca_peer"}
"""The section of openssl.cnf with the extensions for each kind of certificate."""

_EXPECTED_PATHS = {
    "database": DATABASE, "serial": SERIAL, "new_certs_dir": ISSUED, "certificate": CERTIFICATE, "private_key": KEY,
}  # fmt: skip

_BESIDE = "beside "
_KEYS = rf"""type -P openssl > /dev/null || echo "{_BESIDE}no-openssl"
seen=$'\n'
for trusted in "$etcd_peer_trusted_ca_file" "$etcd_trusted_ca_file"; do
  [[ $trusted == /* ]] || continue
  for key in {{"${{trusted%.*}}","${{trusted%/*}}"{{,/ca}}/ca,/etc/etcd{{,/ca,/pki,/ssl}}/ca}}{{.key,-key.pem,.key.pem}}; do
    [[ -s $key && $seen != *$'\n'"$key"$'\n'* ]] || continue
    seen+=$key$'\n'
    echo "{_BESIDE}key $(openssl pkey -in "$key" -passin pass: -pubout 2>/dev/null | base64 -w0) $key"
  done
done
"""
"""Shell: prints the public part of each key beside a CA's certificate, where kubeadm, Kubespray and cfssl leave it."""


COMMAND = rf"""#: the CA
{WITHOUT_KEYS}
{kubeadm_pki.COMMAND}
{_KEYS}
[ -d {FOLDER} ] || exit 0
echo folder
[ ! -s {KEY} ] || echo "key $(openssl pkey -in {KEY} -pubout 2>/dev/null | base64 -w0)"
[ ! -s {CERTIFICATE} ] || echo "certificate $(without_keys {CERTIFICATE} | base64 -w0)"
for file in {CONFIG} {DATABASE} {SERIAL} {ISSUED}; do
  [ -e $file ] || {{ [ -e $file.old ] && [ -s $file.new ]; }} || echo "missing $file"  # openssl was interrupted while renaming it
done
[ ! -f {CONFIG} ] || awk '
  {{sub(/#.*/, "")}}
  /^[ \t]*\[/ {{gsub(/[][ \t]/, ""); section = $0; print "section " section; next}}
  section == "{NAME}" && (at = index($0, "=")) {{
    name = substr($0, 1, at - 1); value = substr($0, at + 1)
    gsub(/[ \t]/, "", name); gsub(/^[ \t]+|[ \t]+$/, "", value)
    print "setting " name " " value
  }}' {CONFIG}
"""


@dataclass(frozen=True, slots=True)
class CaKey:
    """A file that may be a CA's key. It counts only if it belongs to a CA that the members trust."""

    path: str
    public: bytes
    """The public part, in PEM; empty if openssl cannot read the key unattended."""


@dataclass(frozen=True, slots=True)
class Ca:
    there: bool = False
    """The directory exists. It is empty on etcd hosts that do not have the CA."""
    certificate: bytes = b""
    """ca.crt, in PEM."""
    public: bytes = b""
    """The public part of ca.key, in PEM."""
    missing: tuple[str, ...] = ()
    sections: frozenset[str] = frozenset()
    """The sections of openssl.cnf."""
    settings: tuple[tuple[str, str], ...] = ()
    """The settings in the section NAME."""
    locked: bool = False
    """ca.key exists, but openssl cannot read it unattended."""
    kubeadm: KubeadmPki | None = None
    """The client certificates of a kubeadm node."""
    keys: tuple[CaKey, ...] = ()
    """The keys of any CA on this host, in this directory or not."""
    has_openssl: bool = True

    @property
    def has_key(self) -> bool:
        return bool(self.public) or self.locked

    @property
    def own(self) -> x509.Certificate | None:
        """The certificate that belongs to the key; None if there is none."""
        found = certificates_of(self.certificate)
        return next((one for one in found if public_pem(one).split() == self.public.split()), None)

    def faults(self, now: datetime) -> tuple[str, ...]:
        """Return why this CA cannot sign the way the installer does, one sentence per fault."""
        if not self.has_key:
            return (f"{KEY} does not exist.",)
        if self.locked:
            return (f"{KEY} has a passphrase or is damaged. To see which, run:\nopenssl pkey -noout -in {KEY}",)
        own = self.own
        if own is None:
            return (f"{KEY} is not the key of {CERTIFICATE}.",)
        found = [f"{path} does not exist." for path in self.missing]
        if not is_valid(own, now):
            found.append(
                f"The CA is valid from {own.not_valid_before_utc:%Y-%m-%d} to {own.not_valid_after_utc:%Y-%m-%d}. "
                f"The host's time is {now:%Y-%m-%d %H:%M} UTC."
            )
        required = (NAME, *SECTIONS.values())
        found += [f"{CONFIG} has no section [{name}]." for name in required if name not in self.sections]
        settings = dict(self.settings)
        for key, path in _EXPECTED_PATHS.items():
            value = settings.get(key, "").replace("$dir", settings.get("dir", ""))
            if NAME in self.sections and value != path:
                found.append(f"{CONFIG} sets {key} to {settings.get(key, 'nothing')} instead of {path}.")
        if NAME in self.sections and settings.get("copy_extensions") != "copy":
            found.append(f"{CONFIG} lacks copy_extensions = copy, so certificates would have no SAN.")
        return tuple(found)


NO_CA = Ca()


def parse(output: str) -> Ca:
    """Parse the output of COMMAND. Raises ValueError for a malformed line."""
    lines: dict[str, list[str]] = {
        name: [] for name in ("folder", "key", "certificate", "missing", "section", "setting")
    }
    of_kubeadm = [line for line in output.splitlines() if line.startswith(kubeadm_pki.PREFIX)]
    of_keys = [line for line in output.splitlines() if line.startswith(_BESIDE)]
    keys, has_openssl = _parse_keys(of_keys)
    for line in (line for line in output.splitlines() if line not in (*of_kubeadm, *of_keys)):
        name, _, rest = line.partition(" ")
        if name not in lines:
            raise ValueError(f"expected a line about the CA ({', '.join(lines)}), found {line[:200]!r}")
        lines[name].append(rest)
    try:
        certificate, public = (base64.b64decode("".join(lines[key]), validate=True) for key in ("certificate", "key"))
    except ValueError as error:
        raise ValueError(f"expected ca.crt and the public part of ca.key in base64: {error}") from None
    return Ca(
        there=bool(lines["folder"]),
        certificate=certificate,
        public=public,
        missing=tuple(lines["missing"]),
        sections=frozenset(lines["section"]),
        settings=tuple((name, value) for name, _, value in (one.partition(" ") for one in lines["setting"])),
        locked=bool(lines["key"]) and not public,
        kubeadm=kubeadm_pki.parse(of_kubeadm),
        keys=keys,
        has_openssl=has_openssl,
    )


def _parse_keys(lines: Sequence[str]) -> tuple[tuple[CaKey, ...], bool]:
    """Return the keys in the output of `_KEYS`, and whether the host has openssl. Raises ValueError for a malformed line."""
    keys, has_openssl = [], True
    for line in lines:
        match line.removeprefix(_BESIDE).split(" ", 2):
            case ["no-openssl"]:
                has_openssl = False
            case ["key", public, path]:
                keys.append(CaKey(path, base64.b64decode(public, validate=True)))
            case _:
                raise ValueError(f"expected a line about a CA's key, found {line[:200]!r}")
    return tuple(keys), has_openssl


def recorded(output: str) -> str:
    """Return what may be recorded of the output of `COMMAND`: the first two words of each line, so no setting's value."""
    return "".join(" ".join(line.split(" ")[:2]) + "\n" for line in output.splitlines())
