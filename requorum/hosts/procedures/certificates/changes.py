"""Issue and install a host's certificates. A private key is created on its host, and never appears in a command.

The certificates match those of the Ansible installer (roles/etcd/tasks/certificates/fetch_server_certificates_from_ca.yml),
which however creates the keys on the CA's host and copies them. On a kubeadm node they match kubeadm's.
"""

import hashlib
import re
import shlex
from collections.abc import Iterable
from dataclasses import dataclass, replace

from requorum.common.shell import assign, call, quote, sh, shell_script
from requorum.hosts.changes.base import HAS_LABELS, UNFINISHED, ScriptChange
from requorum.hosts.diagnosis.preflight.certificate_contents import DEFAULT_KEY
from requorum.hosts.facts.host import HostFacts
from requorum.hosts.facts.pki import ca
from requorum.hosts.facts.pki.certificate_requests import FOLDER, NO_REQUESTS, PLACED, TARGETS
from requorum.hosts.facts.shell import IS_SIGNED

_CA_RECORDS = assign(ca_database=ca.DATABASE, ca_issued_directory=ca.ISSUED)
ISSUED = _CA_RECORDS + shell_script("hosts/procedures/certificates/issued.sh")
"""Defines the shell function `issued NAME REQUEST`, which prints PEM. Only the CA's database says what has been signed."""

_OPTIONAL_SUBJECT = "".join(f"{part} = optional\n" for part in ("C", "ST", "L", "O", "OU", "CN"))
"""A policy of `openssl ca` that accepts a subject without a common name."""

_REQUEST = shell_script("hosts/procedures/certificates/request.sh")
_START_DATE = shell_script("hosts/procedures/certificates/start_date.sh")

SIGNED = "/run/requorum-certificates"
"""Where a CA without a database leaves what it has signed. A reboot clears it."""


def signed_path(request: str) -> str:
    return f"{SIGNED}/{hashlib.sha256(request.encode()).hexdigest()[:32]}.crt"


def _alternative_names(names: tuple[str, ...]) -> str:
    return f"subjectAltName = {','.join(names)}\n" if names else ""


def _describe_subject(common_name: str, names: tuple[str, ...]) -> str:
    subject = f"CN={common_name}" if common_name else "no CN"
    return f"{subject}, {','.join(names)}" if names else subject


def _installation_variables(aside: str) -> str:
    """Return the shell variables that an installation and its rollback share."""
    return assign(
        requests_folder=FOLDER,
        originals_folder=aside,
        targets_file=TARGETS,
        placed_note=PLACED,
        unfinished_glob=UNFINISHED,
    )


@dataclass(frozen=True)
class MakeRequest(ScriptChange):
    """Create a private key and a signing request. Only root can read the key and its directory."""

    kind: str
    common_name: str
    names: tuple[str, ...]
    subject: tuple[tuple[str, str], ...] = ()
    """All parts of the subject; empty if it has only the common name."""
    key: str = DEFAULT_KEY

    @property
    def _options(self) -> str:
        """The options of `openssl req` that set the key's type and the subject."""
        key = self.key
        if key.startswith("ec:"):
            key = f"ec -pkeyopt ec_paramgen_curve:{key.removeprefix('ec:')} -pkeyopt ec_param_enc:named_curve"
        subject = ""
        for name, value in self.subject or [("CN", self.common_name)]:
            # openssl would take these characters for separators.
            subject += f"/{name}=" + re.sub(r"[/+\\]", r"\\\g<0>", value)
        return sh(t"-newkey {key:raw} -subj {subject} -utf8")

    @property
    def _config(self) -> str:
        """The request's configuration. It names the options too, so that a request with other options is made again."""
        return (
            f"# {self._options}\n[req]\ndistinguished_name = name\nreq_extensions = etcd_v3_req\n[name]\n"
            "[etcd_v3_req]\nbasicConstraints = critical,CA:FALSE\nkeyUsage = digitalSignature,keyEncipherment\n"
            f"{_alternative_names(self.names)}"
        )

    def describe(self) -> str:
        return (
            f"openssl req -new -newkey {self.key} -nodes -keyout {FOLDER}/{self.kind}.key -out {FOLDER}/{self.kind}.csr    "
            f"({_describe_subject(self.common_name, self.names)})"
        )

    def test(self) -> str:
        return _REQUEST + call("has_signing_request", f"{FOLDER}/{self.kind}", self._config.rstrip())

    def act(self) -> str:
        options = shlex.split(self._options)
        return _REQUEST + call("make_signing_request", FOLDER, self.kind, PLACED, self._config, *options)

    def after(self, facts: HostFacts) -> HostFacts:
        others = tuple(request for request in facts.issuing.requests if request[0] != self.kind)
        return replace(facts, issuing=replace(facts.issuing, there=True, requests=(*others, (self.kind, ""))))


@dataclass(frozen=True)
class SignRequest(ScriptChange):
    """Have the CA sign a request once, using its openssl.cnf, and record it in the CA's database.

    A serial number is never reused. openssl replaces each of its files with two renames; if it was killed between them, this
    change finishes the job. Serials that a certificate already has are skipped. The host lock excludes a second signer.
    """

    kind: str
    common_name: str
    names: tuple[str, ...]
    request: str
    usages: tuple[str, ...] = ()
    """The extended key usages, in place of those in openssl.cnf."""
    not_planned = ("request",)

    @property
    def _additions(self) -> str:
        """What is appended to a copy of openssl.cnf. Of two values in a section, openssl takes the last."""
        additions = ""
        if self.usages:
            additions += f"\n[{ca.SECTIONS[self.kind]}]\nextendedKeyUsage = {','.join(self.usages)}\n"
        if not self.common_name:  # The usual policies require one.
            additions += f"\n[{ca.NAME}]\npolicy = without_name\n[without_name]\n{_OPTIONAL_SUBJECT}"
        return additions

    def describe(self) -> str:
        return (
            f"openssl ca -name {ca.NAME} -config {ca.CONFIG} -extensions {ca.SECTIONS[self.kind]} -batch    "
            f"(CN={self.common_name}, {','.join(self.names)})"
        )

    def test(self) -> str:
        return ISSUED + call("issued", self.common_name, self.request) + " > /dev/null 2>&1"

    def act(self) -> str:
        # `test` has run before, and has defined what is in `ISSUED`.
        names = ",".join(self.names)
        return (
            assign(ca_name=ca.NAME, ca_directory=ca.FOLDER, ca_config=ca.CONFIG, ca_serial_file=ca.SERIAL)
            + _START_DATE
            + shell_script("hosts/procedures/certificates/sign_with_database.sh")
            + call("sign_with_database", self.common_name, self.request, names, ca.SECTIONS[self.kind], self._additions)
        )


@dataclass(frozen=True)
class SignWithKey(ScriptChange):
    """Sign a request as kubeadm does: for a year, and with a random serial. The CA's files do not change."""

    key: str
    """The path of the CA's key."""
    certificate: str
    """The CA's certificate, in PEM."""
    common_name: str
    names: tuple[str, ...]
    """The SAN entries."""
    request: str
    usages: tuple[str, ...] = ()
    """The extended key usages. By default, a certificate without SAN entries is for a client only."""
    not_planned = ("request",)

    @property
    def _config(self) -> str:
        usages = self.usages or (("serverAuth", "clientAuth") if self.names else ("clientAuth",))
        return (
            "[ca]\ndefault_ca = own\n[own]\ndatabase = index\nserial = serial\nnew_certs_dir = .\npolicy = policy\n"
            "default_md = sha256\nx509_extensions = leaf\n[policy]\n"
            f"{_OPTIONAL_SUBJECT}"
            "[leaf]\nkeyUsage = critical,digitalSignature,keyEncipherment\n"
            f"extendedKeyUsage = {','.join(usages)}\n"
            f"basicConstraints = critical,CA:FALSE\nauthorityKeyIdentifier = keyid\n{_alternative_names(self.names)}"
        )

    def describe(self) -> str:
        subject = _describe_subject(self.common_name, self.names)
        return sh(t"openssl ca -keyfile {self.key} -days 365 -batch    ({subject:raw})")

    def test(self) -> str:
        return f"[ -s {signed_path(self.request)} ]"

    def act(self) -> str:
        sign = call("sign_with_key", self.key, self.certificate, self._config, self.request, signed_path(self.request))
        return _START_DATE + shell_script("hosts/procedures/certificates/sign_with_key.sh") + sign


@dataclass(frozen=True)
class InstallCertificates(ScriptChange):
    """Verify all certificates, then install them with their keys and the CA's certificate.

    A file keeps its layout, such as a key beside the certificate. Each file is replaced atomically, but not the set.
    After a kill, repeating the change installs the rest.
    """

    files: tuple[tuple[str, str], ...]
    """Pairs of a file name in the request directory and the path to install it at."""
    proofs: tuple[tuple[str, str], ...]
    """Pairs of a kind (`server`, `peer`) and a CA file to which its chain must lead."""
    owner: str
    aside: str
    """The directory in which replaced files are saved, under their full paths."""
    keeps_access: tuple[str, ...] = ()
    """The paths whose files keep their owner, mode and ACL, because other programs may read it too."""
    not_planned = ("proofs",)

    def describe(self) -> str:
        paths = ", ".join(dict.fromkeys(quote(path) for _, path in self.files))
        access = "same owner and mode" if self.keeps_access else f"0600, {self.owner}"
        return sh(t"cp {FOLDER:raw}/… to {paths:raw}    ({access:raw}; replaced files are saved in {self.aside})")

    def test(self) -> str:
        return f"[ -e {PLACED} ]"

    def act(self) -> str:
        def for_each(function: str, rows: Iterable[tuple[str, str]]) -> list[str]:
            return [f"{call(function, *row)} || return 1" for row in rows]

        access = {path: "keep" if path in self.keeps_access else "restrict" for _, path in self.files}
        lines = [
            "umask 077",
            IS_SIGNED,
            HAS_LABELS,
            _installation_variables(self.aside) + assign(certificates_owner=self.owner),
            shell_script("hosts/procedures/certificates/install.sh"),
            *for_each("verify_new_certificate", self.proofs),
            "remove_staged_tls_files",
            *for_each("stage_tls_file", self.files),
            *for_each("verify_staged_tls_file", self.files),
            # An abort must know every path before the first one is replaced.
            *for_each("add_tls_target", self.files),
            "save_tls_targets || return 1",
            *for_each("install_tls_file", access.items()),
            "mark_certificates_placed",
        ]
        return "\n".join(lines)

    def after(self, facts: HostFacts) -> HostFacts:
        return replace(facts, issuing=replace(facts.issuing, placed=True))


@dataclass(frozen=True)
class RestoreCertificates(ScriptChange):
    """Undo `InstallCertificates`: restore the replaced files, and remove the added ones unless they were changed since."""

    aside: str

    def describe(self) -> str:
        return sh(t"restore the certificates saved in {self.aside}; remove those that were added")

    def test(self) -> str:
        return f"[ ! -e {TARGETS} ]"

    def act(self) -> str:
        functions = shell_script("hosts/procedures/certificates/roll_back.sh")
        return _installation_variables(self.aside) + functions + "roll_back_certificates"


@dataclass(frozen=True)
class RemoveCertificateRequests(ScriptChange):
    """Remove the directory of the signing requests, which contains a second copy of the keys."""

    def describe(self) -> str:
        return f"rm -r {FOLDER}"

    def test(self) -> str:
        return f"[ ! -e {FOLDER} ]"

    def act(self) -> str:
        return f'rm -rf --one-file-system -- {FOLDER} && sync "$(dirname {FOLDER})"'

    def after(self, facts: HostFacts) -> HostFacts:
        return replace(facts, issuing=NO_REQUESTS)
