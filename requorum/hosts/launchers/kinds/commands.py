"""The inventory's `start_command` and `stop_command`, which may be anything."""

from dataclasses import replace

from requorum.common.shell import sh
from requorum.hosts.launchers.facts.observation_commands import Started
from requorum.hosts.launchers.facts.observed import START_OUTPUT, Launcher
from requorum.hosts.launchers.kinds.base import LauncherKind
from requorum.hosts.launchers.kinds.search import Recognized, Search, is_named, read_definition


class OperatorsCommands(LauncherKind):
    name = "commands"

    def recognize(self, search: Search, choices: list[Recognized]) -> list[Recognized]:
        """The commands replace what was detected, but take over the log and the definition of what they start."""
        given = search.clues.given
        if not given.start_command:
            return choices
        phrase = "the inventory's start command"
        launcher = Launcher(self.name, phrase, given.start_command, given.stop_command, has_operators_commands=True)
        start = Started(given.start_command)
        related = [choice for choice in choices if _is_related(search, choice)]
        if len(related) == 1:
            inner = related[0]
            launcher = replace(launcher, unit=inner.launcher.unit, log_files=inner.launcher.log_files)
            definition = read_definition(search.discovered, inner.launcher.files, [start, *inner.commands])
            definition = replace(definition, text=f"{definition.text}\n{inner.text}")
        else:
            definition = read_definition(search.discovered, (), [start])
        return [replace(Recognized.of(launcher, definition), may_hide_container=True)]

    def detached_start_command(self, launcher: Launcher, directory: str) -> str:
        return sh(t"(cd {directory} && setsid bash -c {launcher.start} < /dev/null >> {START_OUTPUT:raw} 2>&1 &)")


def _is_related(search: Search, choice: Recognized) -> bool:
    """Return whether the start command appears to start etcd through a launcher that was detected."""
    unit = choice.launcher.unit
    if choice.is_behind_start_command or search.discovered.runs_in(unit):
        return True
    return is_named(search.discovered, unit, search.clues.named_unit)
