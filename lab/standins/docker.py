#!/usr/bin/python3
"""A fake of docker 1.13, for the containers of OpenShift's static pods.

It supports ps, create, cp (out of an image), rm, stop, wait, logs, exec and inspect, and rejects the rest. Like the real
program, errors have Docker's wording and exit codes, `exec` passes standard input only with `-i`, and nothing works
unless docker.service is active.
"""

from __future__ import annotations

import shutil
import subprocess
import sys
import threading
from pathlib import Path
from typing import Any

sys.path.insert(0, str(Path(__file__).resolve().parent))
import containers  # type: ignore[import-not-found]
from containers import Container, ContainerError
from docker_show import RefusedError, inspect, logs, options_of, ps  # type: ignore[import-not-found]


def create(words: list[str]) -> int:
    """docker create. The container cannot be started."""
    given, rest = options_of(words, "", "name", first_only=True)
    if "name" not in given or len(rest) < 2:
        raise RefusedError("docker: this fake needs --name, an image and a command.", 125)
    try:
        print(containers.create(given["name"][-1], rest[0], rest[1:], {}, start=False).id)
    except ContainerError as error:
        if "manifest" in str(error):
            print(f"Unable to find image '{rest[0]}' locally", file=sys.stderr)
        raise RefusedError(f"Error response from daemon: {error}") from None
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


def stop(words: list[str]) -> int:
    """docker stop."""
    given, rest = options_of(words, "", "t,time")
    return _each("stop", rest, lambda container: containers.stop(container, float(given.get("t", ["10"])[-1])))


def rm(words: list[str]) -> int:
    """docker rm."""
    given, rest = options_of(words, "f,force v,volumes", "")

    def remove(container: Container) -> None:
        if container.running and "f" not in given:
            raise ContainerError(
                f"You cannot remove a running container {container.id}. "
                "Stop the container before attempting removal or use -f"
            )
        containers.send(container, "KILL")
        containers.wait(container)
        containers.remove(container)

    return _each("rm", rest, remove)


def wait(words: list[str]) -> int:
    """docker wait: prints exit codes."""
    _, rest = options_of(words, "", "")
    return _each("wait", rest, lambda container: containers.wait(container), echo=False)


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
    threads = [threading.Thread(target=containers.stop, args=(container,)) for container in containers.all_containers()]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join()
    return 0


COMMANDS = {
    "ps": ps,
    "inspect": inspect,
    "logs": logs,
    "create": create,
    "cp": copy,
    "stop": stop,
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
                "Cannot connect to the Docker daemon at unix:///var/run/docker.sock. Is the docker daemon running?"
            )
        return int(COMMANDS[words[0]](words[1:]))
    except RefusedError as refused:
        print(refused, file=sys.stderr)
        return int(refused.code)


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
