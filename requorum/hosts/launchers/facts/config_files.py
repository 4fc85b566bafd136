"""Read the files that carry a member's settings, byte for byte."""

from collections.abc import Iterable

from requorum.common.parsing.file_secrets import redact_file
from requorum.common.shell import quote, sh
from requorum.etcd.config.model import ConfigSource
from requorum.hosts.launchers.containers.pod_profile import KUBEADM
from requorum.remote.probes.files import PRINT_CONTENT, parse_files
from requorum.remote.recording import filtered, omitted


def location(path: str) -> str:
    """Return the shell word for where a file of etcd's settings is now.

    kubeadm's manifest is known by its path in the manifest directory, but is elsewhere while the pod is stopped. Writing it
    to that directory would start etcd.
    """
    if path != KUBEADM.manifest:
        return quote(path)
    return f'"$(for at in {" ".join(KUBEADM.places)} {path}; do [ ! -f $at ] || break; done; echo $at)"'


def beside(path: str) -> str:
    """Return the shell word for the stem of a temporary file that will replace `path`, whose location is in `$path`.

    The kubelet runs every file in the manifest directory whose name does not start with a dot.
    """
    return '"${path%/*}/.etcd"' if path == KUBEADM.manifest else '"$path"'


PRINT_FILE = f"""
{PRINT_CONTENT}print_file() {{
  local path=$1
  [ "$1" != {KUBEADM.manifest} ] || path={location(KUBEADM.manifest)}
  print_content "$1" "$path"
}}
"""
"""Shell: `print_file PATH` prints the line that `parse_files` reads."""


def paths_of(source: ConfigSource) -> tuple[str, ...]:
    """Return the files to read for a source: those it uses, and those that would count if they existed."""
    return tuple(dict.fromkeys((*source.paths, *getattr(source, "absent", ()))))


def command(paths: Iterable[str], questions: str = "") -> str:
    """Return the command that prints these files. `questions` is shell text that calls `answer TOPIC TEXT`."""
    loop = sh(t'for path in {paths:words}; do print_file "$path"; done\n')
    if questions:
        loop += f'answer() {{ echo "answer=$(printf %s "$2" | base64 -w0) $1"; }}\n{questions}'
    return filtered(f"#: read etcd's settings\n{PRINT_FILE}{loop}", recorded)


def recorded(output: str) -> str:
    """Return what may be recorded of the output of `command`: each file with only its harmless settings."""
    try:
        files = parse_files(output)
    except ValueError:
        return omitted(output)
    parts = [
        f"==> {path} <==\n{redact_file(path, _printable(text))}".rstrip("\n") for path, text in files.texts.items()
    ]
    parts += [f"{path}: No such file or directory" for path in files.missing]
    parts += [f"{path}: {reason}" for path, reason in files.unreadable.items()]
    return "".join(f"{part}\n" for part in parts)


def _printable(text: str) -> str:
    return text.encode("utf-8", "surrogateescape").decode("utf-8", "replace")
