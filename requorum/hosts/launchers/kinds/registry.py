"""List the kinds of launcher."""

from collections.abc import Callable

from requorum.hosts.launchers.facts.observed import Launcher
from requorum.hosts.launchers.kinds.base import LauncherKind
lazy from requorum.hosts.launchers.kinds.commands import OperatorsCommands
lazy from requorum.hosts.launchers.kinds.container import PlainContainer
lazy from requorum.hosts.launchers.kinds.supervisord import Supervisord
lazy from requorum.hosts.launchers.kinds.unit import OwnUnit

# The lambdas keep the imports lazy.
KINDS: tuple[Callable[[], LauncherKind], ...] = (
    lambda: Supervisord(),
    lambda: OwnUnit(),
    lambda: OperatorsCommands(),
    lambda: PlainContainer(),
)
"""Each sees what those before it have recognized. A supervisor goes before the unit, in which it usually runs.

The inventory's commands then replace everything that was detected. A container is a launcher only if nothing else starts it.
"""


def list_kinds() -> list[LauncherKind]:
    return [create() for create in KINDS]


def kind_of(launcher: Launcher) -> LauncherKind:
    return next(kind for kind in list_kinds() if kind.name == launcher.kind)
