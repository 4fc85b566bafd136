"""Follow a unit's command to etcd, and apply etcd's own precedence to its flags, variables and YAML file."""

import posixpath
import re
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace

from requorum.common.parsing.setting_names import is_setting
from requorum.etcd.config import bitnami, docker, shell, traced, yaml_file
from requorum.etcd.config.command import Command, Files, Slot, UnfollowedError, Value
from requorum.etcd.config.model import CREDENTIALS, URL_SETTINGS, NotEtcdError, host_path, setting_of
from requorum.etcd.config.systemd import Account, Service
from requorum.etcd.config.traced import UNKNOWN, Traced, given, plain
from requorum.etcd.config.values import FLAG
from requorum.etcd.versions import capabilities

_MEMBER_SETTINGS = ("data-dir", "config-file", "initial-cluster", *URL_SETTINGS)
"""Only a member has these. A client's container has variables such as `ETCD_ENDPOINTS`."""
_LAUNCHERS = (
    "env", "nice", "ionice", "chrt", "taskset", "numactl", "nohup", "setsid", "setpriv", "prlimit", "gosu", "tini",
    "dumb-init", "sdnotify-proxy",
)  # fmt: skip
"""Programs that run the rest of their arguments as a command."""
_NOT_A_MEMBER = ("gateway", "grpc-proxy", "--version", "-version", "--help", "-help", "-h")
_SEARCH_PATH = ("/usr/local/sbin", "/usr/local/bin", "/usr/sbin", "/usr/bin")
_MAX_DEPTH = 8


@dataclass(frozen=True, slots=True)
class Start:
    """The command that starts etcd, and the settings that follow from it."""

    files: Files
    command: Command
    flags: Mapping[str, Value]
    variables: Mapping[str, Value]
    """etcd's variables, by setting."""
    config_file: str
    """The host path of the YAML file; empty if there is none."""
    settings: Mapping[str, Value]
    """The values that count."""

    @property
    def values(self) -> dict[str, str]:
        return {name: plain(value.text) for name, value in self.settings.items()}

    @property
    def shadowed(self) -> tuple[str, ...]:
        """The settings that are both a flag and a variable. With a YAML file, etcd looks at neither."""
        return () if self.config_file else tuple(name for name in self.flags if name in self.variables)


@dataclass(frozen=True, slots=True)
class Resolution(Start):
    """Everything that is known about how a unit starts etcd."""

    service: Service


def resolve(
    unit: str,
    paths: Sequence[str],
    specifiers: Mapping[str, str],
    version: str,
    files: Files,
    accounts: Sequence[Account] = (),
) -> Resolution:
    """Return how a unit with these files starts etcd. Raises ConfigError."""
    service = Service(paths, specifiers, files, accounts)
    start = follow(service.commands(), files, version, unit, "ExecStart")
    return Resolution(files, start.command, start.flags, start.variables, start.config_file, start.settings, service)


def follow(commands: Iterable[Command], files: Files, version: str, owner: str, key: str) -> Start:
    """Return the one start of etcd that the commands lead to. They are the `key` of `owner`. Raises ConfigError."""
    starts = [start for command in commands for start in etcd_commands(command, files)]
    if not starts:
        raise NotEtcdError(f"Requorum cannot follow the {key} of {owner} to an etcd member.")
    if len(starts) > 1:
        places = " and ".join(files.where(start.words[0]) for start in starts)
        raise UnfollowedError(f"{owner} can start etcd in several ways, and Requorum cannot determine which: {places}.")
    return read_start(starts[0], files, version)


def read_start(command: Command, files: Files, version: str = "") -> Start:
    """Apply etcd's precedence to a command of etcd itself. Raises ConfigError."""
    flags = dict(read_flags(command.words[1:], files))
    named = {setting_of(key): value._replace(spelling=key) for key, value in command.environment.items()}
    variables = {name: value for name, value in named.items() if name in flags or is_setting(name)}
    settings = variables | flags
    ignores_variable = bool(version) and not capabilities(version).reads_config_file_variable
    reference = (flags if ignores_variable else settings).get("config-file")
    path = ""
    if reference and plain(reference.text):
        path = _config_path(command, reference.text, files)
        settings = yaml_file.read_settings(path, files.load(path, reference.text) or "")
    return Start(files, command, flags, variables, path, settings)


def _config_path(command: Command, reference: Traced, files: Files) -> str:
    path = command.resolve(plain(reference))
    if path.startswith(f"{CREDENTIALS}/"):
        raise UnfollowedError(f"{files.where(reference)}: {path} is a systemd credential, which Requorum cannot edit.")
    if command.container is None or UNKNOWN in path:
        return path
    command.container.require_on_host(path)
    if on_host := host_path(path, command.container.volumes):
        return on_host
    raise UnfollowedError(
        f"{files.where(reference)}: {path} is inside the container's image, where Requorum cannot edit it."
    )


def etcd_commands(command: Command, files: Files, depth: int = _MAX_DEPTH) -> Iterator[Command]:
    """Yield each start of an etcd member that a command leads to."""
    if not command.words or depth == 0:
        return
    inner = commands_run_by(command, files)
    if inner is not None:
        for inner_command in inner:
            yield from etcd_commands(inner_command, files, depth - 1)
    elif _is_etcd(command) and not any(plain(word) in _NOT_A_MEMBER for word in command.words[1:2]):
        yield command


def _is_etcd(command: Command) -> bool:
    if command.container is None or command.is_etcd:
        return command.is_etcd
    image = posixpath.basename(command.container.image)
    is_configured = any(setting_of(key) in _MEMBER_SETTINGS for key in command.environment)
    return not command.program and ("etcd" in image or is_configured)


def commands_run_by(command: Command, files: Files) -> list[Command] | None:
    """Return the commands that a script, a shell, a launcher or Docker runs; None for any other program."""
    words, texts = command.words, [plain(word) for word in command.words]
    if in_container := docker.command_in_container(command, files):
        return [in_container]
    if in_image := bitnami.command_run_by(command):
        return [in_image]
    if command.program in _LAUNCHERS:
        return _launched(command, files)
    if script := _script_path(command, files):
        text = files.load(script, words[0]) or ""
        files.interpreters[script] = interpreter = text[2:].partition("\n")[0].strip()
        is_shell = any(posixpath.basename(word) in shell.SHELLS for word in interpreter.split())
        return shell.commands_of(traced.read(script, text), words[1:], command, files) if is_shell else []
    if command.program in shell.SHELLS:
        at = next((at for at in range(1, len(words)) if _is_operand(texts, at)), 0)
        if any(re.fullmatch(r"-[a-z]*c[a-z]*", text) for text in texts[1:at]):
            return shell.commands_of(words[at], words[at + 2 :], command, files)
        path = command.resolve(texts[at])
        path = host_path(path, command.container.volumes) if command.container else path
        text = (files.load(path, words[at], optional=True) or "") if at and path and UNKNOWN not in path else ""
        return shell.commands_of(traced.read(path, text), words[at + 1 :], command, files)
    return None


def _is_operand(texts: list[str], at: int) -> bool:
    return not texts[at].startswith(("-", "+")) and not re.fullmatch(r"[-+][a-z]*o", texts[at - 1])


def _script_path(command: Command, files: Files) -> str:
    """Return the path of the program if it is a script on the host. `docker` may be one, and is not followed."""
    if command.container or command.program in ("docker", "podman"):
        return ""
    program = plain(command.words[0])
    paths = [command.resolve(program)] if "/" in program else [f"{folder}/{program}" for folder in _SEARCH_PATH]
    return next((p for p in paths if files.texts.get(p, "").startswith("#!")), "")


def _launched(command: Command, files: Files) -> list[Command]:
    environment = dict(command.environment)
    for at, word in enumerate(command.words[1:], start=1):
        rest = replace(command, words=command.words[at:], environment=environment)
        key, equals, _ = plain(word).partition("=")
        if command.program == "env" and equals and key.isidentifier():
            place = traced.before(word)
            slot = Slot(place, "{variable}={value} ") if place else None
            environment[key] = Value(traced.after(word, len(key) + 1), slot)
        elif command.program == "env" and key in ("-i", "--ignore-environment"):
            environment.clear()
        elif command.program == "gosu" and at == 1:  # the user, which is often called etcd
            continue
        elif (
            rest.is_etcd
            or rest.program in (*shell.SHELLS, *_LAUNCHERS, "docker", "podman")
            or _script_path(rest, files)
        ):
            return [rest]
    return []


def drop_computed(words: Sequence[Traced]) -> list[Traced]:
    """Leave out the words that may stand for any flags, such as `$OPTIONS`."""
    kept = []
    awaits_value = False
    for word in words:
        text = plain(word)
        is_flag = bool(re.match("--?[a-z]", text))
        if is_flag or awaits_value or UNKNOWN not in text:
            kept.append(word)
        awaits_value = is_flag and "=" not in text
    return kept


def read_flags(words: Sequence[Traced], files: Files) -> Iterator[tuple[str, Value]]:
    """Yield each flag. etcd refuses any other argument, so a flag that no value follows is a boolean one."""
    at = 0
    while at < len(words):
        word, at = words[at], at + 1
        flag = FLAG.match(plain(word))
        if flag is None:
            if UNKNOWN in plain(word):
                raise files.computed(word, "an argument of etcd")
            continue
        has_next = not flag[2] and at < len(words) and not FLAG.match(plain(words[at]))
        value = traced.after(word, flag.end()) if flag[2] else words[at] if has_next else ()
        at += has_next
        value = value if flag[2] or has_next else traced.substitute(word, given("true"))
        yield flag[1], Value(value, _slot_before(word, files, " " if has_next else "="), f"--{flag[1]}", word)


def _slot_before(flag: Traced, files: Files, equals: str) -> Slot | None:
    """Return the place in front of a flag. If that flag has a line of its own, so does the new one."""
    place = traced.before(flag[:1])
    if place is None:
        return None
    text = files.texts[place.path][: place.start]
    gap = re.search(r"[ \t]*\\\r?\n[ \t]*\Z", text)
    return Slot(place, f"--{{setting}}{equals}{{value}}{gap[0] if gap else ' '}")
