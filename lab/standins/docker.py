#!/usr/bin/python3
"""A fake of docker 1.13, covering what OpenShift's scripts, an etcd container unit and an operator need.

It supports ps, run, create, cp (out of an image), rm, stop, kill, wait, logs, exec and inspect, and rejects the rest.
Like the real program, `--env-file` keeps quotes, errors have Docker's wording and exit codes, `exec` passes standard
input only with `-i`, and nothing works unless docker.service is active.
"""

from __future__ import annotations

import os
import re
import shutil
import signal
import subprocess
import sys
import threading
from pathlib import Path
from typing import Any, NoReturn

sys.path.insert(0, str(Path(__file__).resolve().parent))
import containers  # type: ignore[import-not-found]
from containers import Container, ContainerError, Volume
from docker_show import RefusedError, inspect, logs, options_of, ps  # type: ignore[import-not-found]


def read_env_file(path: str) -> dict[str, str]:
    """Parse an env file as Docker does: line by line, keeping quotes. Raises RefusedError."""
    found: dict[str, str] = {}
    try:
        text = Path(path).read_text(encoding="utf-8")
    except OSError as error:
        raise RefusedError(f"docker: open {path}: {(error.strerror or '').lower()}.", 125) from None
    for raw in text.splitlines():
        line = raw.lstrip(" \t")
        if not line or line.startswith("#"):
            continue
        name, equals, value = line.partition("=")
        if not name or re.search(r"[ \t]", name):
            raise RefusedError(
                f"docker: poorly formatted environment: variable '{name}' has white spaces.\nSee 'docker run --help'.",
                125,
            )
        if equals:
            found[name] = value
        elif name in os.environ:
            found[name] = os.environ[name]
    return found


def _volume(text: str) -> Volume:
    parts = text.split(":")
    if len(parts) not in (2, 3) or not all(part.startswith("/") for part in parts[:2]):
        raise RefusedError(f"docker: Error response from daemon: invalid volume specification: '{text}'.", 125)
    modes = parts[2].split(",") if len(parts) == 3 else []
    if unknown := [mode for mode in modes if mode not in ("ro", "rw", "z", "Z", "rslave", "rshared")]:
        raise RefusedError(f"docker: Error response from daemon: invalid mode: {','.join(unknown)}.", 125)
    return Volume(parts[0], parts[1], "ro" in modes)


def _create_container(words: list[str], *, start: bool) -> tuple[dict[str, list[str]], Container]:
    """Create a container for docker run or docker create. Return the parsed options and the container."""
    flags = "rm d,detach i,interactive t,tty privileged"
    values = "name v,volume env-file e,env net,network entrypoint l,label w,workdir u,user"
    given, rest = options_of(words, flags, values, first_only=True)
    if not rest:
        raise RefusedError("\"docker run\" requires at least 1 argument(s).\nSee 'docker run --help'.", 125)
    if start and given.get("net", ["bridge"])[-1] != "host":
        raise RefusedError("docker: Error response from daemon: this fake supports only --net=host.", 125)
    environment: dict[str, str] = {}
    for path in given.get("env-file", []):
        environment |= read_env_file(path)
    for text in given.get("e", []):
        name, equals, value = text.partition("=")
        environment |= {name: value} if equals else {name: os.environ[name]} if name in os.environ else {}
    labels = dict(text.partition("=")[::2] for text in given.get("l", []))
    command = [*given.get("entrypoint", [])[-1:], *rest[1:]]
    if not command:
        raise RefusedError("docker: Error response from daemon: No command specified.", 125)
    try:
        container = containers.create(
            given.get("name", [f"standin_{os.getpid()}"])[-1],
            rest[0],
            command,
            environment,
            [_volume(text) for text in given.get("v", [])],
            labels,
            given.get("w", ["/"])[-1],
            start=start,
        )
    except ContainerError as error:
        if "manifest" in str(error):
            print(f"Unable to find image '{rest[0]}' locally", file=sys.stderr)
        raise RefusedError(f"docker: Error response from daemon: {error}.\nSee 'docker run --help'.", 125) from None
    return given, container


def create(words: list[str]) -> int:
    """docker create."""
    print(_create_container(words, start=False)[1].id)
    return 0


def copy(words: list[str]) -> int:
    """docker cp out of a container. It sees only the image's files, not what the container wrote."""
    given, rest = options_of(words, "L,follow-link", "")
    name, _, path = rest[0].partition(":") if len(rest) == 2 else ("", "", "")
    try:
        at = containers.image_root(containers.find(name).image) / path.lstrip("/")
        shutil.copy(at, rest[1], follow_symlinks="L" in given)
    except (ContainerError, OSError):
        raise RefusedError(f"Error: No such container:path: {name}:{path}") from None
    return 0


def run(words: list[str]) -> int:
    """docker run. In the foreground it forwards SIGTERM and SIGINT, and returns the container's exit code."""
    given, container = _create_container(words, start=True)
    if "d" in given:
        print(container.id)
        return 0
    for number, name in ((signal.SIGTERM, "TERM"), (signal.SIGINT, "INT")):
        signal.signal(number, lambda *_, name=name: containers.send(container, name))
    follower = threading.Thread(target=logs, args=(["-f", container.id],), daemon=True)
    follower.start()
    code = containers.wait(container)
    follower.join(2)
    if "rm" in given:
        containers.remove(container)
    return code or 0


def stop(words: list[str]) -> int:
    """docker stop."""
    given, rest = options_of(words, "", "t,time")
    return _each("stop", rest, lambda one: containers.stop(one, float(given.get("t", ["10"])[-1])))


def kill(words: list[str]) -> int:
    """docker kill."""
    given, rest = options_of(words, "", "s,signal")
    name = given.get("s", ["KILL"])[-1].removeprefix("SIG")

    def one(container: Container) -> None:
        if not container.running:
            raise ContainerError(f"Cannot kill container {container.name}: Container {container.id} is not running")
        containers.send(container, name)

    return _each("kill", rest, one)


def rm(words: list[str]) -> int:
    """docker rm."""
    given, rest = options_of(words, "f,force v,volumes", "")

    def one(container: Container) -> None:
        if container.running and "f" not in given:
            raise ContainerError(
                f"You cannot remove a running container {container.id}. "
                "Stop the container before attempting removal or use -f"
            )
        containers.send(container, "KILL")
        containers.wait(container)
        containers.remove(container)

    return _each("rm", rest, one)


def wait(words: list[str]) -> int:
    """docker wait: prints exit codes."""
    _, rest = options_of(words, "", "")
    return _each("wait", rest, lambda one: containers.wait(one), echo=False)


def execute(words: list[str]) -> int:
    """docker exec."""
    given, rest = options_of(words, "i,interactive t,tty d,detach privileged", "e,env u,user", first_only=True)
    if len(rest) < 2:
        raise RefusedError("\"docker exec\" requires at least 2 argument(s).\nSee 'docker exec --help'.")
    if "t" in given and not sys.stdin.isatty():
        raise RefusedError("the input device is not a TTY")
    try:
        container = containers.find(rest[0])
    except ContainerError as error:
        raise RefusedError(f"Error: {error}") from None
    environment = dict(text.partition("=")[::2] for text in given.get("e", []))
    try:
        process = containers.execute(
            container, rest[1:], environment, stdin=None if "i" in given else subprocess.DEVNULL
        )
    except ContainerError as error:
        raise RefusedError(f"Error response from daemon: {error}") from None
    code = int(process.wait())
    if code in (126, 127):
        print(f'rpc error: code = 2 desc = oci runtime error: exec failed: "{rest[1]}"', file=sys.stderr)
    return code if code >= 0 else 128 - code


def _each(command: str, rest: list[str], do: Any, *, echo: bool = True) -> int:
    if not rest:
        raise RefusedError(f"\"docker {command}\" requires at least 1 argument(s).\nSee 'docker {command} --help'.")
    code = 0
    for word in rest:
        try:
            result = do(containers.find(word))
            print(word if echo else result, flush=True)
        except ContainerError as error:
            print(f"Error response from daemon: {error}", file=sys.stderr)
            code = 1
    return code


def daemon(words: list[str]) -> int:
    """Start or stop for docker.service. A marker file replaces the daemon. Stopping also stops every container."""
    if words == ["start"]:
        containers.SOCKET.touch()
        return 0
    containers.SOCKET.unlink(missing_ok=True)
    threads = [threading.Thread(target=containers.stop, args=(one,)) for one in containers.all_containers()]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join()
    return 0


COMMANDS = {
    "ps": ps,
    "inspect": inspect,
    "logs": logs,
    "run": run,
    "create": create,
    "cp": copy,
    "stop": stop,
    "kill": kill,
    "rm": rm,
    "wait": wait,
    "exec": execute,
}


def main(words: list[str]) -> int:
    """Run one command and return its exit code."""
    if words[:1] == ["standin-daemon"]:
        return daemon(words[1:])
    try:
        if not words or words[0] not in COMMANDS:
            raise RefusedError(f"docker: '{' '.join(words[:1])}' is not a docker command.\nSee 'docker --help'.")
        if not containers.SOCKET.exists():
            raise RefusedError(
                "Cannot connect to the Docker daemon at unix:///var/run/docker.sock. Is the docker daemon running?",
                125 if words[0] == "run" else 1,
            )
        return int(COMMANDS[words[0]](words[1:]))
    except RefusedError as refused:
        print(refused, file=sys.stderr)
        return int(refused.code)


def _exit() -> NoReturn:
    code = main(sys.argv[1:])
    sys.stdout.flush()
    os._exit(code)  # a thread may still be following the logs


if __name__ == "__main__":
    _exit()
