"""Read a member's TLS certificates on its host. No private key leaves that host."""

from __future__ import annotations

import base64
import re

from requorum.common.shell import shell_script
from requorum.etcd.tls.certificates import OUTGOING, PAIRS, CertificateFile, Certificates
from requorum.hosts.facts.machine.process import IS_RUNNING
from requorum.hosts.facts.network import peers
from requorum.hosts.facts.pki.pem import WITHOUT_KEYS
from requorum.hosts.facts.shell import CTL
from requorum.hosts.launchers.facts.preamble import variable_of
from requorum.hosts.launchers.facts.runtime import FIND

_REJECTED = "rejected="
_LINK = "link="


_SETTINGS = [setting for pair in (*PAIRS.values(), *OUTGOING.values()) for setting in (pair.ca, pair.cert, pair.key)]
_VARIABLES = {variable_of(setting).upper(): setting for setting in _SETTINGS}
"""The setting behind each variable that COMMAND prints."""

LOADED = f"{CTL}{IS_RUNNING}load_ask() {{\n{peers.ASK}}}\n{shell_script('hosts/facts/pki/loaded.sh')}"
"""Shell: prints the kinds whose files the running etcd has not loaded."""

COMMAND = (
    "#: the certificates\n"
    + FIND
    + WITHOUT_KEYS
    + f"find_runtime\nvariables='{' '.join(_VARIABLES)}'\n"
    + r"""
user=$(show_unit -p User | sed -n 's/^User=//p')
paths=()
for variable in $variables; do value=${variable,,}; paths+=("${!value}"); done
# Prints each readable path, and "closed DIRECTORY" for a directory above it that the user cannot enter.
ask=(bash -c 'for path; do
  [ -r "$path" ] && echo "$path"
  while [[ $path == /*/* ]]; do path=${path%/*}; [[ ! -d $path || -x $path ]] || echo "closed $path"; done
done' readable)
[ -z "$user" ] || ask=(runuser -u "$user" -- "${ask[@]}")  # one runuser session checks all the files
readable=$("${ask[@]}" "${paths[@]}" 2>/dev/null)
readable+=$'\n'$etcd_credentials  # systemd reads these for etcd, as root
for variable in $variables; do
  path=${paths[0]}; paths=("${paths[@]:1}")
  [ -n "$path" ] || continue
  case $variable in
    *KEY_FILE) public=$(openssl pkey -in "$path" -pubout 2>/dev/null | base64 -w0) ;;
    *) public=$(without_keys "$path" | base64 -w0) ;;
  esac
  reads=no; [[ $'\n'$readable$'\n' != *$'\n'"$path"$'\n'* ]] || reads=yes
  [ -e "$path" ] || [ -L "$path" ] || reads=missing
  [[ $reads$variable != yes*KEY_FILE || $(stat -L -c %a "$path") == *0 ]] || reads=open
  if [ $reads = no ]; then
    closed=$path
    while closed=${closed%/*}; [[ $closed == /* && $readable != *"closed $closed"$'\n'* ]]; do :; done
    [[ $closed == /* ]] || closed=
    reads+=$(stat -L --printf ",%U:%G/%a${closed:+,%n}" "${closed:-$path}" 2>/dev/null | tr ' ' _)
  fi
  printf '%s %s %s %s\n' "$variable" "$reads" "$path" "$public"
  target=$(readlink -m -- "$path")
  [ "$target" = "$path" ] || echo "link=$variable=$target"
done
[ -z "$etcd_client_cert" ] || echo etcd.auth
"""
    + LOADED
)


def parse(output: str) -> Certificates:
    """Parse the output of COMMAND. Raises ValueError for a malformed line."""
    files, lines = [], output.splitlines()
    rejected = tuple(kind for kind in PAIRS if f"{_REJECTED}{kind}" in lines)
    targets = {}
    for line in lines:
        if line.startswith(_LINK):
            variable, _, target = line.removeprefix(_LINK).partition("=")
            targets[variable] = target
    for line in lines:
        if line == "etcd.auth" or line.startswith((_REJECTED, _LINK)):
            continue
        fields = line.split(" ")
        if len(fields) != 4 or fields[0] not in _VARIABLES or not re.fullmatch("yes|no(,.+)?|missing|open", fields[1]):
            raise ValueError(
                f"expected the variable, access, path and content of a certificate file, found {line[:200]!r}"
            )
        variable, access, path, content = fields
        try:
            pem = base64.b64decode(content, validate=True)
        except ValueError as error:
            raise ValueError(f"expected a certificate file in base64, found {line[:200]!r} ({error})") from None
        state, _, cause = access.partition(",")
        owner_and_mode, _, closed_directory = cause.partition(",")
        file = CertificateFile(
            setting=_VARIABLES[variable],
            path=path,
            readable=state in ("yes", "open"),
            pem=pem,
            there=state != "missing",
            exposed=state == "open",
            access=f"owner {owner_and_mode.replace('/', ', mode ')}" if cause else "",
            closed_directory=closed_directory,
            target=targets.get(variable, ""),
        )
        files.append(file)
    return Certificates(tuple(files), "etcd.auth" in lines, rejected=rejected)


def recorded(output: str) -> str:
    """Return what may be recorded of the output of `COMMAND`: each file's variable, access and path."""
    return "".join(f"{line.rpartition(' ')[0] or line}\n" for line in output.splitlines())
