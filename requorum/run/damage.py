"""What to say about the damaged database of a member from which the others get their data."""

from requorum.common import invocation
from requorum.common.consent import LossKind, flags_for
from requorum.common.problems import Problem
from requorum.common.wording import command, lines
from requorum.etcd.snapshot import RESCUE
from requorum.etcd.versions import capabilities


def describe_skipped_write(version: str) -> str:
    """Return why a database of this etcd may lack a write that its WAL has; empty if it cannot.

    A comparison with the WAL finds a missing put. It cannot find a deletion or a conditional write, which may have failed.
    """
    if not capabilities(version).saves_index_early:
        return ""
    return f"If etcd {version} was ever killed, its database may lack the write that it was applying."


def describe_damaged_source(name: str, damage: str, last_resort: str = "", *, may_be_copied: bool = False) -> Problem:
    """Return the problem for what `inspect` has found. `last_resort` says how to go on with the damage, if that is possible."""
    copies = "Any member that has joined may have copied it." if may_be_copied else "No other member has copied it."
    summary = f"Its database is damaged, so clients may read wrong values. {copies} {damage}"
    remedy = lines(
        "A rescue rebuilds the cluster with the values in the WAL, and shows any loss before it asks.",
        "It discards v2 keys, and writes that arrive while it runs. Stop the clients, and run:",
        command(invocation.command("recovery", to_revision=RESCUE, adding=flags_for(LossKind.REBUILD))),
        last_resort,
    )
    return Problem("data-damaged", name, summary, remedy)
