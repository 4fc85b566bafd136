"""The etcd CA that openshift-ansible creates in /etc/etcd/ca, on the first host of its [etcd] group, and other CAs' keys.

Source: openshift-ansible, roles/etcd/defaults and roles/etcd/templates/openssl_append.j2. No private key leaves its host.
"""

import base64
from dataclasses import dataclass
from datetime import datetime

from cryptography import x509

from requorum.common.shell import assign, call, shell_script
from requorum.etcd.tls.pem import certificates_of, is_valid, public_pem
from requorum.hosts.facts.pki import kubeadm_pki
from requorum.hosts.facts.pki.kubeadm_pki import KubeadmPki
from requorum.hosts.facts.shell import WITHOUT_KEYS

FOLDER = "/etc/etcd/ca"
CERTIFICATE = f"{FOLDER}/ca.crt"
KEY = f"{FOLDER}/ca.key"
CONFIG = f"{FOLDER}/openssl.cnf"
DATABASE = f"{FOLDER}/index.txt"
SERIAL = f"{FOLDER}/serial"
ISSUED = f"{FOLDER}/certs"
NAME = "etcd_ca"
"""The section of openssl.cnf that defines the CA."""
SECTIONS = {"server": "etcd_v3_ca_server", "peer": "etcd_v3_ca_peer"}
"""The section of openssl.cnf with the extensions for each kind of certificate."""

_EXPECTED_PATHS = {
    "database": DATABASE, "serial": SERIAL, "new_certs_dir": ISSUED, "certificate": CERTIFICATE, "private_key": KEY,
}  # fmt: skip

_BESIDE = "beside "
"""Begins each line about the keys that lie beside a trusted CA's certificate."""
_LINE_KINDS = ("folder", "key", "certificate", "missing", "section", "setting")
"""The first words of the lines about FOLDER."""

COMMAND = "\n".join(
    [
        "#: the CA",
        WITHOUT_KEYS,
        kubeadm_pki.COMMAND,
        shell_script("hosts/facts/pki/ca.sh"),
        assign(ca_directory=FOLDER, ca_key=KEY, ca_certificate=CERTIFICATE, ca_config=CONFIG, ca_section=NAME),
        call("print_ca_keys", _BESIDE),
        call("print_installer_ca", CONFIG, DATABASE, SERIAL, ISSUED),
    ]
)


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
        # The file may be a bundle of several CAs. White space does not count, because two programs have written the PEM.
        for certificate in certificates_of(self.certificate):
            if public_pem(certificate).split() == self.public.split():
                return certificate
        return None

    def faults(self, now: datetime) -> tuple[str, ...]:
        """Return why this CA cannot sign the way the installer does, one sentence per fault."""
        # Without a usable key and its certificate, nothing can be signed, and other faults would only distract.
        if not self.has_key:
            return (f"{KEY} does not exist.",)
        if self.locked:
            return (f"{KEY} has a passphrase or is damaged. To see which, run:\nopenssl pkey -noout -in {KEY}",)
        own = self.own
        if own is None:
            return (f"{KEY} is not the key of {CERTIFICATE}.",)

        faults = [f"{path} does not exist." for path in self.missing]
        # Members reject a certificate whose CA is not valid. The time is shown because the clock may be at fault.
        if not is_valid(own, now):
            faults.append(
                f"The CA is valid from {own.not_valid_before_utc:%Y-%m-%d} to {own.not_valid_after_utc:%Y-%m-%d}. "
                f"The host's time is {now:%Y-%m-%d %H:%M} UTC."
            )
        return (*faults, *self._config_faults())

    def _config_faults(self) -> list[str]:
        """Return how openssl.cnf differs from the installer's in ways that matter for signing."""
        required = (NAME, *SECTIONS.values())
        faults = [f"{CONFIG} has no section [{name}]." for name in required if name not in self.sections]
        if NAME not in self.sections:
            return faults  # Each of its settings would only repeat that fault.

        settings = dict(self.settings)
        # With other paths, openssl would use and change files other than those that were checked.
        for key, expected_path in _EXPECTED_PATHS.items():
            path = settings.get(key, "").replace("$dir", settings.get("dir", ""))
            if path != expected_path:
                faults.append(f"{CONFIG} sets {key} to {settings.get(key, 'nothing')} instead of {expected_path}.")
        if settings.get("copy_extensions") != "copy":
            faults.append(f"{CONFIG} lacks copy_extensions = copy, so certificates would have no SAN.")
        return faults


NO_CA = Ca()


def parse(output: str) -> Ca:
    """Parse the output of COMMAND. Raises ValueError for a malformed line."""
    of_kubeadm = []
    keys = []
    lines: dict[str, list[str]] = {kind: [] for kind in _LINE_KINDS}
    has_openssl = True
    for line in output.splitlines():
        kind, _, rest = line.partition(" ")
        if line.startswith(kubeadm_pki.PREFIX):
            of_kubeadm.append(line)
        elif line == f"{_BESIDE}no-openssl":
            has_openssl = False
        elif line.startswith(_BESIDE):
            keys.append(_parse_key(line))
        elif kind in lines:
            lines[kind].append(rest)
        else:
            raise ValueError(f"expected a line about the CA ({', '.join(_LINE_KINDS)}), found {line[:200]!r}")

    settings = []
    for setting in lines["setting"]:
        name, _, value = setting.partition(" ")
        settings.append((name, value))
    try:
        certificate = base64.b64decode("".join(lines["certificate"]), validate=True)
        public = base64.b64decode("".join(lines["key"]), validate=True)
    except ValueError as error:
        raise ValueError(f"expected ca.crt and the public part of ca.key in base64: {error}") from None
    return Ca(
        there=bool(lines["folder"]),
        certificate=certificate,
        public=public,
        missing=tuple(lines["missing"]),
        sections=frozenset(lines["section"]),
        settings=tuple(settings),
        # The line is there whenever the file is, but it is empty if openssl could not read the key.
        locked=bool(lines["key"]) and not public,
        kubeadm=kubeadm_pki.parse(of_kubeadm),
        keys=tuple(keys),
        has_openssl=has_openssl,
    )


def _parse_key(line: str) -> CaKey:
    """Parse a line of `print_ca_keys`. Raises ValueError if it is malformed."""
    match line.removeprefix(_BESIDE).split(" ", 2):
        case ["key", public, path]:
            return CaKey(path, base64.b64decode(public, validate=True))
        case _:
            raise ValueError(f"expected a line about a CA's key, found {line[:200]!r}")


def recorded(output: str) -> str:
    """Return what may be recorded of the output of `COMMAND`: the first two words of each line, so no setting's value."""
    return "".join(" ".join(line.split(" ")[:2]) + "\n" for line in output.splitlines())
