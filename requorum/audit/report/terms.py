"""The words for each procedure. They are here because a report is rendered from the journal alone."""

import re
from collections.abc import Iterable
from dataclasses import dataclass, replace


@dataclass(frozen=True, slots=True)
class Terms:
    noun: str
    done: str
    """The headline of a run that has succeeded."""
    no_return: str = "the member list changed"
    """The point of no return, as it follows the word "before"."""
    passed: str = "The member list has changed."
    not_passed: str = "The member list was not changed."
    backups: str = ""
    """What the backups cover, if the procedure replaces the data."""
    confirmed: str = "recovery"
    """What the operator is asked to confirm."""
    is_rollback: bool = False

    def rolled_back(self) -> Terms:
        return replace(self, done="ROLLED BACK", confirmed="abort", is_rollback=True)


RECOVERY = Terms("recovery", "RECOVERED")
RESTORE = Terms(
    "restore",
    "RESTORED",
    no_return="the restored cluster started",
    passed="The restored cluster has started.",
    not_passed="The restored cluster was not started.",
    backups="The configuration is backed up. Old data is moved aside, and not copied beforehand.",
)
REPLAY = replace(RESTORE, backups="Any old data is backed up before it is moved aside.")
REBUILD = replace(
    REPLAY,
    noun="rebuild",
    done="REBUILT",
    no_return="the rebuilt cluster started",
    passed="The rebuilt cluster has started.",
    not_passed="The rebuilt cluster was not started.",
)
REPAIR = Terms(
    "repair",
    "REPAIRED",
    no_return="its point of no return",
    passed="A change was made that cannot be undone.",
    not_passed="No change was made that cannot be undone.",
    confirmed="repair",
)
DRILL = Terms("drill", "DRILLED", confirmed="drill")
MEMBER_CHANGE = Terms("member change", "CHANGED", confirmed="member change")
MEMBER_CHANGE_NAME = "members"
"""The name under which markers and journals record a planned change of the members."""
TRIAL = Terms("trial", "TRIED", confirmed="trial")

KEPT = "Whatever the surviving data had is kept."
"""Follows a period in which writes may be missing."""

BY_HAND = "By hand, if etcd is a systemd service with its settings in an environment file and no separate WAL directory"
"""Introduces a step's commands. They are no record of the run, and fit no other deployment."""
_VARIABLES = {
    "NAME": "this member's name",
    "PEER_URL": "this member's peer URL",
    "CLIENT_URL": "this member's client URL",
    "DATA_DIR": "etcd's data directory",
    "CONF": "the file with etcd's settings",
    "BACKUP": "a directory for this recovery's backups",
    "SURVIVOR": "the survivor's client URL",
    "ALL": "the client URLs of all members, with commas between them",
    "MEMBERS": "NAME=PEER_URL for each member, with commas between them",
}


def explain_variables(commands: Iterable[str]) -> str:
    """Return a sentence for each shell variable that the operator has to set for a step's commands."""
    names = set(re.findall(r"\$(\w+)", "\n".join(commands)))
    return " ".join(f"${name} is {meaning}." for name, meaning in _VARIABLES.items() if name in names)


def display_name(name: str) -> str:
    """Return what a reader calls a host. Journals, plans and test IDs store the control node as `bastion`."""
    return "control node" if name == "bastion" else name
