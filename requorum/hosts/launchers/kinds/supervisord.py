"""A program of supervisord. It is read from the configuration files, whether supervisord is running or not."""

import configparser
import posixpath
import re
import shlex
from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field, replace

from requorum.common.shell import call, sh, shell_script
from requorum.etcd.config.model import EtcdConfig
from requorum.hosts.launchers.containers.docker import is_member_command
from requorum.hosts.launchers.facts.discovery import MEMBER_NAME, Discovered
from requorum.hosts.launchers.facts.discovery_errors import unknown_launcher
from requorum.hosts.launchers.facts.launcher_questions import (
    answers_about,
    ask,
    read_scripts,
    script_paths,
    unit_commands,
)
from requorum.hosts.launchers.facts.observation_commands import Started
from requorum.hosts.launchers.facts.observed import Launcher
from requorum.hosts.launchers.kinds.base import LauncherKind
from requorum.hosts.launchers.kinds.search import (
    NOT_A_MEMBER,
    Clues,
    Recognized,
    Search,
    mentions,
    read_definition,
)
from requorum.remote.probes.files import Files

_VARIABLE = re.compile(r"""(\w+)\s*=\s*(?:"([^"]*)"|'([^']*)'|([^,\s]*))""")
_EXPANSION = re.compile(r"%%|%\((\w+)\)(\d*[sd])")
_Section = dict[str, str]


class Supervisord(LauncherKind):
    name = "supervisord"
    daemon = "supervisord"
    unit_pattern = "supervisord"
    command_keys = "command"
    starts_on_reload = True

    def questions(self, discovered: Discovered) -> str:
        functions = shell_script("hosts/launchers/kinds/supervisord.sh")
        return f"{functions}{call('ask_processes', *discovered.processes)}\nask_supervisors\n"

    def recognize(self, search: Search, choices: list[Recognized]) -> list[Recognized]:
        clues = search.clues
        programs = _member_programs(search.discovered, clues)
        if programs and not programs[0].is_controllable and not (clues.unit or clues.given.start_command):
            summary = f"etcd is {programs[0].phrase}, but {programs[0].files[0]} does not enable supervisorctl."
            raise unknown_launcher(search.host, summary, programs[0].daemon.unit)
        return [*choices, *(_from_program(search, program) for program in programs)]

    def find_rivals(self, discovered: Discovered, clues: Clues, unit: str, conf: EtcdConfig) -> dict[str, str]:
        return {program.phrase: program.daemon.unit for program in _member_programs(discovered, clues)}

    def stop_and_reload_command(self, launcher: Launcher) -> str:
        """`update` starts a program whose definition has changed, so the stop comes second."""
        control, _, program = launcher.stop.rpartition(" stop ")
        group = program.strip("'").partition(":")[0]
        return sh(t"{control:raw} update {group} && {launcher.stop:raw}")


@dataclass(frozen=True)
class Daemon:
    executable: str
    places: tuple[str, ...]
    """Where it looks for its configuration file, in order."""
    unit: str = ""


@dataclass(frozen=True)
class Program:
    daemon: Daemon
    name: str
    """The name of its process."""
    group: str
    command: str = field(repr=False)
    """Quoted so that a shell would pass the same words as supervisord, which uses none."""
    directory: str
    user: str
    environment: Mapping[str, str] = field(repr=False)
    logs: tuple[str, ...]
    """Paths, or patterns if supervisord chooses the names."""
    files: tuple[str, ...]
    """The main configuration file, then the program's."""
    is_controllable: bool
    """The configuration lets supervisorctl reach supervisord."""

    @property
    def target(self) -> str:
        """What supervisorctl calls it."""
        return self.name if self.name == self.group else f"{self.group}:{self.name}"

    @property
    def phrase(self) -> str:
        return f"the supervisord program {self.target}"

    def launcher(self, files: Files) -> Launcher:
        """Return how to stop and start this program alone. Raises UnreadFileError."""
        executable = posixpath.join(posixpath.dirname(self.daemon.executable), "supervisorctl")
        control = shlex.join([executable, "-c", self.files[0]])
        matches = ask(files, "ask_matches", "matches", [path for path in self.logs if "*" in path])
        logs = [matches.get(path, path).partition("\n")[0] for path in self.logs]
        return Launcher(
            Supervisord.name,
            self.phrase,
            sh(t"{control:raw} start {self.target}"),
            sh(t"{control:raw} stop {self.target}"),
            unit=self.daemon.unit,
            log_files=tuple(filter(None, logs)),
            files=self.files,
        )


def _from_program(search: Search, program: Program) -> Recognized:
    launcher = program.launcher(search.discovered.files)
    started = Started(program.command, program.directory, program.user, program.environment)
    recognized = Recognized.of(launcher, read_definition(search.discovered, launcher.files, [started]))
    return replace(recognized, is_behind_start_command="supervisor" in search.clues.given.start_command)


def _member_programs(discovered: Discovered, clues: Clues) -> list[Program]:
    """Return the programs of supervisord that may be the member. One that runs is not preferred to one that has failed."""
    programs = _read_programs(discovered.files, discovered.specifiers.get("H", ""))
    named = [program for program in programs if mentions(clues.given.start_command, program.target)]
    if named and "supervisorctl" in clues.given.start_command:
        return named
    # This reads the scripts of all programs in one round trip.
    read_scripts(
        discovered.files, [path for program in programs for path in script_paths(program.command, program.directory)]
    )
    running = answers_about(discovered.files, "program").values()
    earlier = [launcher.name for launcher in clues.earlier]
    chosen = []
    for program in programs:
        scripts = read_scripts(discovered.files, script_paths(program.command, program.directory))
        text = "\n".join((program.command, *scripts.values()))
        if NOT_A_MEMBER.search(text):
            continue
        is_known = program.name in running or program.phrase in earlier or MEMBER_NAME.fullmatch(program.name)
        if is_known or is_member_command("", [text]):
            chosen.append(program)
    return chosen


def _read_programs(files: Files, hostname: str) -> list[Program]:
    """Return the programs of each supervisord that runs or has a unit. Raises UnreadFileError."""
    daemons = list(_find_daemons(files))
    existing = ask(files, "ask_contents", "matches", [path for daemon in daemons for path in daemon.places])
    by_file: dict[str, Daemon] = {}
    for daemon in daemons:
        if path := next(filter(existing.get, daemon.places), ""):
            by_file.setdefault(path, daemon)
    programs = []
    for path, daemon in by_file.items():
        sections = _read_sections(files, path, hostname)
        programs += [
            _program(daemon, path, sections, name, hostname) for name in sections if name.startswith("program:")
        ]
    return programs


def _find_daemons(files: Files) -> Iterator[Daemon]:
    """Yield the running ones first."""
    units = {unit: line for unit, line in unit_commands(files).items() if "supervisord" in line}
    for answer in answers_about(files, "supervisord").values():
        directory, unit, *words = f"{answer}\n".split("\n")
        if daemon := _daemon(words, directory):
            is_own_unit = units.pop(unit, None) or "supervisor" in unit
            yield replace(daemon, unit=unit if is_own_unit else "")
    for unit, line in units.items():
        if daemon := _daemon(re.findall(r"""[^\s"']+""", line.lstrip("-+")), "/"):
            yield replace(daemon, unit=unit)


def _daemon(words: Sequence[str], directory: str) -> Daemon | None:
    if not words or not re.fullmatch(r"supervisord|env|.*python.*", posixpath.basename(words[0])):
        return None
    executable = next((word for word in words if posixpath.basename(word) == "supervisord"), "")
    if "/" in executable:
        executable = posixpath.join(directory, executable)
    prefix = posixpath.dirname(posixpath.dirname(executable))
    folders = (f"{prefix}/etc", prefix, ".", "etc", "/etc", "/etc/supervisor")
    places = [f"{folder}/supervisord.conf" for folder in folders]
    if option := re.search(r"\n(?:-[ns]*c\n?|--conf\w*[=\n])(.+)", "\n".join(words)):
        places = [option[1]]
    return Daemon(executable, tuple(posixpath.normpath(posixpath.join(directory, path)) for path in places))


def _read_sections(files: Files, main: str, hostname: str) -> dict[str, _Section]:
    """Return the sections of a file and of those that it includes. The key `__file__` has each one's origin."""
    sections = _parse(files, main)
    included = _expand(sections.get("include", {}).get("files", ""), {"host_node_name": hostname})
    patterns = [posixpath.normpath(posixpath.join(posixpath.dirname(main), word)) for word in included.split()]
    for listed in ask(files, "ask_contents", "matches", patterns).values():
        for path in sorted(listed.splitlines()):
            for name, section in _parse(files, path).items():
                sections.setdefault(name, {}).update(section)
    return sections


def _parse(files: Files, path: str) -> dict[str, _Section]:
    parser = configparser.RawConfigParser(inline_comment_prefixes=(";", "#"), strict=False)
    try:
        parser.read_string(files.answers.get(f"content {path}", "").replace("%(here)s", posixpath.dirname(path)))
    except configparser.Error:  # supervisord cannot have loaded it either.
        return {}
    return {name: {**parser[name], "__file__": path} for name in parser.sections()}


def _expand(text: str, values: Mapping[str, object]) -> str:
    """Replace supervisord's expressions. An unknown one becomes a command, so that it is never taken for a value."""

    def value_of(match: re.Match[str]) -> str:
        with suppress(KeyError, TypeError):
            return match[0] % values
        return f"$(printenv {match[1].removeprefix('ENV_')})"

    return _EXPANSION.sub(value_of, text)


def _program(daemon: Daemon, main: str, sections: Mapping[str, _Section], title: str, hostname: str) -> Program:
    name = title.partition(":")[2].strip()
    group = name
    for other, section in sections.items():
        if other.startswith("group:") and name in re.split(r"[,\s]+", section.get("programs", "")):
            group = other.partition(":")[2].strip()
    shared = sections.get("supervisord", {})
    first = sections[title].get("numprocs_start", "")
    values: dict[str, object] = {"program_name": name, "group_name": group, "host_node_name": hostname}
    values["process_num"] = int(first) if first.isdecimal() else 0
    environment = {}
    for section in (shared, sections[title]):
        for key, *forms in _VARIABLE.findall(section.get("environment", "")):
            environment[key] = _expand("".join(forms), values)
            values[f"ENV_{key}"] = environment[key]
    own = {key: _expand(text, values) for key, text in sections[title].items()}
    process = own.get("process_name", name)
    has_server = "unix_http_server" in sections or "inet_http_server" in sections
    return Program(
        daemon,
        process,
        group,
        command=_quote_for_shell(own.get("command", "")),
        directory=own.get("directory", ""),
        user=own.get("user") or shared.get("user", ""),
        environment=environment,
        logs=tuple(_logs(own, posixpath.join(shared.get("childlogdir", "/tmp"), process))),
        files=tuple(dict.fromkeys((main, own["__file__"]))),
        is_controllable=has_server and "supervisorctl" in sections and "rpcinterface:supervisor" in sections,
    )


def _quote_for_shell(command: str) -> str:
    """Split a command as supervisord does, and quote each word. Only the unknown values of `_expand` stay computed."""
    try:
        words = shlex.split(re.sub(r"\$\(printenv (\w+)\)", "\0\\1\0", command))
    except ValueError:  # supervisord cannot start it either.
        return ""
    # A word with a NUL is always put in single quotes.
    return re.sub("\0(\\w+)\0", "'\"$(printenv \\1)\"'", shlex.join(words))


def _logs(section: _Section, stem: str) -> Iterator[str]:
    is_redirected = section.get("redirect_stderr", "").lower() in ("true", "yes", "on", "1")
    for stream in ("stdout",) if is_redirected else ("stdout", "stderr"):
        path = section.get(f"{stream}_logfile", "auto")
        if path.lower() == "auto":
            literal = re.sub(r"[*?[]", r"[\g<0>]", stem)
            yield f"{literal}-{stream}---*.log"
        elif path.startswith("/") and not path.startswith(("/dev/", "/proc/")):
            yield path
