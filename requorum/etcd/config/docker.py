"""Work out the command that `docker run` or `podman run` starts in its container."""

from __future__ import annotations

import posixpath
from collections.abc import Mapping
from dataclasses import dataclass

from requorum.etcd.config import traced
from requorum.etcd.config.command import Command, Container, Files, Slot, Value
from requorum.etcd.config.env_file import unquoted
from requorum.etcd.config.traced import UNKNOWN, Traced, given, plain
from requorum.parsing.env_file import Dialect

_SHORT_SWITCHES = "ditqP"
_SWITCHES = (
    "--detach", "--disable-content-trust", "--env-host", "--http-proxy", "--init", "--interactive", "--no-healthcheck",
    "--no-hostname", "--no-hosts", "--oom-kill-disable", "--passwd", "--privileged", "--publish-all", "--quiet", "--read-only",
    "--read-only-tmpfs", "--replace", "--rm", "--rmi", "--rootfs", "--sig-proxy", "--tls-verify", "--tty", "--unsetenv-all",
    "--use-api-socket",
)  # fmt: skip
"""The options of Docker and Podman that take a value only after an equals sign."""
_VOLUME_ROOTS = {"docker": "/var/lib/docker/volumes", "podman": "/var/lib/containers/storage/volumes"}
"""Where each container engine stores named volumes by default."""
_LONG_FORMS = {"-e": "--env", "-u": "--user", "-v": "--volume", "-w": "--workdir"}


@dataclass(frozen=True, slots=True)
class RunLine:
    """The parts of a `run` command whose variables are not expanded."""

    options: Mapping[str, list[str]]
    image: str
    arguments: str
    volumes: tuple[tuple[str, str], ...]

    def last(self, option: str) -> str:
        """Return the value that counts for an option, given in its long form; empty if it is not set."""
        return self.options.get(option, [""])[-1]


def command_in_container(command: Command, files: Files) -> Command | None:
    """Return what a `run` command starts, or None for any other command. Raises ConfigError.

    If the command leaves the program to the image, its first word is empty.
    """
    words = list(command.words[1:])
    words = words[1:] if [plain(word) for word in words[:1]] == ["container"] else words
    if command.program not in ("docker", "podman") or [plain(word) for word in words[:1]] != ["run"]:
        return None
    options, rest = _split_options(words[1:])
    if not rest:
        return None
    env_files = {command.resolve(plain(word)): word for word in options.get("--env-file", ())}
    environment: dict[str, Value] = {}
    for path, word in env_files.items():
        found = files.load_environment(path, word, Dialect.DOCKER, optional=False)
        environment |= {key: _intended(value) for key, value in found.items()}
    place = traced.before(rest[0])
    slot = Slot(place, "-e {variable}={value} ") if place else None
    for word in options.get("--env", ()):
        key, equals, _ = plain(word).partition("=")
        if equals:
            environment[key] = Value(traced.after(word, len(key) + 1), slot)
        elif key in command.environment:
            environment[key] = Value(command.environment[key].text, slot)
    last = {name: plain(values[-1]) for name, values in options.items()}
    restarts = last.get("--restart", "no") != "no"
    volumes = _volumes(options, _VOLUME_ROOTS[command.program])
    container = Container(plain(rest[0]), last.get("--name", ""), volumes, tuple(env_files), restarts, place)
    inner = (*options.get("--entrypoint", [])[-1:], *rest[1:])
    if not inner or plain(inner[0]).startswith("-"):
        inner = (given(""), *inner)
    return Command(inner, environment, last.get("--workdir", UNKNOWN), container)


def parse_run(exec_start: str) -> RunLine:
    """Return the `run` command in an ExecStart as `systemctl show` prints it. Every part is empty if there is none."""
    words = exec_start.split()
    engines = (at for at, word in enumerate(words) if posixpath.basename(word) in _VOLUME_ROOTS)
    start = next((at + 2 for at in engines if words[at + 1 : at + 2] == ["run"]), len(words))
    options, rest = _split_options([given(word) for word in words[start:]])
    return RunLine(
        options={name: [plain(value) for value in values] for name, values in options.items()},
        image="".join(map(plain, rest[:1])),
        arguments=" ".join(map(plain, rest[1:])),
        volumes=_volumes(options, _VOLUME_ROOTS["podman" if "podman" in exec_start else "docker"]),
    )


def _intended(value: Value) -> Value:
    """Return a value without the quotes that Docker would wrongly keep. The runtime reports them."""
    written = plain(value.text)
    start = written.find(unquoted(written))
    return value._replace(text=value.text[start : start + len(unquoted(written))] or _place(value))


def _place(value: Value) -> Traced:
    return traced.after(value.text, len(plain(value.text)))


def _split_options(words: list[Traced]) -> tuple[dict[str, list[Traced]], list[Traced]]:
    """Return the values of each option, and the words from the image onwards."""
    options: dict[str, list[Traced]] = {}
    while words and (text := plain(words[0])).startswith("-"):
        word, words = words[0], words[1:]
        name, equals, _ = text.partition("=")
        takes_value, start = name not in _SWITCHES, len(name) + 1 if equals else 0
        if not text.startswith("--"):  # short options: the first that takes a value consumes the rest
            letters = text[1:].lstrip(_SHORT_SWITCHES)
            name, takes_value = f"-{letters[:1]}", bool(letters)
            start = len(text) - len(letters[1:].removeprefix("=")) if letters[1:] else 0
        value = traced.after(word, start) if start else ()
        if takes_value and not start and words:
            value, words = words[0], words[1:]
        options.setdefault(_LONG_FORMS.get(name, name), []).append(value)
    return options, words


def _volumes(options: dict[str, list[Traced]], root: str) -> tuple[tuple[str, str], ...]:
    pairs = [plain(word).split(":")[:2] for word in options.get("--volume", ())]
    for word in options.get("--mount", ()):
        fields = dict(item.partition("=")[::2] for item in plain(word).split(","))
        target = fields.get("target") or fields.get("destination") or fields.get("dst", "")
        pairs.append([fields.get("source") or fields.get("src", ""), target])
    return tuple(
        (
            posixpath.normpath(source) if source.startswith(("/", "$", UNKNOWN)) else f"{root}/{source}/_data",
            posixpath.normpath(target),
        )
        for source, target in (pair for pair in pairs if len(pair) == 2 and all(pair))
    )
