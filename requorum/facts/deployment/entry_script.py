"""Recognize a container whose entry script adds or removes members. It would do so in the middle of a recovery."""

from __future__ import annotations

import posixpath
import re
import shlex
from collections.abc import Sequence

from requorum.etcd.config.shell import SHELLS
from requorum.facts.containers.docker import ENGINE, Container
from requorum.facts.deployment.foreign import BY_HAND
from requorum.facts.deployment.offline import advise_salvage
from requorum.problems import Problem

_CHANGE = "member +(add|remove) "
_BITNAMI_IMAGE = re.compile(r"(^|/)bitnami[a-z]*[/-]etcd([:@]|$)|:[\d.]+-debian-\d+-r\d+")
"""Matches the image's name, or its kind of tag, which a mirror keeps."""
_BITNAMI_SCRIPT = "/opt/bitnami/scripts/etcd/run.sh"
"""The image's default command. Its entry point changes the membership only before this command."""
_DIRECTLY = (
    "Requorum can recover it once the container's entrypoint is etcd, with the same data directory and settings."
)


def words_of(container: Container) -> tuple[str, ...]:
    """Return the whole command that a container starts."""
    return (*container.created.entrypoint, *container.created.command)


def check_command(
    host: str, image: str, words: Sequence[str], mounts: Sequence[str] = (), data_dir: str = ""
) -> Problem | None:
    """Return the refusal if the image, the command or the mount points show the fault.

    Without `words`, the image's own command runs. `data_dir` is the data's path on the host, if it is known.
    """
    is_bitnami = _BITNAMI_IMAGE.search(image) or any(f"{path}/".startswith("/bitnami/") for path in mounts)
    is_direct = "etcd" in map(posixpath.basename, words[:2])
    if _BITNAMI_SCRIPT in words or (is_bitnami and not is_direct):
        tool = "Restore a snapshot with the image's own `ETCD_START_FROM_SNAPSHOT` setting, as Bitnami documents."
        return _refusal(host, image, "Bitnami's entry script", data_dir, tool)
    return _refusal(host, image, "a command", data_dir) if re.search(_CHANGE, " ".join(words)) else None


def command(container: Container) -> str:
    """Return the command that prints a container's scripts that change the membership; empty if it starts none."""
    lines = []
    for word in " ".join(words_of(container)).split()[:6]:
        if posixpath.basename(word) == "etcd":
            break
        if posixpath.basename(word) in SHELLS or not re.fullmatch(r"\.?/[\w./-]+|\w[\w./-]*\.sh", word):
            continue
        folders = (container.created.directory or "/", *(() if "/" in word else ("/usr/local/bin", "/usr/bin")))
        for path in (posixpath.normpath(posixpath.join(folder, word)) for folder in folders):
            read = f"ask_docker cp -L {shlex.quote(f'{container.id}:{path}')} - 2>/dev/null | head -c 262144"
            lines.append(f"! grep -aqE '^[^#]*{_CHANGE}' < <({read}) || echo {shlex.quote(path)}")
    return "\n".join(("#: read the entry script", ENGINE, "docker_is_up || exit 0", *lines)) if lines else ""


def check_scripts(host: str, image: str, output: str, data_dir: str = "") -> Problem | None:
    """Return the refusal if the output of `command` names a script."""
    return _refusal(host, image, f"the script {output.splitlines()[0]}", data_dir) if output.strip() else None


def _refusal(
    host: str, image: str, what: str, data_dir: str, tool: str = f"Follow the image's documentation, or {BY_HAND}."
) -> Problem:
    summary = f"The container of {image} starts etcd through {what}, which adds or removes members by itself."
    return Problem("entry-script-changes-members", host, summary, f"{tool}\n{advise_salvage(data_dir)}\n{_DIRECTLY}")
