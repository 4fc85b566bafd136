"""Read the programs of a host's supervisord from its configuration files, whether it is running or not."""

from __future__ import annotations

import configparser
import posixpath
import re
import shlex
from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field, replace

from requorum.hosts.launchers.facts.launcher_questions import answers_about, ask, unit_commands
from requorum.hosts.launchers.facts.observed import Launcher
from requorum.remote.probes.files import Files

_VARIABLE = re.compile(r"""(\w+)\s*=\s*(?:"([^"]*)"|'([^']*)'|([^,\s]*))""")
_EXPANSION = re.compile(r"%%|%\((\w+)\)(\d*[sd])")
_Section = dict[str, str]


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
            "supervisord",
            self.phrase,
            f"{control} start {shlex.quote(self.target)}",
            f"{control} stop {shlex.quote(self.target)}",
            unit=self.daemon.unit,
            log_files=tuple(filter(None, logs)),
            files=self.files,
        )


def read_programs(files: Files, hostname: str) -> list[Program]:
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
