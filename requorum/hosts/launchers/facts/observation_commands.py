"""Follow a launcher's commands to etcd, also through the programs that change the user or detach. No I/O."""

import re
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from typing import NamedTuple

from requorum.etcd.config.command import Command, Files, Value, build_command
from requorum.etcd.config.model import ConfigError, MissingFileError
from requorum.etcd.config.resolve import commands_run_by, etcd_commands
from requorum.etcd.config.traced import UNKNOWN, Traced, after, given, plain

_USER_OPTIONS = {
    "su": (),
    "runuser": ("-u", "--user"),
    "sudo": ("-u", "--user"),
    "setpriv": ("--reuid",),
    "chpst": ("-u",),
    "daemon": ("-u", "--user"),
    "daemonize": ("-u",),
    "start-stop-daemon": ("-c", "--chuid"),
}
_USER_COMES_FIRST = ("gosu", "su-exec", "setuidgid", "s6-setuidgid")
_OTHER_OPTIONS = ("-g", "--group", "--regid", "--groups", "-s", "--shell", "--pidfile")
"""Their value may look like etcd or a shell."""
_SERVICE_SCRIPTS = {
    r"\bservice +([\w.-]+) +(?:re)?start": ("/etc/init.d/{}",),
    r"\bsv +(?:-w *\d+ +)?(?:up|start) +([\w.-]+)": ("/etc/service/{}/run", "/var/service/{}/run"),
    r"\b(?:sv +(?:up|start)|svc +-u) +(/[\w./-]+)": ("{}/run",),
}


@dataclass(frozen=True)
class Started:
    """A command that a launcher runs, and that may lead to etcd."""

    line: str = field(repr=False)
    directory: str = ""
    user: str = ""
    environment: Mapping[str, str] = field(default_factory=dict, repr=False)


class UserCommand(NamedTuple):
    command: Command
    user: str


def find_unit(line: str) -> str:
    """Return the service that a command starts with systemctl; empty if there is none."""
    started = re.search(r"\bsystemctl(?: +-\S+)* +(?:re)?start(?: +-\S+)* +([\w@.-]+)", line)
    return f"{started[1].removesuffix('.service')}.service" if started else ""


def find_paths(line: str) -> list[str]:
    """Return the files that a command names, directly or as a service."""
    paths = re.findall(r"""(?<![^\s='">])/[\w.@+/-]+""", line)
    for pattern, scripts in _SERVICE_SCRIPTS.items():
        for service in re.findall(pattern, line):
            paths += [script.format(service) for script in scripts]
    return paths


def find_redirections(script: str) -> tuple[str, ...]:
    """Return the files to which a script sends etcd's output. They may not exist until etcd starts."""
    pattern = r"^[^#\n]*\betcd +-[^\n;>]*>>? *(?!/dev/)(/[\w./-]+) +2>&1"
    return tuple(dict.fromkeys(re.findall(pattern, script.replace("\\\n", " "), re.MULTILINE)))


def may_switch_user(text: str) -> bool:
    """Return whether a command or a script has any sign of a change of user, even one that cannot be followed."""
    signs = {*_USER_OPTIONS, *_USER_COMES_FIRST, "doas", "--user", "--userspec", "--uid"}
    return not signs.isdisjoint(re.findall(r"[\w.-]+", re.sub(r"(?m)^\s*#.*", "", text)))


def call_blindly(path: str, text: str) -> UserCommand:
    """Return a call of a script whose caller cannot be followed, and may pass any arguments and variables."""
    environment = dict.fromkeys(set(re.findall(r"\$\{?([A-Za-z_]\w*)", text)) - {"HOSTNAME"}, UNKNOWN)
    return UserCommand(build_command([path, *[UNKNOWN] * 9], environment, UNKNOWN), UNKNOWN)


def find_starts(call: UserCommand, files: Files, depth: int = 10) -> Iterator[UserCommand]:
    """Yield each start of a member that a command leads to. The files that may show more are added to `files.absent`."""
    command, user = _unwrap(call)
    if not command.words or depth == 0:
        return
    try:
        inner = commands_run_by(command, files)
    except MissingFileError as error:
        files.absent.append(error.path)
        return
    except ConfigError:
        return
    if command.program in ("nohup", "setsid") and command.words[1:] and plain(command.words[1])[:1] != "-":
        inner = [replace(command, words=command.words[1:])]
    if inner is None:
        if "/" in plain(command.words[0]) and not command.container:
            files.absent.append(command.resolve(plain(command.words[0])))
        yield from (UserCommand(start, user) for start in etcd_commands(command, files))
    for next_command in inner or ():
        yield from find_starts(UserCommand(next_command, user), files, depth - 1)


def _unwrap(call: UserCommand) -> UserCommand:
    """Return what a program such as `su` runs. Any other command is returned as it is."""
    command = call.command
    words = list(command.words[1:])
    if command.program in _USER_COMES_FIRST and words:
        return UserCommand(replace(command, words=tuple(words[1:])), plain(words[0]))
    if command.program not in _USER_OPTIONS:
        return call

    user = plain(_take_option(words, _USER_OPTIONS[command.program]))
    if command.program == "start-stop-daemon":
        directory = plain(_take_option(words, ("-d", "--chdir"))) or "/"
        program = _take_option(words, ("-a", "--startas")) or _take_option(words, ("-x", "--exec"))
        texts = [*map(plain, words), "--"]
        if {"-S", "--start"}.isdisjoint(texts) or "--test" in texts:
            return call
        arguments = words[texts.index("--") + 1 :]
        return UserCommand(replace(command, words=(program, *arguments), directory=directory), user or call.user)

    while _take_option(words, _OTHER_OPTIONS):
        pass
    if command.program != "setpriv":  # The others may change the directory, and withhold variables.
        withheld = {name: Value(given(UNKNOWN)) for name in command.environment}
        command = replace(command, environment=withheld, directory=UNKNOWN)
    if command.program in ("su", "runuser") and (script := _take_option(words, ("-c", "--command"))):
        user = next((text for text in map(plain, words) if not text.startswith("-")), "root")
        return UserCommand(replace(command, words=(given("sh"), given("-c"), script)), user)
    return UserCommand(replace(command, words=(given("env"), *words)), user or call.user)


def _take_option(words: list[Traced], names: Sequence[str]) -> Traced:
    """Remove an option from a wrapper's words, and return its value. The arguments of etcd are left alone."""
    for at, word in enumerate(words):
        name, equals, _ = plain(word).partition("=")
        if name == "--":
            break
        if name in names and (equals or words[at + 1 :]):
            del words[at]
            return after(word, len(name) + 1) if equals else words.pop(at)
    return ()
