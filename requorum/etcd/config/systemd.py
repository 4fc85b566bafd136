"""Work out the commands that systemd runs for a unit, with their environment and working directory."""

import posixpath
import re
from collections.abc import Mapping, Sequence
from fnmatch import fnmatchcase
from typing import NamedTuple

from requorum.common.parsing import unit_file
from requorum.common.parsing.env_file import Dialect
from requorum.common.parsing.unit_file import Directive, UnitFileError
from requorum.common.parsing.words import Word, newline_of
from requorum.etcd.config import traced
from requorum.etcd.config.command import Command, Files, Slot, Value
from requorum.etcd.config.model import CREDENTIALS, ConfigError
from requorum.etcd.config.quadlet import Quadlet, is_container_file
from requorum.etcd.config.traced import UNKNOWN, Span, Traced, given, of_word, plain

_FIXED_SPECIFIERS = {
    "%": "%", "t": "/run", "S": "/var/lib", "C": "/var/cache", "L": "/var/log", "E": "/etc", "T": "/tmp", "V": "/var/tmp",
}  # fmt: skip
_DIRECTORIES = {"Runtime": "t", "State": "S", "Cache": "C", "Logs": "L", "Configuration": "E"}
"""The specifier of the directory below which StateDirectory= and its kin create theirs."""
_CREDENTIALS = (
    "LoadCredential", "LoadCredentialEncrypted", "SetCredential", "SetCredentialEncrypted", "ImportCredential",
)  # fmt: skip
_UNPREDICTABLE = (
    "PATH", "LANG", "USER", "INVOCATION_ID", "JOURNAL_STREAM", "NOTIFY_SOCKET", "SYSTEMD_EXEC_PID", "XDG_RUNTIME_DIR",
    "WATCHDOG_PID", "WATCHDOG_USEC", "LISTEN_FDS", "LISTEN_PID", "MEMORY_PRESSURE_WATCH",
)  # fmt: skip
"""Variables that systemd may set, to values that the unit's files do not determine; see systemd.exec(5)."""


class Account(NamedTuple):
    name: str
    uid: str
    home: str


def specifiers_of(unit: str, of_host: Mapping[str, str]) -> dict[str, str]:
    """Return the specifiers by letter, given those that depend on the host."""
    name = unit.rpartition(".")[0]
    prefix, _, instance = name.partition("@")
    named = {"n": unit, "N": name, "p": prefix, "i": instance, "j": prefix.rpartition("-")[2]}
    unescaped = {letter.upper(): _unescape(named[letter]) for letter in "pij"}
    short = {"l": of_host["H"].partition(".")[0]} if "H" in of_host else {}
    return {**_FIXED_SPECIFIERS, "d": f"{CREDENTIALS}/{unit}", **named, **unescaped, **short, **of_host}


def _unescape(name: str) -> str:
    return re.sub(r"\\x([0-9a-f]{2})", lambda match: chr(int(match[1], 16)), name.replace("-", "/"))


class Service:
    """The [Service] section of a unit file, or of a Quadlet file, and of its drop-ins."""

    def __init__(
        self, paths: Sequence[str], specifiers: Mapping[str, str], files: Files, accounts: Sequence[Account] = ()
    ) -> None:
        self._specifiers, self._files, self._accounts = specifiers, files, accounts
        self._directives: list[Directive] = []
        for index, path in enumerate(paths):
            text = files.load(path, (), optional=index > 0)
            try:
                self._directives += unit_file.directives(text or "", path)
            except UnitFileError as error:
                raise ConfigError(str(error)) from None
        self._quadlet = Quadlet(paths[0], self._directives, files, self._text) if is_container_file(paths[0]) else None

    def directives(self, name: str, section: str = "Service") -> tuple[Directive, ...]:
        """Return the directives of a name that are in effect."""
        return unit_file.effective(self._directives, name, section)

    def files_with(self, *names: str) -> set[str]:
        """Return the files that have a directive of one of these names, even if it is only a reset."""
        return {directive.path for directive in self._directives if directive.name in names}

    def value(self, name: str) -> str:
        """Return the value of a directive of which the last one counts; empty if there is none."""
        return "".join(plain(self._text(directive.path, directive)) for directive in self.directives(name)[-1:])

    def commands(self) -> list[Command]:
        """Return the commands of ExecStart=. Raises ConfigError."""
        environment, commands = self._environment(), []
        directory = self.value("WorkingDirectory").removeprefix("-") or "/"
        directory = self._account().home if directory == "~" else directory
        if self._quadlet and not self.directives("ExecStart"):  # a drop-in may replace the generated command
            return [self._generated_command(self._quadlet, environment, directory)]
        for directive in self.directives("ExecStart"):
            try:
                lines = unit_file.commands(directive)
            except UnitFileError as error:
                raise ConfigError(str(error)) from None
            for line in lines:
                words = [self._text(directive.path, word) for word in line.arguments]
                if ":" not in line.prefix:
                    words = [argument for word in words for argument in _expand_variables(word, environment)]
                commands.append(Command((self._text(directive.path, line.executable), *words), environment, directory))
        return commands

    def _generated_command(self, quadlet: Quadlet, environment: Mapping[str, Value], directory: str) -> Command:
        try:
            words = quadlet.command(f"systemd-{self._specifiers['N'].replace('@', '_')}")
        except UnitFileError as error:
            raise ConfigError(str(error)) from None
        self._files.slots.append(self._line_before(quadlet.anchor()))
        expanded = tuple(argument for word in words for argument in _expand_variables(word, environment))
        return Command(expanded, environment, directory)

    def credentials(self) -> dict[str, str]:
        """Return the file that systemd copies for each LoadCredential=, by the path at which the service sees it."""
        loaded = (
            plain(self._text(directive.path, directive)).partition(":")
            for directive in self.directives("LoadCredential")
        )
        return {f"{self._specifiers['d']}/{name}": path for name, _, path in loaded if path.startswith("/")}

    def _words(self, name: str) -> list[str]:
        texts = (plain(self._text(directive.path, directive)) for directive in self.directives(name))
        return [word.value for text in texts for word in unit_file.split_variable(text)]

    def _account(self) -> Account:
        user = self.value("User")
        unknown = Account(user if user and not user.isdigit() else UNKNOWN, UNKNOWN, UNKNOWN)
        return next((account for account in self._accounts if user in (account.name, account.uid)), unknown)

    def _set_by_systemd(self) -> dict[str, str]:
        """Return the variables that a service gets without Environment=. A value that cannot be known is `UNKNOWN`."""
        variables = dict.fromkeys(_UNPREDICTABLE, UNKNOWN)
        if any(map(self.value, ("User", "DynamicUser", "PAMName", "SetLoginEnvironment"))):
            name, _, home = self._account()
            # Whether systemd passes on a placeholder for a home directory depends on its version.
            is_certain = home not in ("", "/", "/nonexistent") and not self.value("SetLoginEnvironment")
            variables |= {
                "USER": name,
                "LOGNAME": name,
                "HOME": home.rstrip("/") if is_certain else UNKNOWN,
                "SHELL": UNKNOWN,
            }
        for kind, letter in _DIRECTORIES.items():
            names = (word.partition(":")[0] for word in self._words(f"{kind}Directory"))  # a link's name may follow
            if paths := dict.fromkeys(posixpath.normpath(f"{_FIXED_SPECIFIERS[letter]}/{name}") for name in names):
                variables[f"{kind.upper()}_DIRECTORY"] = ":".join(paths)
        if any(map(self.directives, _CREDENTIALS)):
            variables["CREDENTIALS_DIRECTORY"] = self._specifiers["d"]
        return variables | dict.fromkeys(self._words("PassEnvironment"), UNKNOWN)

    def _text(self, path: str, word: Word) -> Traced:
        return traced.expand(
            of_word(path, word), r"%([%A-Za-z0-9])", lambda match: given(self._specifiers.get(match[1], UNKNOWN))
        )

    def _environment(self) -> dict[str, Value]:
        """Return the variables. Every EnvironmentFile= overrides every Environment=, whatever their order."""
        variables = {key: Value(given(value)) for key, value in self._set_by_systemd().items()}
        for directive in self.directives("Environment"):
            slot = self._line_before(directive)
            for word in unit_file.environment(directive):
                key = word.value.partition("=")[0]
                variables[key] = Value(traced.after(self._text(directive.path, word), len(key) + 1), slot)
        for directive in self.directives("EnvironmentFile"):
            optional = directive.value.startswith("-")
            reference = traced.after(self._text(directive.path, directive), optional)
            for path in self._matches(plain(reference)):
                variables |= self._files.load_environment(path, reference, Dialect.SYSTEMD, optional=optional)
        unset = {
            word
            for directive in self.directives("UnsetEnvironment")
            for word in directive.value.replace('"', "").split()
        }
        return {
            key: variable
            for key, variable in variables.items()
            if unset.isdisjoint((key, f"{key}={plain(variable.text)}"))
        }

    def _matches(self, pattern: str) -> list[str]:
        pattern = posixpath.normpath(pattern)
        matches = (p for p in self._files.texts if p.count("/") == pattern.count("/") and fnmatchcase(p, pattern))
        return sorted(matches) or [pattern]

    def _line_before(self, directive: Directive) -> Slot:
        text = self._files.texts[directive.path]
        start = text.rfind("\n", 0, text.rfind(directive.name, 0, directive.start)) + 1
        quote, newline = '"' if directive.value.startswith('"') else "", newline_of(text)
        return Slot(Span(directive.path, start, start), f"Environment={quote}{{variable}}={{value}}{quote}{newline}")


def _expand_variables(word: Traced, environment: Mapping[str, Value]) -> list[Traced]:
    """Return the arguments that one word becomes. Only a word that is just `$NAME` is split."""

    def value_of(name: str | None) -> Traced:
        return given("$") if name is None else environment[name].text if name in environment else ()

    text = plain(word)
    if not text.startswith("$") or text[1:2] in ("{", "$"):
        return [traced.expand(word, r"\$\$|\$\{([^}:]*)\}", lambda match: value_of(match[1]))]
    value = tuple(char for char in traced.substitute(word, value_of(text[1:])) if char.char)
    return [tuple(value[end - 1] for _, end in argument.spans) for argument in unit_file.split_variable(plain(value))]
