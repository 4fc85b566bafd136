"""List the kinds of launcher."""

from pkgutil import resolve_name

from requorum.hosts.launchers.facts.observed import Launcher
from requorum.hosts.launchers.kinds.base import LauncherKind

KINDS = (
    "requorum.hosts.launchers.kinds.supervisord:Supervisord",
    "requorum.hosts.launchers.kinds.unit:OwnUnit",
    "requorum.hosts.launchers.kinds.commands:OperatorsCommands",
    "requorum.hosts.launchers.kinds.container:PlainContainer",
)
"""Each sees what those before it have recognized. A supervisor goes before the unit, in which it usually runs.

The inventory's commands then replace everything that was detected. A container is a launcher only if nothing else starts it.
"""


def list_kinds() -> list[LauncherKind]:
    return [resolve_name(place)() for place in KINDS]


def kind_of(launcher: Launcher) -> LauncherKind:
    return next(kind for kind in list_kinds() if kind.name == launcher.kind)
