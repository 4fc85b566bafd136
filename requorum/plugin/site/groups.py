"""The inventory's groups, as site steps see them.

Invariant: a host that is only in a group never blocks a recovery by being unreachable.
"""

from dataclasses import replace

from requorum.common.problems import Problem
from requorum.common.wording import as_sentence
from requorum.inventory import Inventory
from requorum.plugin.options import usage_error
from requorum.plugin.steps.definition import SiteRoles
from requorum.remote.errors import DeadlineError, RemoteError
from requorum.run.executor import ChangeStoppedError

UNREACHABLE = "group-host-unreachable"
"""The code of a failure that does not block, whatever its step has declared."""


def add_groups(roles: SiteRoles, inventory: Inventory) -> SiteRoles:
    """Return the roles with one more for each group. Raises UsageError if a group has the name of a role."""
    for group in inventory.groups:
        if group.upper() in roles.by_name or group in roles.by_name.values():
            raise usage_error(
                "The inventory is invalid. Nothing was changed.",
                f'{inventory.path}: groups.{group} has the name of a role, so on="{group}" could mean either.',
                f"Rename the group, for example to my_{group}.",
            )
    return replace(roles, by_name={**roles.by_name, **{group: group for group in inventory.groups}})


def find_unreachable(error: BaseException, inventory: Inventory) -> tuple[Problem, ...]:
    """Return a problem if an error means that a host which is only in a group cannot be reached."""
    cause = error.__cause__ if isinstance(error, ChangeStoppedError) else error
    if not isinstance(cause, RemoteError) or cause.host not in inventory.group_host_names:
        return ()
    if isinstance(cause, DeadlineError):
        return ()  # The host itself has ended the command, so it is up.
    summary = f"Requorum cannot reach this host of a group: {as_sentence(cause.found)}"
    return (Problem("group-host-unreachable", cause.host, summary, as_sentence(cause.advice)),)
