"""Issue and install a host's certificates. A private key is created on its host, and never appears in a command.

The certificates match those of the Ansible installer (roles/etcd/tasks/certificates/fetch_server_certificates_from_ca.yml),
which however creates the keys on the CA's host and copies them. On a kubeadm node they match kubeadm's.
"""

from __future__ import annotations

import hashlib
import re
import shlex
from collections.abc import Iterable
from dataclasses import dataclass, replace

from requorum.common.shell import shell_script
from requorum.hosts.changes.base import LABELLED, UNFINISHED, ScriptChange, quote
from requorum.hosts.diagnosis.preflight.certificate_contents import DEFAULT_KEY
from requorum.hosts.facts.host import HostFacts
from requorum.hosts.facts.pki import ca
from requorum.hosts.facts.pki.certificate_requests import FOLDER, NO_REQUESTS, PLACED, TARGETS
from requorum.hosts.facts.shell import IS_SIGNED

ISSUED = rf"""
issued() {{  # print the certificate that the CA's database lists for a name ($1) and the key of a request ($2)
  local wanted serial found name=/CN=$1
  [[ -n $1 && $1 != *[^[:alnum:].:_-]* ]] || name=/  # The database escapes other characters.
  wanted=$(openssl req -noout -pubkey <<< "$2" 2>/dev/null) && [ -n "$wanted" ] || return 1
  while read -r serial; do
    found={ca.ISSUED}/$serial.pem
    [ -s "$found" ] && [ "$(openssl x509 -noout -pubkey -in "$found" 2>/dev/null)" = "$wanted" ] || continue
    openssl x509 -in "$found" && return
  done < <(awk -F'\t' -v name="$name" '$1 == "V" && index($6, name) {{print $4}}' {ca.DATABASE})
  return 1
}}
"""
"""Defines the shell function `issued NAME REQUEST`, which prints PEM. Only the CA's database says what has been signed."""

_OPTIONAL_SUBJECT = "".join(f"{part} = optional\n" for part in ("C", "ST", "L", "O", "OU", "CN"))
"""A policy of `openssl ca` that accepts a subject without a common name."""

_FREE_KIB = 1024
"""The free space required before signing. openssl rewrites its database without noticing a full disk."""

SIGNED = "/run/requorum-certificates"
"""Where a CA without a database leaves what it has signed. A reboot clears it."""


def signed_path(request: str) -> str:
    return f"{SIGNED}/{hashlib.sha256(request.encode()).hexdigest()[:32]}.crt"


def _alternative_names(names: tuple[str, ...]) -> str:
    return f"subjectAltName = {','.join(names)}\n" if names else ""


def _describe_subject(common_name: str, names: tuple[str, ...]) -> str:
    subject = f"CN={common_name}" if common_name else "no CN"
    return f"{subject}, {','.join(names)}" if names else subject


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
            subject += f"/{name}=" + re.sub(r"[/+\\]", r"\\\g<0>", value)
        return f"-newkey {key} -subj {quote(subject)} -utf8"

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
        at = f"{FOLDER}/{self.kind}"
        return f"""[ "$(cat {at}.cnf 2>/dev/null)" = {quote(self._config.rstrip())} ] &&
  public=$(openssl pkey -in {at}.key -pubout 2>/dev/null) && [ -n "$public" ] &&
  [ "$public" = "$(openssl req -in {at}.csr -noout -pubkey 2>/dev/null)" ]"""

    def act(self) -> str:
        at, new = f"{FOLDER}/{self.kind}", f"{FOLDER}/new"
        return f"""umask 077
mkdir -p {FOLDER} && chmod 0700 {FOLDER} && rm -f {PLACED} {at}.* {new}.* || return 1
printf %s {quote(self._config)} > {new}.cnf || return 1
output=$(openssl req -new {self._options} -sha256 -nodes -batch -config {new}.cnf -keyout {new}.key -out {new}.csr 2>&1) || {{
  rm -f {new}.*; printf '%s\\n' "$output" | grep -v '^[.+*-]*$' >&2; return 1; }}
sync {new}.key {new}.csr {new}.cnf && mv -fT {new}.key {at}.key && mv -fT {new}.cnf {at}.cnf &&
  mv -fT {new}.csr {at}.csr && sync {FOLDER}"""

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

    @property
    def _additions(self) -> str:
        """What is appended to a copy of openssl.cnf. Of two values in a section, openssl takes the last."""
        additions = ""
        if self.usages:
            additions += f"\n[{ca.SECTIONS[self.kind]}]\nextendedKeyUsage = {','.join(self.usages)}\n"
        if not self.common_name:  # The usual policies require one.
            additions += f"\n[{ca.NAME}]\npolicy = without_name\n[without_name]\n{_OPTIONAL_SUBJECT}"
        return additions

    @property
    def _issued(self) -> str:
        return f"issued {quote(self.common_name)} {quote(self.request)}"

    def describe(self) -> str:
        return (
            f"openssl ca -name {ca.NAME} -config {ca.CONFIG} -extensions {ca.SECTIONS[self.kind]} -batch    "
            f"(CN={self.common_name}, {','.join(self.names)})"
        )

    def test(self) -> str:
        return f"{ISSUED}\n{self._issued} > /dev/null 2>&1"

    def act(self) -> str:
        return f"""umask 077
for file in {ca.SERIAL} {ca.DATABASE}; do
  [ -e $file ] || {{ [ -e $file.old ] && [ -s $file.new ] && mv -T $file.new $file; }} || {{
    echo "$file is missing, and no interrupted openssl has left a replacement" >&2; return 1; }}
done
! {self._issued} > /dev/null 2>&1 || return 0
room=$(df -Pk {ca.FOLDER} | awk 'NR == 2 {{print $4}}')
[ "$room" -ge {_FREE_KIB} ] || {{ echo "{ca.FOLDER} has $room KiB free and needs {_FREE_KIB} KiB" >&2; return 1; }}
used() {{
  [ -e {ca.ISSUED}/$1.pem ] || awk -F'\\t' -v serial="$1" '$4 == serial {{found = 1}} END {{exit !found}}' {ca.DATABASE}
}}
first=$(head -n 1 {ca.SERIAL}) serial=${{first^^}}
[[ $serial =~ ^([0-9A-F]{{2}})+$ ]] || {{ echo "expected a serial in {ca.SERIAL}, found $first" >&2; return 1; }}
while used "$serial"; do
  [ ${{#serial}} -le 14 ] || {{ echo "Serial $serial is already used. Write an unused one to {ca.SERIAL}." >&2; return 1; }}
  serial=$(printf %X $((16#$serial + 1)))
  [ $((${{#serial}} % 2)) -eq 0 ] || serial=0$serial
done
owner=$(stat -c %u:%g {ca.DATABASE}) && mode=$(stat -c %a {ca.DATABASE}) || return 1
if [ "$serial" != "$first" ]; then
  printf '%s\\n' "$serial" > {ca.SERIAL}.requorum && chown --reference={ca.SERIAL} {ca.SERIAL}.requorum &&
    chmod --reference={ca.SERIAL} {ca.SERIAL}.requorum && sync {ca.SERIAL}.requorum &&
    mv -fT {ca.SERIAL}.requorum {ca.SERIAL} || return 1
fi
work=$(mktemp -d) || return 1
printf %s {quote(self.request)} > "$work/request"
{{ cat {ca.CONFIG} && printf %s {quote(self._additions)}; }} > "$work/config" || {{ rm -rf "$work"; return 1; }}
SAN={quote(",".join(self.names))} openssl ca -name {ca.NAME} -config "$work/config" -extensions {ca.SECTIONS[self.kind]} -batch \
  -preserveDN -in "$work/request" -out "$work/certificate" > "$work/output" 2>&1
code=$?
for file in {ca.SERIAL} {ca.DATABASE} {ca.DATABASE}.attr; do
  [ ! -e $file ] || {{ chown $owner $file && chmod $mode $file; }}
done
[ $code -eq 0 ] || {{ tail -n 20 "$work/output" >&2; rm -rf "$work"; return 1; }}
rm -rf "$work"
sync {ca.SERIAL} {ca.DATABASE} {ca.ISSUED}/* {ca.ISSUED} {ca.FOLDER} || return 1
cmp -s -n "$(stat -c %s {ca.DATABASE}.old)" {ca.DATABASE}.old {ca.DATABASE} || {{
  echo "{ca.DATABASE} has lost entries. Compare it with {ca.DATABASE}.old, and restore that file." >&2; return 1; }}"""


@dataclass(frozen=True)
class SignWithKey(ScriptChange):
    """Sign a request as kubeadm does: for a year, from five minutes ago, with a random serial. The CA's files do not change.

    `openssl ca` runs on a temporary database, because `openssl x509` cannot backdate a certificate before release 3.4.
    The CAs of old kubeadm releases have no key identifier, and OpenSSL 3 fails if the extensions ask it to copy one.
    """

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
        return f"openssl ca -keyfile {quote(self.key)} -days 365 -batch    ({subject})"

    def test(self) -> str:
        return f"[ -s {signed_path(self.request)} ]"

    def act(self) -> str:
        return f"""mkdir -p {SIGNED} && work=$(mktemp -d {SIGNED}/work.XXXXXX) || return 1
(
  cd "$work" && : > index && printf %s {quote(self._config)} > config && printf %s {quote(self.request)} > request &&
    echo "4$(openssl rand -hex 8 | cut -c 2-)" > serial && printf %s {quote(self.certificate)} > issuer &&
    {{ openssl x509 -in issuer -noout -text | grep -q 'Subject Key Identifier' || sed -i /^authorityKey/d config; }} &&
    openssl ca -config config -cert issuer -keyfile {quote(self.key)} -passin pass: -batch -notext -preserveDN -days 365 \
      -startdate "$(date -u -d '5 minutes ago' +%y%m%d%H%M%SZ)" -in request -out certificate &&
    mv -fT certificate {signed_path(self.request)}
) > "$work/output" 2>&1
code=$?
[ $code -eq 0 ] || tail -n 20 "$work/output" >&2
rm -rf "$work"
return $code"""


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

    def describe(self) -> str:
        paths = ", ".join(dict.fromkeys(quote(path) for _, path in self.files))
        access = "same owner and mode" if self.keeps_access else f"0600, {self.owner}"
        return f"cp {FOLDER}/… to {paths}    ({access}; replaced files are saved in {quote(self.aside)})"

    def test(self) -> str:
        return f"[ -e {PLACED} ]"

    def act(self) -> str:
        def for_each(function: str, rows: Iterable[tuple[str, str]]) -> str:
            return "\n".join(f"{function} {shlex.join(row)} || return 1" for row in rows)

        access = {path: "keep" if path in self.keeps_access else "restrict" for _, path in self.files}
        return f"""umask 077{IS_SIGNED}
is_labelled() {{ {LABELLED}; }}
set -- {shlex.join([FOLDER, self.aside, self.owner, UNFINISHED])}
{shell_script("hosts/procedures/certificates/install.sh")}
{for_each("verify", self.proofs)}
rm -f {FOLDER}/staged-* {TARGETS}.new
{for_each("stage", self.files)}
{for_each("verify_staged", self.files)}
{for_each(f">> {TARGETS}.new print_target", self.files)}
# Keep the entries of an interrupted attempt: an abort must also roll back the files that it installed.
[ ! -e {TARGETS} ] || sort -u -k 3 -o {TARGETS}.new {TARGETS}.new {TARGETS} || return 1
sync {TARGETS}.new && mv -fT {TARGETS}.new {TARGETS} && sync {FOLDER} || return 1
{for_each("put", access.items())}
touch {PLACED} && sync {FOLDER}"""

    def after(self, facts: HostFacts) -> HostFacts:
        return replace(facts, issuing=replace(facts.issuing, placed=True))


@dataclass(frozen=True)
class RestoreCertificates(ScriptChange):
    """Undo `InstallCertificates`: restore the replaced files, and remove the added ones unless they were changed since."""

    aside: str

    def describe(self) -> str:
        return f"restore the certificates saved in {quote(self.aside)}; remove those that were added"

    def test(self) -> str:
        return f"[ ! -e {TARGETS} ]"

    def act(self) -> str:
        return f"""aside={quote(self.aside)}
while read -r sum name path; do
  to=$path
  if [ -L "$to" ] && [ -f "$to" ]; then to=$(readlink -f "$to"); fi
  rm -f "$to"{UNFINISHED}  # a second copy of the key, if a kill left it
  if [ -e "$aside$to" ]; then
    cp -a -T "$aside$to" "$to.requorum.back" && sync "$to.requorum.back" && mv -fT "$to.requorum.back" "$to" || return 1
  elif [ -e "$to" ]; then
    [ "$(sha256sum < "$to" | head -c 64)" = "$sum" ] || {{
      echo "$to has changed since it was installed, so it is kept" >&2; continue; }}
    rm -f "$to" || return 1
  fi
  [ ! -d "$(dirname "$to")" ] || sync "$(dirname "$to")" || return 1
done < {TARGETS}
rm -rf --one-file-system -- "$aside" && rm -f {TARGETS} {PLACED} && sync {FOLDER}"""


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
