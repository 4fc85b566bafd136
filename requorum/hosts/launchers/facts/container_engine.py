"""Ask Docker or Podman where its named volumes are, and whether a container's image is still the one with that name.

A wrong guess at a volume's path would make a stopped member look empty. The configured data root is therefore used only
if the engine cannot be asked. The questions are for `config_files.command`.
"""

import json
from collections.abc import Iterable

from requorum.common.problems import Problem
from requorum.common.shell import assign, sh, shell_script
from requorum.etcd.config.docker import STORAGE_CONF
from requorum.etcd.config.model import Volume, directory_of
from requorum.hosts.launchers.containers.docker import ENGINE, START_ALONE
from requorum.hosts.launchers.facts.discovery_errors import DiscoveryError, UnreadFileError
from requorum.remote.probes.files import Files

FUNCTIONS = (
    ENGINE + shell_script("hosts/launchers/facts/container_engine.sh") + assign(containers_storage_conf=STORAGE_CONF)
)


def ask_volumes(engine: str, names: Iterable[str], files: Files) -> None:
    """Raise UnreadFileError unless the engine has been asked about these volumes."""
    if calls := "".join(sh(t"ask_volume {name}\n") for name in names if f"volume {name}" not in files.answers):
        raise UnreadFileError(questions=assign(engine=engine) + FUNCTIONS + calls)


def volumes_in(files: Files) -> dict[str, Volume]:
    answers = files.answers.items()
    return {topic.removeprefix("volume "): _volume(text) for topic, text in answers if topic.startswith("volume ")}


def _volume(answer: str) -> Volume:
    state, path, description = answer.split("\n", 2)
    try:
        inspected = json.loads(description or "{}")
        stored = {"device": inspected.get("MountDevice", ""), "o": inspected.get("MountOpts", "")}
    except ValueError, AttributeError:
        return Volume("")
    path = inspected.get("Mountpoint", "") if state == "reported" else path
    directory = directory_of(path, inspected.get("Driver") or "local", inspected.get("Options") or stored)
    return Volume(directory, exists=state in ("reported", "stored"))


def require_located(host: str, engine: str, names: Iterable[str], files: Files) -> None:
    """Raise DiscoveryError if the engine did not answer, and a volume is not under its configured data root either."""
    for name in names:
        state, path, _ = files.answers[f"volume {name}"].split("\n", 2)
        if state == "unknown":
            summary = (
                f"{engine.title()} does not respond, and the volume {name} was not found at {path}. "
                "Requorum cannot tell whether this member has data."
            )
            remedy = f"This must work for the user that Requorum runs commands as:\n  {engine} volume ls"
            if engine == "docker":
                remedy = f"If Docker is stopped, start it without the units that it wants:\n  {START_ALONE}\n{remedy}"
            raise DiscoveryError(Problem("volume-not-located", host, summary, remedy))


def check_tag(host: str, engine: str, container: str, image: str, files: Files) -> tuple[Problem, ...]:
    """Return a problem if a container was created from `image`, which now names another one. Raises UnreadFileError."""
    if "container image" not in files.answers:
        raise UnreadFileError(
            questions=sh(t"""{assign(engine=engine):raw}{FUNCTIONS:raw}
answer 'container image' "$(ask_engine container inspect -f '{{{{.Config.Image}}}} {{{{.Image}}}}' -- {container} &&
  ask_engine image inspect -f '{{{{.Id}}}}' -- {image})"
""")
        )
    match files.answers["container image"].split():
        case [name, now, later] if now != later and f"/{name}".endswith((f"/{image}", f"/{image}:latest")):
            return (moved_tag(host, engine, container, name, now),)
    return ()


def moved_tag(host: str, engine: str, container: str, image: str, image_id: str) -> Problem:
    """Return the problem that an image was pulled, and the next start would change etcd's version unnoticed."""
    summary = f"{image} now names another image than the one that the container {container} has."
    remedy = sh(
        t"A recovery re-creates the container. To keep etcd's version, first give the name back to that image:\n"
        t"  {engine:raw} tag {(image_id, image):words}"
    )
    return Problem("settings-not-applied", host, summary, remedy)
