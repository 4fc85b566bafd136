"""Read the commands and scripts that start a member, on its host and in its container."""

import re
import shlex
from collections.abc import Collection, Mapping
from dataclasses import replace
from functools import cached_property

from requorum.common.problems import Problem
from requorum.common.shell import sh, shell_script
from requorum.etcd.config.compose.project import Created
from requorum.etcd.config.model import host_path
from requorum.etcd.config.shell import SHELLS
from requorum.etcd.config.traced import UNKNOWN
from requorum.hosts.facts.host import HostFacts
from requorum.hosts.launchers.containers import docker
from requorum.hosts.launchers.containers.docker import Container
from requorum.hosts.launchers.facts import config_files, foreign
from requorum.hosts.launchers.facts.observed import launcher_of
from requorum.hosts.launchers.kinds.registry import list_kinds
from requorum.offline.scripts import rules
from requorum.offline.scripts.notes import DELETION_NOTE
from requorum.offline.scripts.rules import Layout
from requorum.offline.scripts.shell import Effects, FileTest, Shell
from requorum.remote import Remote
from requorum.remote.answers import NOT_UNDERSTOOD, parse_answer
from requorum.remote.probes.files import parse_files
from requorum.remote.recording import filtered, omitted
from requorum.run.unknown import Needed

_ENVIRONMENT = re.compile(r"(?m)^[ \t]*[Ee]nvironment[ \t]*=(.*)")
_SERVICE_SUPERVISORS = ("runsv", "supervise", "s6-supervise")
"""These run the scripts `run` and `finish` in their working directory."""


def _find_commands(definition: str) -> list[str]:
    """Return the commands in a launcher's file. One launcher may start another, so the keys of every kind count."""
    keys = "|".join(kind.command_keys for kind in list_kinds() if kind.command_keys)
    return re.findall(rf"(?m)^[ \t]*(?:{keys})[ \t]*=[ \t]*[-+!:]*((?:.*\\\n)*.+)", definition)


class LauncherScripts:
    """What starts etcd on one host. Each file is read once. Every method raises RemoteError."""

    def __init__(self, remote: Remote, facts: HostFacts, harmless: Collection[str] = ()) -> None:
        """`harmless` has the paths of the scripts that the operator vouches for."""
        self._remote = remote
        self._harmless = harmless
        self._facts = facts
        self._launcher = launcher_of(facts.conf)
        self._reads_named_files = self._launcher is not None
        self._host_texts = dict(facts.conf.texts)
        self._container_texts: dict[str, str] = {}

    def problems(self, *, starts_on_data: bool) -> list[Problem]:
        """Return why the launcher would delete data in a recovery.

        Where the settings can be edited, the fence keeps the launcher itself from running. Only a missing marker matters
        there, and only with `starts_on_data`: a joiner starts empty in any case.
        """
        facts = self._facts
        if not facts.conf.data_dir or not (self._launcher or starts_on_data):
            return []
        if note := self._answers.get("note"):
            return [rules.describe_note(facts.name, note)]
        name = self._launcher.name if self._launcher else facts.unit.runtime.unit
        dangers = [(rules.find_danger(self._follow_host, self._host_layout, self._test_on_host), name)]
        if self._container:
            danger = rules.find_danger(self._follow_container, self._container_layout, self._test_in_container)
            dangers.append((danger, f"in the container {self._container.name}"))
        return [
            rules.describe(facts.name, danger, facts.conf.data_dir, launcher)
            for danger, launcher in dangers
            if danger and (self._launcher or danger.marker)
        ]

    def join_problems(self) -> list[Problem]:
        """Return why the start of a joiner could change the member list.

        A launcher of the data-only runtime starts behind the barrier, on a first WAL. Any other joiner starts without
        data, so a script that registers it would wait or fail at the barrier. Such a script is refused instead.
        """
        facts = self._facts
        if self._launcher:
            is_unguarded = self._answers.get("filter") == "none" and not self.starts_etcd_directly
            return [rules.describe_unguarded(facts.name, self.description)] if is_unguarded else []
        self._reads_named_files = True
        change = rules.find_member_change(self._follow_host, self._host_layout, self._test_on_host)
        if change:
            return [rules.describe_member_change(facts.name, change, facts.unit.runtime.unit)]
        return self.image_join_problems()

    def image_join_problems(self) -> list[Problem]:
        """Return the part of `join_problems` that lies in the container."""
        if self._launcher or self._container is None:
            return []
        change = rules.find_member_change(self._follow_container, self._container_layout, self._test_in_container)
        launcher = f"in the container {self._container.name}"
        return [rules.describe_member_change(self._facts.name, change, launcher)] if change else []

    @property
    def starts_etcd_directly(self) -> bool:
        """Whether no script or unknown program runs between the launcher and etcd."""
        on_host = self._follow_host({})
        innermost = self._follow_container({}) if self._container else on_host
        return innermost.runs_etcd and not any(
            effects.scripts or effects.member_changes for effects in (on_host, innermost)
        )

    @property
    def description(self) -> str:
        """The scripts and the launcher, as a phrase."""
        programs = self._follow_host({}).scripts
        if self._container:
            programs += self._follow_container({}).scripts or self._container.created.words[:1]
        name = self._launcher.name if self._launcher else self._facts.unit.runtime.unit
        return f"{', '.join(dict.fromkeys(programs))} ({name})" if programs else name

    def _ask(self, *calls: str) -> Mapping[str, str]:
        functions = docker.ENGINE + shell_script("hosts/procedures/scripts/read.sh")
        questions = "\n".join([functions, "{", *calls, "} 2>/dev/null", "true"])
        result = self._remote.run(filtered(config_files.command((), questions), omitted), seconds=60)
        advice = Needed.SERVICE.explain(NOT_UNDERSTOOD)
        return parse_answer(self._facts.name, result, parse_files, "the scripts that start etcd", advice).answers

    @property
    def _engine(self) -> str:
        if self._launcher:
            return self._launcher.engine
        return "podman" if "podman" in self._facts.unit.exec_start else "docker"

    @cached_property
    def _answers(self) -> Mapping[str, str]:
        launch = self._facts.conf.launch
        calls = []
        if launch and launch.image and launch.container and self._engine:
            calls.append(shlex.join(["ask_container", self._engine, launch.container]))
        elif self._launcher:
            calls += [f"ask_parents {process.pid}" for process in self._facts.processes[:1]]
        if self._launcher:
            calls.append(f'answer note "$(cat {DELETION_NOTE})"')
            calls.append(f"{shell_script('hosts/changes/barrier.sh')}choose_filter || answer filter none")
        return self._ask(*calls) if calls else {}

    @cached_property
    def _container(self) -> Container | None:
        unit = self._facts.unit
        if self._facts.advisor.is_run_by_kubelet:
            created = Created(command=unit.pod_command, environment=self._facts.conf.environment, mounts=unit.volumes)
            return Container("", "etcd", "unknown", created=created)
        inspected = self._answers.get("container")
        return docker.parse(inspected) if inspected else None

    @property
    def _host_layout(self) -> Layout:
        return Layout(self._facts.conf.data_dir, self._facts.conf.wal_dir)

    @property
    def _container_layout(self) -> Layout:
        conf = self._facts.conf
        data_dir = conf.file_for_etcd("data-dir").rstrip("/")
        return Layout(data_dir, conf.file_for_etcd("wal-dir").rstrip("/") or f"{data_dir}/member/wal")

    def _read_on_host(self, path: str) -> str:
        """A definition that Requorum edits has been read already, with the scripts that lead to etcd."""
        if path not in self._host_texts and self._reads_named_files:
            self._host_texts[path] = self._ask(shlex.join(["ask_file", path])).get("text", "")
        return self._host_texts.get(path, "")

    def _read_in_container(self, path: str) -> str:
        if self._facts.advisor.is_run_by_kubelet:  # No engine is asked, so only the files on volumes are followed.
            on_host = host_path(path, self._facts.unit.volumes)
            return self._ask(shlex.join(["ask_file", on_host])).get("text", "") if on_host else ""
        if self._container is None or path.startswith(foreign.find_harmless_scripts(self._container)):
            return ""
        if path not in self._container_texts:
            call = shlex.join(["ask_container_file", self._engine, self._container.id, path])
            self._container_texts[path] = self._ask(call).get("text", "")
        return self._container_texts.get(path, "")

    def _follow_host(self, files: Mapping[FileTest, bool]) -> Effects:
        conf = self._facts.conf
        definitions = {
            path: self._read_on_host(path) for path in (self._launcher.files if self._launcher else conf.texts)
        }
        variables = {"ETCD_DATA_DIR": conf.data_dir, **conf.environment}
        for line in _ENVIRONMENT.findall("\n".join(definitions.values())):
            variables |= dict(re.findall(r"""(\w+)=["']?([^\s,"']*)""", line))
        variables |= dict(re.findall("(\\w+)=([^\1]*)", self._answers.get("environment", "")))
        shell = Shell(conf.data_dir, self._read_on_host, files, variables, conf.working_directory or "/")
        if self._launcher:
            shell.run_text(self._launcher.start)
            shell.run_text(self._launcher.stop)
        for text in definitions.values():
            for command in [] if text.startswith("#!") else _find_commands(text):
                shell.run_text(command.replace("$$", "$").replace("%%", "%"))
        self._follow_parents(shell)
        for path, text in definitions.items():
            if text.startswith("#!") and path not in shell.effects.scripts:
                shell.run_script(path, [UNKNOWN])
        return self._without_harmless(shell.effects)

    def _without_harmless(self, effects: Effects) -> Effects:
        removals = [removal for removal in effects.removals if removal.script not in self._harmless]
        changes = [change for change in effects.member_changes if change.script not in self._harmless]
        return replace(effects, removals=removals, member_changes=changes)

    def _follow_parents(self, shell: Shell) -> None:
        """Follow the scripts above a running etcd, which a start command such as `sv up etcd` does not name."""
        for topic, answer in self._answers.items():
            directory, *words = answer.removesuffix("\1").split("\1")
            if not topic.startswith("parent ") or not words:
                continue
            shell.directory = directory
            program = words[0].rpartition("/")[2]
            if program in SHELLS:
                shell.run_program(words)
            elif program in _SERVICE_SUPERVISORS:
                shell.run_text("./run; ./finish $(status)")

    def _follow_container(self, files: Mapping[FileTest, bool]) -> Effects:
        created = self._container.created if self._container else None
        if created is None or not created.words:
            return Effects()
        data_dir = self._container_layout.data_dir
        shell = Shell(data_dir, self._read_in_container, files, dict(created.environment), created.directory or "/")
        shell.run_program(created.words)
        if not (shell.effects.scripts or shell.effects.runs_etcd):  # It may be a script that is found through PATH.
            shell.run_script(created.words[0], created.words[1:])
        return self._without_harmless(shell.effects)

    def _test_on_host(self, tests: Collection[FileTest]) -> dict[FileTest, bool]:
        return self._test({test: test[1] for test in tests})

    def _test_in_container(self, tests: Collection[FileTest]) -> dict[FileTest, bool]:
        """Outside the volumes, only the existence of a file can be asked for."""
        container = self._container
        if container is None:
            return {}
        paths = {test: host_path(test[1], container.created.mounts) for test in tests}
        results = self._test({test: path for test, path in paths.items() if path})
        for test, path in paths.items():
            if not path and container.id and test[0] in ("-f", "-e"):
                answers = self._ask(shlex.join(["ask_container_has", self._engine, container.id, test[1]]))
                if "exists" in answers:
                    results[test] = answers["exists"] == "yes"
        return results

    def _test(self, paths: Mapping[FileTest, str]) -> dict[FileTest, bool]:
        calls = []
        for number, (test, path) in enumerate(paths.items()):
            calls.append(sh(t"! test {test[0]:raw} {path} || answer {number:raw} yes"))
        answers = self._ask(*calls) if calls else {}
        return {test: str(number) in answers for number, test in enumerate(paths)}
