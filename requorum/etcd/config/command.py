"""The command that starts etcd, as it passes from systemd through shells and Docker, and the files read on the way."""

import posixpath
import re
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from typing import NamedTuple

from requorum.common.parsing.env_file import Dialect, EnvFileError, variables
from requorum.etcd.config.model import ConfigError, MissingFileError, Port, Volume
from requorum.etcd.config.traced import UNKNOWN, Span, Splice, Traced, given, line_of, of_word, origin, plain

ETCD_PROGRAM = re.compile(r"etcd([-_]?v?[0-9][\w.-]*)?")


class UnfollowedError(ConfigError):
    """The definition may be valid, but Requorum cannot work out or edit the settings that it gives etcd."""


class Slot(NamedTuple):
    """A place where one more setting can be written."""

    span: Span
    template: str
    """The text to insert, with the fields `variable`, `setting` and `value`."""

    def fill(self, variable: str, setting: str, value: str) -> Splice:
        return Splice(self.span, self.template.format(variable=variable, setting=setting, value=value))


class Value(NamedTuple):
    """The value of a variable, a flag or a YAML key."""

    text: Traced
    slot: Slot | None = None
    """Where to write another one of its kind next to it."""
    spelling: str = ""
    """Its name as it is written."""
    word: Traced = ()
    """The word that contains the name of a flag."""


@dataclass(frozen=True, slots=True)
class Container:
    """The container of a `docker run` command."""

    image: str
    name: str
    volumes: tuple[tuple[str, str], ...]
    """Pairs of host path and container path."""
    env_files: tuple[str, ...]
    restarts: bool
    """Docker restarts it by itself, even after a reboot."""
    end_of_options: Span | None
    engine: str = "docker"
    """The program that runs it: `docker` or `podman`."""
    ports: tuple[Port, ...] = ()
    hosts: tuple[tuple[str, str], ...] = ()
    """The pairs of name and address in `--add-host`."""
    sources: Mapping[str, Traced] = field(default_factory=dict)
    """The source of each mount as it is written, by container path."""
    hidden: Mapping[str, str] = field(default_factory=dict)
    """A description of each mount that has no path on the host, by container path."""

    def require_on_host(self, path: str) -> None:
        """Raise ConfigError if a path that Requorum needs is in a mount that only the running container has."""
        covering = (to for to in (*self.hidden, *self.sources) if f"{path}/".startswith(f"{to}/"))
        if what := self.hidden.get(max(covering, key=len, default="")):
            raise ConfigError(
                f"{path} comes from {what}, which is mounted only while the container runs. Requorum needs it while "
                "etcd is stopped. Put it on the host, and give the container a bind mount instead."
            )


@dataclass(frozen=True, slots=True)
class Command:
    words: tuple[Traced, ...]
    environment: Mapping[str, Value]
    directory: str
    """The working directory; it contains `UNKNOWN` if it is computed."""
    container: Container | None = None

    @property
    def program(self) -> str:
        return posixpath.basename(plain(self.words[0])) if self.words else ""

    @property
    def is_etcd(self) -> bool:
        return bool(ETCD_PROGRAM.fullmatch(self.program))

    def resolve(self, path: str) -> str:
        return posixpath.normpath(posixpath.join(self.directory, path))


def build_command(words: Sequence[str], environment: Mapping[str, str], directory: str) -> Command:
    variables = {name: Value(given(value)) for name, value in environment.items()}
    return Command(tuple(map(given, words)), variables, directory or UNKNOWN)


@dataclass(slots=True)
class Files:
    """The contents of a host's files, and a record of which were asked for."""

    texts: Mapping[str, str]
    hostname: str = ""
    volumes: Mapping[str, Volume] = field(default_factory=dict)
    """What the container engine has reported about named volumes."""
    named_volumes: dict[str, str] = field(default_factory=dict)
    """The named volumes that were looked up, each with its engine."""
    used: dict[str, Traced] = field(default_factory=dict)
    """The files that were read, each with the text that refers to it."""
    absent: list[str] = field(default_factory=list)
    interpreters: dict[str, str] = field(default_factory=dict)
    """The `#!` line of each script that is run as a program."""
    slots: list[Slot] = field(default_factory=list)
    """Places for a new setting that may have no other setting next to them."""

    def load(self, path: str, reference: Traced, *, optional: bool = False) -> str | None:
        """Return a file's content, or None for an optional file that is absent. Raises ConfigError."""
        if UNKNOWN in path:
            raise self.computed(reference, "the name of a file")
        if path in self.texts:
            self.used.setdefault(path, reference)
            return self.texts[path]
        if not optional:
            raise MissingFileError(path, self.where(reference))
        self.absent.append(path)
        return None

    def load_environment(self, path: str, reference: Traced, dialect: Dialect, *, optional: bool) -> dict[str, Value]:
        """Return the variables of an environment file. Those that Docker takes from its caller are left out."""
        text = self.load(path, reference, optional=optional)
        if text is None:
            return {}
        try:
            assignments = variables(
                text, path, dialect, is_needed=lambda key: dialect is Dialect.SYSTEMD and "ETCD" in key
            )
        except EnvFileError as error:
            raise ConfigError(str(error)) from None
        newline = "\r\n" if text.endswith("\r\n") else "\n"
        gap = "" if not text or text.endswith("\n") else newline
        gap += newline if text.rstrip("\r\n").endswith("\\") else ""  # a blank line ends a continued one
        is_quoted = dialect is Dialect.SYSTEMD and any(
            text.startswith('"', word.start) for word in assignments.values()
        )
        line = '{variable}="{value}"' if is_quoted else "{variable}={value}"
        slot = Slot(Span(path, len(text), len(text)), gap + line + newline)
        self.slots.append(slot)
        return {key: Value(of_word(path, word), slot) for key, word in assignments.items() if word.is_known}

    def where(self, text: Traced) -> str:
        span = origin(text)
        return f"{span.path}, line {line_of(span, self.texts)}" if span else "The unit"

    def computed(self, text: Traced, what: str) -> ConfigError:
        return UnfollowedError(
            f"{self.where(text)}: {what} is computed when etcd starts, by systemd, by a command or under a condition. "
            "Requorum does not run scripts, so it cannot determine the value."
        )
