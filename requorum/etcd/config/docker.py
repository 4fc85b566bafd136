"""Work out the command that `docker run` or `podman run` starts in its container."""

import json
import posixpath
import re
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from itertools import groupby

from requorum.common.parsing.env_file import Dialect
from requorum.etcd.config import traced
from requorum.etcd.config.command import Command, Container, Files, Slot, Value
from requorum.etcd.config.env_file import unquoted
from requorum.etcd.config.model import Port, Volume, parse_hosts
from requorum.etcd.config.shell import CALLERS_ENVIRONMENT
from requorum.etcd.config.traced import UNKNOWN, Traced, given, plain

STORAGE_CONF = "/etc/containers/storage.conf"
"""May move Podman's named volumes."""

_SHORT_SWITCHES = "ditqP"
_SWITCHES = (
    "--detach", "--disable-content-trust", "--env-host", "--http-proxy", "--init", "--interactive", "--no-healthcheck",
    "--no-hostname", "--no-hosts", "--oom-kill-disable", "--passwd", "--privileged", "--publish-all", "--quiet", "--read-only",
    "--read-only-tmpfs", "--replace", "--rm", "--rmi", "--rootfs", "--sig-proxy", "--tls-verify", "--tty", "--unsetenv-all",
    "--use-api-socket", "--syslog", "--transient-store",
)  # fmt: skip
"""The options of Docker and Podman that take a value only after an equals sign."""
_VOLUME_ROOTS = {"docker": "/var/lib/docker/volumes", "podman": "/var/lib/containers/storage/volumes"}
"""Where each container engine stores named volumes by default. That is assumed only until it has been asked."""
_LONG_FORMS = {
    "-e": "--env",
    "-u": "--user",
    "-v": "--volume",
    "-w": "--workdir",
    "-p": "--publish",
    "--net": "--network",
}
_PUBLISHED = re.compile(r"(?:\[?(.*?)\]?:)?(\d{1,5})(?:-\d+)?:(\d{1,5})(?:-(\d{1,5}))?(?:/tcp)?")
_JSON_ESCAPE = r'\\(["\\/bfnrt]|u[0-9a-fA-F]{4})'
_GRAPH_ROOT = re.compile(r"""^[ \t]*graphroot[ \t]*=[ \t]*["'](/[^"'\n]*)""", re.MULTILINE)
_HARMLESS_GLOBALS = frozenset({"--log-level", "--syslog", "--cgroup-manager", "--events-backend", "--runtime"})
"""The options before `run` that select no other daemon, storage or configuration."""


@dataclass(frozen=True, slots=True)
class RunLine:
    """The parts of a `run` command whose variables are not expanded."""

    options: Mapping[str, list[str]]
    image: str
    arguments: str
    volumes: tuple[tuple[str, str], ...]
    engine: str = "docker"

    def last(self, option: str) -> str:
        """Return the value that counts for an option, given in its long form; empty if it is not set."""
        return self.options.get(option, [""])[-1]


def command_in_container(command: Command, files: Files) -> Command | None:
    """Return what a `run` command starts, or None for any other command. Raises ConfigError.

    If the command leaves the program to the image, its first word is empty.
    """
    options, rest = _split_options(_after_run(command.words))
    if not rest:
        return None
    computed_files = [word for word in options.get("--env-file", ()) if UNKNOWN in plain(word)]
    env_files = {
        command.resolve(plain(word)): word for word in options.get("--env-file", ()) if word not in computed_files
    }
    inherits = "--env-host" in options and plain(options["--env-host"][-1]) != "false"
    inherits |= CALLERS_ENVIRONMENT in map(plain, computed_files)
    environment = dict(command.environment) if inherits else {}
    for path, word in env_files.items():
        variables = files.load_environment(path, word, Dialect.DOCKER, optional=False)
        environment |= {key: _intended(value) for key, value in variables.items()}
    place = traced.before(rest[0])
    slot = Slot(place, "-e {variable}={value} ") if place else None
    for word in options.get("--env", ()):
        key, equals, _ = plain(word).partition("=")
        if equals:
            environment[key] = Value(traced.after(word, len(key) + 1), slot)
        elif key in command.environment:
            environment[key] = Value(command.environment[key].text, slot)
        elif key.endswith("*") and command.program == "podman":
            environment |= {
                name: variable for name, variable in command.environment.items() if name.startswith(key[:-1])
            }
    sources = _sources(options)
    mounts = _locate(sources, command.program, files)
    hidden = {target: f"the volume {plain(sources[target])}" for path, target in mounts if not path}
    for word in options.get("--secret", ()):
        fields = {key: plain(value) for key, value in _fields(word).items()}
        secret = fields.get("source") or plain(word).partition(",")[0]
        target = fields.get("target") or secret
        if fields.get("type") == "env":
            environment[target] = Value(traced.substitute(word, given(UNKNOWN)))
        else:
            hidden[posixpath.join("/run/secrets", target)] = f"the Podman secret {secret}"
    last = {name: plain(values[-1]) for name, values in options.items()}
    restarts = last.get("--restart", "no") != "no"
    volumes = tuple(pair for pair in mounts if pair[0])
    ports = () if last.get("--network") == "host" else tuple(_ports(options.get("--publish", ())))
    container = Container(
        plain(rest[0]),
        last.get("--name", ""),
        volumes,
        tuple(env_files),
        restarts,
        place,
        command.program,
        ports,
        hosts=parse_hosts(map(plain, options.get("--add-host", ()))),
        sources=sources,
        hidden=hidden,
    )
    inner = (*_entrypoint(options.get("--entrypoint", [()])[-1]), *rest[1:])
    if not inner or plain(inner[0]).startswith("-"):
        inner = (given(""), *inner)
    # A computed file may have any setting, as a computed argument may. The image and the mounts are still known.
    inner = (*inner[:1], *computed_files, *inner[1:])
    return Command(inner, environment, last.get("--workdir", UNKNOWN), container)


def parse_run(exec_start: str) -> RunLine:
    """Return the `run` command in an ExecStart as `systemctl show` prints it. Every part is empty if there is none."""
    words = [given(word) for word in exec_start.split()]
    start = next((at for at in range(len(words)) if _after_run(words[at:])), len(words))
    options, rest = _split_options(_after_run(words[start:]))
    engine = posixpath.basename(plain(words[start])) if rest else "docker"
    return RunLine(
        options={name: [plain(value) for value in values] for name, values in options.items()},
        image="".join(map(plain, rest[:1])),
        arguments=" ".join(map(plain, rest[1:])),
        volumes=_locate(_sources(options), engine, Files({})),
        engine=engine,
    )


def _after_run(words: Sequence[Traced]) -> list[Traced]:
    """Return the arguments of a container engine's `run` command; empty for any other command."""
    if not words or posixpath.basename(plain(words[0])) not in _VOLUME_ROOTS:
        return []
    options, rest = _split_options(list(words[1:]))
    rest = rest[1:] if list(map(plain, rest[:2])) == ["container", "run"] else rest
    return rest[1:] if rest and plain(rest[0]) == "run" and options.keys() <= _HARMLESS_GLOBALS else []


def _volume_root(engine: str, files: Files) -> str:
    moved = _GRAPH_ROOT.search(files.texts.get(STORAGE_CONF, "")) if engine == "podman" else None
    root = posixpath.normpath(f"{moved[1]}/volumes") if moved else _VOLUME_ROOTS[engine]
    if root != _VOLUME_ROOTS[engine]:
        files.load(STORAGE_CONF, ())  # From now on it is read along with the settings.
    return root


def _ports(words: Sequence[Traced]) -> Iterator[Port]:
    """Yield the TCP ports that are published on a fixed port of the host."""
    for match in filter(None, (_PUBLISHED.fullmatch(plain(word)) for word in words)):
        address, published, first, last = match.groups("")
        for offset, target in enumerate(range(int(first), int(last or first) + 1)):
            yield Port("" if UNKNOWN in address else address, int(published) + offset, target)


def _entrypoint(word: Traced) -> list[Traced]:
    """Return the words of `--entrypoint`. Podman also accepts a list in JSON."""
    text, chars = plain(word), tuple(char for char in word if char.char)
    if not text.lstrip().startswith("["):
        return [word] if text else []
    items = (chars[slice(*match.span(1))] for match in re.finditer(r'"((?:[^"\\]|\\.)*)"', text))
    return [traced.expand(item, _JSON_ESCAPE, lambda escape: given(json.loads(f'"{escape[0]}"'))) for item in items]


def _split(word: Traced, separator: str) -> list[Traced]:
    return [tuple(part) for is_gap, part in groupby(word, lambda char: char.char == separator) if not is_gap]


def _fields(word: Traced) -> dict[str, Traced]:
    items = {plain(item).partition("=")[0]: item for item in _split(word, ",")}
    return {key: traced.after(item, len(key) + 1) for key, item in items.items()}


def _intended(value: Value) -> Value:
    """Return a value without the quotes that Docker would wrongly keep. The runtime reports them."""
    written = plain(value.text)
    start = written.find(unquoted(written))
    inner = value.text[start : start + len(unquoted(written))]
    return value._replace(text=inner or traced.after(value.text, len(written)))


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


def _sources(options: dict[str, list[Traced]]) -> dict[str, Traced]:
    """Return the host path or the volume's name of each mount, by container path."""
    pairs = [_split(word, ":")[:2] for word in options.get("--volume", ())]
    for word in options.get("--mount", ()):
        fields = _fields(word)
        target = fields.get("target") or fields.get("destination") or fields.get("dst", ())
        pairs.append([fields.get("source") or fields.get("src", ()), target])
    return {posixpath.normpath(plain(pair[1])): pair[0] for pair in pairs if len(pair) == 2 and all(map(plain, pair))}


def _locate(sources: Mapping[str, Traced], engine: str, files: Files) -> tuple[tuple[str, str], ...]:
    """Return the pairs of host path and container path. The former is empty for a volume that is not on the host."""
    mounts, root = [], _volume_root(engine, files)
    for target, word in sources.items():
        source = plain(word)
        if source.startswith(("/", "$")) or UNKNOWN in source:
            mounts.append((posixpath.normpath(source), target))
        else:
            files.named_volumes[source] = engine
            mounts.append((files.volumes.get(source, Volume(f"{root}/{source}/_data")).path, target))
    return tuple(mounts)
