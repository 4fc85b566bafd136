"""Read the files that carry a member's settings, byte for byte."""

from __future__ import annotations

import base64
import shlex
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field

from requorum.common.parsing.file_secrets import redact_file
from requorum.etcd.config.model import ConfigSource
from requorum.hosts.launchers.containers.pod_profile import KUBEADM
from requorum.remote.recording import filtered, omitted


def location(path: str) -> str:
    """Return the shell word for where a file of etcd's settings is now.

    kubeadm's manifest is known by its path in the manifest directory, but is elsewhere while the pod is stopped. Writing it
    to that directory would start etcd.
    """
    if path != KUBEADM.manifest:
        return shlex.quote(path)
    return f'"$(for at in {" ".join(KUBEADM.places)} {path}; do [ ! -f $at ] || break; done; echo $at)"'


def beside(path: str) -> str:
    """Return the shell word for the stem of a temporary file that will replace `path`, whose location is in `$path`.

    The kubelet runs every file in the manifest directory whose name does not start with a dot.
    """
    return '"${path%/*}/.etcd"' if path == KUBEADM.manifest else '"$path"'


PRINT_FILE = f"""
print_file() {{  # prints one line about file $1: its content, or why it cannot be read
  local content path=$1
  [ "$1" != {KUBEADM.manifest} ] || path={location(KUBEADM.manifest)}
  if content=$(base64 -w0 -- "$path" 2>&1); then echo "file=$content $1"
  elif [[ $content == *': No such file or directory' ]]; then echo "missing=$1"
  else echo "unreadable=$1: ${{content##*: }}"
  fi
}}
"""
"""Shell: `print_file PATH` prints the line that `parse` reads."""


@dataclass(frozen=True, slots=True)
class Files:
    texts: Mapping[str, str] = field(default_factory=dict, repr=False)
    """The content by path. Bytes that are not UTF-8 are surrogate escapes."""
    missing: tuple[str, ...] = ()
    unreadable: Mapping[str, str] = field(default_factory=dict)
    """Why a file could not be read, by path."""
    answers: Mapping[str, str] = field(default_factory=dict, repr=False)
    """What other programs report about the settings, by topic. It is never recorded."""

    def __or__(self, other: Files) -> Files:
        texts, unreadable = {**self.texts, **other.texts}, {**self.unreadable, **other.unreadable}
        return Files(texts, (*self.missing, *other.missing), unreadable, {**self.answers, **other.answers})

    def __contains__(self, path: str) -> bool:
        """Return whether an attempt was made to read a file."""
        return path in self.texts or path in self.missing or path in self.unreadable


def paths_of(source: ConfigSource) -> tuple[str, ...]:
    """Return the files to read for a source: those it uses, and those that would count if they existed."""
    return tuple(dict.fromkeys((*source.paths, *getattr(source, "absent", ()))))


def command(paths: Iterable[str], questions: str = "") -> str:
    """Return the command that prints these files. `questions` is shell text that calls `answer TOPIC TEXT`."""
    loop = f'for path in {shlex.join(paths)}; do print_file "$path"; done\n'
    if questions:
        loop += f'answer() {{ echo "answer=$(printf %s "$2" | base64 -w0) $1"; }}\n{questions}'
    return filtered(f"#: read etcd's settings{PRINT_FILE}{loop}", recorded)


def parse(output: str) -> Files:
    """Parse the lines of `print_file`, and ignore all others. Raises ValueError for damaged content."""
    texts, missing, unreadable, answers = {}, [], {}, {}
    for line in output.split("\n"):
        key, _, value = line.partition("=")
        if key == "file":
            content, _, path = value.partition(" ")
            texts[path] = base64.b64decode(content, validate=True).decode("utf-8", "surrogateescape")
        elif key == "answer":
            content, _, topic = value.partition(" ")
            answers[topic] = base64.b64decode(content, validate=True).decode("utf-8", "replace")
        elif key == "missing":
            missing.append(value)
        elif key == "unreadable":
            path, _, reason = value.rpartition(": ")
            unreadable[path] = reason
    return Files(texts, tuple(missing), unreadable, answers)


def recorded(output: str) -> str:
    """Return what may be recorded of the output of `command`: each file with only its harmless settings."""
    try:
        files = parse(output)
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
