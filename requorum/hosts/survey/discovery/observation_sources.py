"""Read each source of a member's settings on its host: the process, the launcher's definition, the log and the record."""

import posixpath
import re
import shlex
from collections.abc import Iterable, Sequence
from contextlib import suppress
from dataclasses import dataclass, field, replace

from requorum.common.shell import shell_script
from requorum.etcd.config import command as parsed
from requorum.etcd.config import start_journal, start_log
from requorum.etcd.config.command import Command, Files, build_command
from requorum.etcd.config.model import ConfigError, Launch, host_path
from requorum.etcd.config.observation import DIRECTORY, PROGRAM, USER, Observation, agree, read_command
from requorum.etcd.config.systemd import Service, specifiers_of
from requorum.etcd.config.traced import UNKNOWN, plain
from requorum.etcd.config.values import default_data_dir
from requorum.hosts.facts.without_member import GUARD
from requorum.hosts.launchers.containers.docker import Container, is_container_group
from requorum.hosts.launchers.facts import config_files
from requorum.hosts.launchers.facts import observation_commands as calls
from requorum.hosts.launchers.facts.discovery import Discovered
from requorum.hosts.launchers.facts.discovery_errors import unreadable_file
from requorum.hosts.launchers.facts.known_programs import SHARED_UNIT
from requorum.hosts.launchers.facts.observation_commands import Started, UserCommand
from requorum.hosts.launchers.facts.observed import RECORD, Launcher, ObservedSource
from requorum.remote import Remote
from requorum.remote.answers import parse_answer
from requorum.remote.probes.files import Files as ReadFiles
from requorum.remote.probes.files import parse_files
from requorum.remote.recording import filtered, omitted

LAST_START = "etcd's last start"
"""The place of a setting from the process or the log. Which of the two shows it changes while etcd keeps crashing."""
_TRIAL_PID = -1
"""Stands for the process of a trial start, which has ended."""
_SEARCH_PATH = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin"
_LIBRARIES = ("/lib/lsb/init-functions", "/etc/init.d/functions", "/etc/rc.d/init.d/functions")
"""Init scripts source these. They set nothing of etcd's, and are too intricate to follow."""


@dataclass(frozen=True)
class Definition:
    """What the launcher would start now."""

    observation: Observation = field(default_factory=Observation)
    files: tuple[str, ...] = ()
    is_direct: bool = False
    """Every step from the launcher to etcd was followed. Otherwise, the launcher's files only name the script."""


@dataclass(frozen=True)
class Logged:
    observation: Observation = field(default_factory=Observation)
    time: str = ""
    file: str = ""
    variables: Observation = field(default_factory=Observation)
    """The settings that etcd has taken from its environment."""


@dataclass
class Sources:
    """Asks the host each question once. Every method raises RemoteError."""

    remote: Remote
    discovered: Discovered
    launcher: Launcher
    container: Container | None
    launch: Launch
    """The member's container, as far as it is known. Without one, it has no image."""
    read: ReadFiles = field(default_factory=ReadFiles)
    _asked: set[tuple[str, ...]] = field(default_factory=set)

    def ask(self, questions: Iterable[tuple[str, ...]]) -> bool:
        """Call functions of observation.sh in one round trip. Return whether any of the calls was new."""
        new = [
            words for words in dict.fromkeys(questions) if words not in self._asked and UNKNOWN not in "".join(words)
        ]
        if not new:
            return False
        self._asked.update(new)
        lines = [
            shell_script("hosts/launchers/facts/observation.sh"),
            "{",
            *map(shlex.join, new),
            "} 2>/dev/null",
            "true",
        ]
        result = self.remote.run(filtered(config_files.command((), "\n".join(lines)), omitted), seconds=60)
        self.read |= parse_answer(self.remote.name, result, parse_files, "how etcd is started")
        return True

    def answer(self, *topic: object) -> str:
        return self.read.answers.get(" ".join(map(str, topic)), "")

    def inspect(self, aspect: str, path: str) -> str:
        """Return one of the answers of `show_path` about a path on the host."""
        if path.startswith("/"):
            self.ask([("show_path", path)])
        return self.answer(aspect, path)

    def on_host(self, path: str) -> str:
        """Return where a path of etcd's is on the host; empty if it is only in the container."""
        return host_path(path, self.launch.volumes) if self.launch.image and path else path

    def prefetch(self, commands: Sequence[Started]) -> None:
        questions: list[tuple[str, ...]] = [("show_process", str(pid)) for pid in self.discovered.processes]
        questions += [("show_process", str(_TRIAL_PID), f"{GUARD}/observed"), ("show_modified", RECORD)]
        if not self.container:
            lines = " ".join([self.launcher.start, *(started.line for started in commands)])
            questions += [("show_text", path, "3") for path in (*calls.find_paths(lines), *self.launcher.files)]
            if self.launcher.unit:
                questions.append(("show_unit", self.launcher.unit))
        self.ask(questions)

    def read_processes(self) -> dict[int, Observation]:
        """Return the processes that may be the member. Requorum's temporary etcd has its own network, and is left out."""
        processes = {}
        for pid, group in self.discovered.processes.items():
            is_own = self.container.id in group if self.container else self.answer("on-host", pid)
            is_confined = not self.launch.image and pid in self.discovered.confined
            process = self._read_process(pid) if is_own or is_confined else None
            if process and (is_own or self._has_data_on_host(pid, process)):
                processes[pid] = process
        return processes

    def read_trial(self) -> dict[int, Observation]:
        """Return the process that the guard has copied in a trial start, unless it ran in an unknown container."""
        group = self.answer("cgroup", _TRIAL_PID)
        if self.container:
            is_own = self.container.id in group
        else:
            is_own = any(map(is_container_group, group.splitlines())) == bool(self.launch.image)
        process = self._read_process(_TRIAL_PID) if is_own else None
        return {_TRIAL_PID: process} if process else {}

    def _read_process(self, pid: int) -> Observation | None:
        arguments = self.answer("arguments", pid).split("\1")[:-1]
        if not arguments:
            return None
        environment = dict(pair.partition("=")[::2] for pair in self.answer("environment", pid).split("\1"))
        command = build_command(arguments, environment, self.answer("directory", pid))
        process = self.read_command(command, LAST_START, 0 if pid == _TRIAL_PID else pid)
        process = replace(process, origin="etcd's process")
        return process.adding({PROGRAM: self.answer("program", pid), USER: self.answer("user", pid)})

    def _has_data_on_host(self, pid: int, process: Observation) -> bool:
        """Return whether a process with another root directory has its data at the same path as the host."""
        written = process.get("data-dir", default_data_dir(process.get("name")))
        return self._is_shared(pid, posixpath.join(process.get(DIRECTORY), written))

    def _is_shared(self, pid: int, path: str) -> bool:
        self.ask([("show_shared", path, str(pid))])
        return bool(self.answer("shared", pid, path))

    def read_command(self, command: Command, place: str, pid: int = 0) -> Observation:
        """Return the settings of a command of etcd, with its YAML file as it is now. Also raises DiscoveryError."""
        # Only the command's own files are given at first, because a container may have another YAML file at a host's path.
        written = (*command.words, *(value.text for value in command.environment.values()))
        texts = {span.path: self.read.texts[span.path] for text in written for char in text for span in char.trail}
        files = Files(texts)
        observation = read_command(command, files, place)
        if files.absent:
            [path] = files.absent
            files = Files(texts | self._read_config(path, pid))
            observation = read_command(command, files, place).adding({"config-file": path})
        settings = dict(observation.settings)
        for name, setting in settings.items():
            if setting.path == observation.get("config-file"):
                settings[name] = replace(setting, path=self.on_host(setting.path) or setting.path)
        return replace(observation, settings=settings).adding({DIRECTORY: command.directory})

    def _read_config(self, path: str, pid: int) -> dict[str, str]:
        is_hidden = pid in self.discovered.confined and not self._is_shared(pid, path)
        if not is_hidden and (on_host := self.on_host(path)):
            if on_host not in self.read:
                self.ask([("print_file", on_host)])
            if reason := self.read.unreadable.get(on_host):
                raise unreadable_file(self.remote.name, on_host, reason)
            if on_host in self.read.texts:
                return {path: self.read.texts[on_host]}
        if pid:
            self.ask([("show_through_process", path, str(pid))])
        elif self._has_engine:
            self.ask([("show_through_engine", path, self.launch.container, self.launcher.engine)])
        text = self.answer("inner", pid or self.launch.container, path)
        return {path: text} if text else {}

    @property
    def _has_engine(self) -> bool:
        """A stopped Docker is not asked, because that would start it, and etcd with it."""
        return bool(self.container and self.container.status != "unknown" and self.launcher.engine)

    def read_definition(self, commands: Sequence[Started]) -> Definition:
        if self.container:
            created = self.container.created
            command = build_command(created.words, created.environment, created.directory or "/")
            inside = parsed.Container(created.image, self.container.name, created.mounts, (), False, None)
            return self._follow([UserCommand(replace(command, container=inside), UNKNOWN)]) or Definition()
        direct = []
        for started in commands:
            command = build_command(["sh", "-c", started.line], started.environment, started.directory)
            direct.append(UserCommand(command, started.user or "root"))
        if definition := self._follow(direct) or self._follow(self._read_unit()):
            return definition
        scripts = [calls.call_blindly(path, text) for path, text in self.read.texts.items() if text.startswith("#!")]
        return replace(self._follow(scripts) or Definition(), is_direct=False)

    def read_start_command(self, directory: str) -> Definition | None:
        """Return what the inventory's start command would start; None unless it leads directly to etcd on the host."""
        if not self.launcher.has_operators_commands or self.launch.image:
            return None
        return self._follow([UserCommand(build_command(["sh", "-c", self.launcher.start], {}, directory), "root")])

    def _read_unit(self) -> list[UserCommand]:
        if paths := self.answer("unit").split():
            with suppress(ConfigError):
                service = Service(
                    paths, specifiers_of(self.launcher.unit, self.discovered.specifiers), Files(self.read.texts)
                )
                return [UserCommand(command, service.value("User") or "root") for command in service.commands()]
        return []

    def _follow(self, commands: Sequence[UserCommand]) -> Definition | None:
        branches = []
        paths: list[str] = []
        for call in commands:
            while True:
                files = Files(
                    dict.fromkeys(_LIBRARIES, "") | dict(self.read.texts), self.discovered.specifiers.get("H", "")
                )
                starts = list(calls.find_starts(call, files))
                if not self.ask(("show_text", path, "1") for path in files.absent):
                    break
            used = [path for path in files.used if path not in _LIBRARIES]
            for start in starts:
                branches.append(self._read_branch(start, used))
                paths += used
        return Definition(agree(branches), tuple(dict.fromkeys(paths)), is_direct=True) if branches else None

    def _read_branch(self, start: UserCommand, scripts: Sequence[str]) -> Observation:
        command = start.command
        user = start.user.partition(":")[0]
        if inside := command.container:
            user = UNKNOWN
            if not self.container:
                self.launch = replace(self.launch, image=inside.image, container=inside.name, volumes=inside.volumes)
                self.launch = replace(self.launch, ports=inside.ports, hosts=inside.hosts)
        command = self._with_directory(command, scripts)
        observation = self.read_command(command, self.launcher.name)
        files = filter(None, (*scripts, self.on_host(observation.get("config-file"))))
        observation = replace(observation, origin=", ".join(files) or observation.origin)
        return observation.adding({PROGRAM: self._locate_program(command), USER: user})

    def _with_directory(self, command: Command, scripts: Sequence[str]) -> Command:
        """A script that runs `./etcd` and lies next to that program is run in its own directory."""
        program = plain(command.words[0])
        if UNKNOWN in command.directory and "/" in program and not program.startswith("/") and not self.launch.image:
            for script in scripts:
                beside = replace(command, directory=posixpath.dirname(script))
                if self.inspect("executable", beside.resolve(program)):
                    return beside
        return command

    def _locate_program(self, command: Command) -> str:
        program = plain(command.words[0])
        if self.launch.image:
            return program
        if "/" in program:
            return command.resolve(program)
        search_path = plain(command.environment["PATH"].text) if "PATH" in command.environment else ""
        paths = [f"{folder}/{program}" for folder in f"{search_path}:{_SEARCH_PATH}".split(":") if folder]
        self.ask(("show_path", path) for path in paths)
        return next((path for path in paths if self.answer("executable", path)), UNKNOWN)

    def read_container(self) -> Observation:
        """Return what a container passes to an entry script, which may add any other setting."""
        if not self.container:
            return Observation()
        created = self.container.created
        has_flags = any(word.startswith(("--name", "--data-dir", "--config-file")) for word in created.command)
        flags = created.command if has_flags else ()
        command = build_command(["etcd", *flags], created.environment, created.directory or "/")
        observation = self.read_command(command, self.launcher.name)
        return replace(observation, is_whole=observation.is_whole and bool(observation.get("config-file")))

    def read_log(self, paths: Iterable[str], directory: str) -> Logged:
        """Return the latest start in these files, in those that the launcher names, and in the launcher's own log."""
        named = [topic.partition(" ")[2] for topic in self.read.answers if topic.startswith("named-log ")]
        logs = [("file", path) for path in (*paths, *named)]
        if self._has_engine:
            logs.append((self.launcher.engine, self.launch.container))
        elif self.launcher.unit and not self.container:
            logs.append(("unit", self.launcher.unit))
        journal = ("journal", f"_SYSTEMD_UNIT={self.launcher.unit}" if self.launcher.unit else "_TRANSPORT=journal")
        wanted = logs if self.launch.image else [*logs, journal]
        self.ask(("show_log", start_log.LINES, *log) for log in wanted)
        starts = []
        for kind, name in logs:
            text = self.answer("log", kind, name)
            if times := re.findall(r"(\d{4}-\d\d-\d\d)[T ]([\d:]{8})", text):
                starts.append((" ".join(times[-1]), name if kind == "file" else "", start_log.parse_last_start(text)))
        if last := start_journal.find_last_start(self.answer("log", *journal), self._may_start_member):
            self.ask([("show_time", str(last.seconds))])
            starts.append((self.answer("time", last.seconds), "", last.start))
        if not starts:
            return Logged()
        time, file, start = max(starts, key=lambda logged: logged[0])
        observation = replace(self._read_logged(start, directory), origin="etcd's log")
        variables = self.read_command(
            build_command(["etcd"], {} if start.config_file else start.variables, ""), LAST_START
        )
        variables = replace(variables, origin=observation.origin)
        return Logged(observation, time, file, variables)

    def _may_start_member(self, unit: str) -> bool:
        """Return whether an etcd that has run in this unit can be the launcher's. A package's own unit starts another."""
        if self.launcher.unit:
            return unit == self.launcher.unit
        program = posixpath.basename(self.launcher.start.partition(" ")[0])
        is_named = unit == f"{program}.service" and program != "etcd"
        return is_named or bool(re.fullmatch(r"(session|run)-.*\.scope", unit) or SHARED_UNIT.fullmatch(unit))

    def _read_logged(self, start: start_log.LoggedStart, directory: str) -> Observation:
        words = start.arguments or [UNKNOWN, UNKNOWN]
        if start.config_file:
            words = [words[0], f"--config-file={start.config_file}"]
        command = self._with_directory(build_command(words, start.variables, directory), list(self.read.texts))
        observation = self.read_command(command, LAST_START).adding({PROGRAM: self._locate_program(command)})
        return observation if observation.is_whole else observation.adding(start.effective | start.further)

    def read_record(self, record: ObservedSource | None) -> Observation:
        """Return what a recovery has saved. If etcd had a YAML file, its present content counts."""
        if record is None:
            return Observation()
        observation = Observation(RECORD, record.settings, record.is_whole).adding(dict.fromkeys(record.unset, ""))
        if path := observation.get("config-file"):
            present = self.read_command(build_command(["etcd", f"--config-file={path}"], {}, ""), LAST_START)
            if present.is_whole:
                observation = replace(present, origin=RECORD)
        values = {PROGRAM: record.launch.executable, USER: record.user, DIRECTORY: record.directory}
        return observation.adding({name: value for name, value in values.items() if value})
