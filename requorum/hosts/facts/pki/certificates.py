"""Read a member's TLS certificates on its host. No private key leaves that host."""

import base64
import re
from collections.abc import Mapping

from requorum.common.shell import call, shell_script
from requorum.etcd.tls.certificates import OUTGOING, PAIRS, CertificateFile, Certificates
from requorum.hosts.facts.network import peers
from requorum.hosts.facts.shell import CTL, WITHOUT_KEYS
from requorum.hosts.launchers.facts.preamble import variable_of
from requorum.hosts.launchers.facts.process import IS_RUNNING
from requorum.hosts.launchers.facts.runtime import FIND

_REJECTED = "rejected="
_LINK = "link="
_NEARBY = "nearby="
_OWN_CLIENT = "etcd.auth"
"""This line is printed if the inventory gives Requorum its own client certificate."""
_ACCESS = re.compile("yes|no(,.+)?|missing|open")
"""Whether etcd's user can read a file. The cause may follow `no`. An `open` key is accessible to every user."""

_SETTINGS = [setting for pair in (*PAIRS.values(), *OUTGOING.values()) for setting in (pair.ca, pair.cert, pair.key)]
_VARIABLES = {variable_of(setting).upper(): setting for setting in _SETTINGS}
"""The setting behind each variable that COMMAND prints."""

LOADED = f"{CTL}{IS_RUNNING}load_ask() {{\n{peers.ASK}}}\n{shell_script('hosts/facts/pki/loaded.sh')}"
"""Shell: prints the kinds whose files the running etcd has not loaded."""

COMMAND = (
    "#: the certificates\n"
    + FIND
    + WITHOUT_KEYS
    + shell_script("hosts/facts/pki/certificates.sh")
    + f"find_runtime\n{call('print_tls_files', *_VARIABLES)}\n"
    + LOADED
)


def parse(output: str) -> Certificates:
    """Parse the output of COMMAND. Raises ValueError for a malformed line."""
    lines = output.splitlines()
    rejected = tuple(kind for kind in PAIRS if f"{_REJECTED}{kind}" in lines)
    link_targets = {}
    file_lines = []
    nearby: dict[str, list[CertificateFile]] = {"cert-file": [], "key-file": []}
    for line in lines:
        if line.startswith(_NEARBY):
            file = _parse_file(line.removeprefix(_NEARBY), {})
            nearby.get(file.setting, []).append(file)
        elif line.startswith(_LINK):
            variable, _, target = line.removeprefix(_LINK).partition("=")
            link_targets[variable] = target
        elif line != _OWN_CLIENT and not line.startswith(_REJECTED):
            file_lines.append(line)
    files = tuple(_parse_file(line, link_targets) for line in file_lines)
    return Certificates(
        files,
        _OWN_CLIENT in lines,
        rejected=rejected,
        nearby_certificates=tuple(nearby["cert-file"]),
        nearby_keys=tuple(nearby["key-file"]),
    )


def _parse_file(line: str, link_targets: Mapping[str, str]) -> CertificateFile:
    """Parse a line of `print_tls_file`. Raises ValueError if it is malformed."""
    fields = line.split(" ")
    if len(fields) < 4 or fields[0] not in _VARIABLES or not _ACCESS.fullmatch(fields[1]):
        raise ValueError(f"expected the variable, access, path and content of a certificate file, found {line[:200]!r}")
    variable, access, *path_words, content = fields
    path = " ".join(path_words)
    try:
        pem = base64.b64decode(content, validate=True)
    except ValueError as error:
        raise ValueError(f"expected a certificate file in base64, found {line[:200]!r} ({error})") from None

    # The longest form is `no,OWNER:GROUP/MODE,DIRECTORY`.
    state, _, cause = access.partition(",")
    owner_and_mode, _, closed_directory = cause.partition(",")
    # The script has replaced the spaces in that directory. It is the beginning of the path, which still has them.
    if path.replace(" ", "_").startswith(closed_directory):
        closed_directory = path[: len(closed_directory)]
    return CertificateFile(
        setting=_VARIABLES[variable],
        path=path,
        readable=state in ("yes", "open"),
        pem=pem,
        there=state != "missing",
        exposed=state == "open",
        access=f"owner {owner_and_mode.replace('/', ', mode ')}" if cause else "",
        closed_directory=closed_directory,
        target=link_targets.get(variable, ""),
    )


def recorded(output: str) -> str:
    """Return what may be recorded of the output of `COMMAND`: each file's variable, access and path."""
    return "".join(f"{line.rpartition(' ')[0] or line}\n" for line in output.splitlines())
