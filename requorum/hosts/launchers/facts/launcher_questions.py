"""Ask a host the questions of launchers.sh, and read the answers. They may contain secrets, and are never recorded."""

import posixpath
import re
from collections.abc import Iterable
from dataclasses import replace

from requorum.common.shell import sh, shell_script
from requorum.hosts.launchers.containers import docker
from requorum.hosts.launchers.containers.docker import Container
from requorum.hosts.launchers.facts.container_engine import FUNCTIONS
from requorum.hosts.launchers.facts.discovery import UNIT_DIRECTORIES
from requorum.hosts.launchers.facts.discovery_errors import UnreadFileError
from requorum.hosts.launchers.facts.known_programs import OTHER_PROGRAMS
from requorum.remote.probes.files import Files

_SCRIPT = "hosts/launchers/facts/launchers.sh"
_PROGRAM = re.compile(r"(?<![\w./=:-])(?:\.?/[\w./@+-]+|[\w./-]+\.sh\b)")


def first_questions(unit_pattern: str) -> str:
    """Return the questions that the launchers share: about containers, and about the units that match a pattern."""
    calls = sh(t"ask_docker_containers\nask_podman\nask_units {unit_pattern} {UNIT_DIRECTORIES:raw}\n")
    return FUNCTIONS + docker.LIST + shell_script(_SCRIPT) + calls


def ask(files: Files, function: str, topic: str, subjects: Iterable[str]) -> dict[str, str]:
    """Return the answer about each subject. Raises UnreadFileError if the host has yet to be asked.

    `function` is one of launchers.sh, and answers with `topic` followed by the subject.
    """
    answers = answers_about(files, topic)
    wanted = list(dict.fromkeys(subjects))
    calls = [sh(t"{function:raw} {subject}\n") for subject in wanted if subject not in answers]
    if calls:
        raise UnreadFileError(questions=shell_script(_SCRIPT) + "".join(calls))
    return {subject: answers[subject] for subject in wanted}


def answers_about(files: Files, topic: str) -> dict[str, str]:
    prefix = f"{topic} "
    return {key.removeprefix(prefix): text for key, text in files.answers.items() if key.startswith(prefix)}


def all_containers(files: Files) -> list[Container]:
    """Return the containers of both engines, except those of Kubernetes."""
    containers = {}
    for engine, topic in (("docker", "containers"), ("podman", "podman")):
        for line in files.answers.get(topic, "").splitlines():
            container = docker.parse(line.removeprefix("container="))
            if container and not container.name.startswith("k8s_"):
                containers[container.id] = replace(container, engine=engine)
    return list(containers.values())


def podman_containers(files: Files) -> tuple[Container, ...]:
    """Return Podman's containers that mention etcd. Discovery has already listed Docker's."""
    containers = []
    for container in all_containers(files):
        text = " ".join((container.name, container.created.image, *container.created.words))
        if container.engine == "podman" and "etcd" in text.lower():
            containers.append(container)
    return tuple(containers)


def unit_commands(files: Files) -> dict[str, str]:
    """Return the ExecStart of each unit that matches a launcher's `unit_pattern`."""
    commands: dict[str, str] = {}
    for line in files.answers.get("units", "").splitlines():
        path, _, command = line.partition(":ExecStart=")
        unit = posixpath.basename(path.rpartition(".service")[0]) + ".service"
        if ".service.d/" in path or unit not in commands:
            commands[unit] = command
    return commands


def script_paths(line: str, directory: str) -> list[str]:
    """Return the paths in a command that may be scripts."""
    if changed := re.search(r"\bcd +(/[\w./@+-]+)", line):
        directory = changed[1]
    words = [word for word in _PROGRAM.findall(line) if posixpath.basename(word) not in OTHER_PROGRAMS]
    return [posixpath.normpath(posixpath.join(directory or "/", word)) for word in words]


def read_scripts(files: Files, paths: Iterable[str]) -> dict[str, str]:
    """Return the text, without comments, of those files that are scripts. Raises UnreadFileError."""
    texts = ask(files, "ask_script", "script", paths)
    return {path: re.sub(r"(?m)^\s*#.*", "", text) for path, text in texts.items() if text}
