"""Refuse to act while another run is working on the same hosts."""

from __future__ import annotations

from requorum.engine.lock import LockedError
from requorum.engine.run import Run
from requorum.remote import lock as hostlock


def refuse_if_locked(run: Run, breaking: str) -> None:
    """Raise LockedError if another run holds a host's lock or is applying a change there.

    Args:
        breaking: the run named by `--break-lock`, whose locks do not count; empty if there is none.
    """
    holders = run.holders(breaking)
    if holders:
        first = run.all_reached[next(iter(holders.values()))[0]].lock.run
        lines = [f"Another run is in progress on {', '.join(hosts)}: {holder}." for holder, hosts in holders.items()]
        if breaking and not run.locked_by(breaking):
            lines.append(f"Run {breaking}, named by --break-lock, holds no lock.")
        raise LockedError(
            "\n".join(lines),
            "Wait for that run to finish, or stop it with Ctrl-C on its control node.\n"
            f"Only if that control node is dead, add `--break-lock {first}`.",
        )
    busy = [name for name, facts in run.all_reached.items() if facts.lock.busy]
    if busy:
        raise LockedError(
            f"A change started by a killed run is still running on {', '.join(busy)}.",
            "Wait for it to finish, then run the same command again. To see its process, run this on the host:\n"
            f"  lslocks -u | grep {hostlock.PATH}",
        )
