"""The names by which steps and plan files say where something runs."""

from collections.abc import Callable, Collection

CONTROL_NODE = "bastion"
"""The host name of the machine that runs Requorum, as stored in step ids and journals."""

# Roles in a plan file
MEMBER = "member"
FENCED = "fenced"
REJOINS = "rejoins"
RESTORED = "restored"
STALE = "stale data"

REPAIR_ROLE = "repair "
"""In plan.json, the hosts of a repair have this role, followed by its name."""


class LocalRole(str):
    """A role that is defined beside its steps, with a function that selects its hosts."""

    name: str
    select: Callable[..., Collection[str]]
