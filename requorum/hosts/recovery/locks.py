"""The lock on each host that keeps two runs from changing one cluster, even from different control nodes."""

from collections.abc import Iterable, Mapping
from functools import partial

from requorum.audit.journal.records import ChangeEnded
from requorum.common.threads import read_each
from requorum.hosts.diagnosis.verdict.dataless import is_dataless
from requorum.hosts.diagnosis.verdict.postponed import left_out_hosts
from requorum.hosts.facts.client_host import AnyFacts
from requorum.hosts.facts.marker import PATH, marker_test
from requorum.hosts.facts.without_member import hosts_without_member
from requorum.hosts.recovery.run import Run
from requorum.remote import RemoteError, harmless
from requorum.remote import lock as hostlock
from requorum.remote.answers import NOT_UNDERSTOOD, parse_answer
from requorum.remote.control_lock import LockedError
from requorum.remote.lock import HostLock


def share_host_locks(run: Run) -> None:
    """Keep the locks that the controller has taken on the hosts, in a worker."""
    if run.acts:
        _keep_locks(run, [*run.all_reached, *hosts_without_member(run.survey)])


def holders(run: Run, breaking: str = "") -> dict[str, list[str]]:
    """Return the hosts that other runs have locked, by description of the run. The run `breaking` is left out."""
    hosts_by_holder: dict[str, list[str]] = {}
    for name, facts in run.all_reached.items():
        if facts.lock.alive and facts.lock.run != breaking and facts.lock.token != run.token:
            hosts_by_holder.setdefault(facts.lock.description, []).append(name)
    return hosts_by_holder


def locked_by(run: Run, name: str) -> bool:
    return any(facts.lock.alive and facts.lock.run == name for facts in run.all_reached.values())


def refuse_if_locked(run: Run, breaking: str) -> None:
    """Raise LockedError if another run holds a host's lock or is applying a change there. `breaking` is as in `holders`."""
    if others := holders(run, breaking):
        first = run.all_reached[next(iter(others.values()))[0]].lock.run
        lines = [f"Another run is in progress on {', '.join(hosts)}: {holder}." for holder, hosts in others.items()]
        if breaking and not locked_by(run, breaking):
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


def lock_all_hosts(run: Run) -> None:
    """Lock every host that responds, unless this run has done so. Raises LockedError or RemoteError."""
    if not run.has_all_locks:
        lock_hosts(run, run.all_reached)
        _lock_hosts_without_member(run)
        run.has_all_locks = True


def _lock_hosts_without_member(run: Run) -> None:
    """Lock the hosts on which the run only stops a launcher. The survey has not read their locks."""

    def read_lock(name: str) -> HostLock:
        output = run.remotes[name].batch({"lock": harmless(hostlock.COMMAND)})["lock"]
        return parse_answer(name, output, hostlock.parse, "the state of its lock", NOT_UNDERSTOOD, RemoteError)

    locks = read_each(hosts_without_member(run.survey), read_lock)
    for name, lock in locks.items():
        if lock.alive and lock.token != run.token and lock.run != run.request.break_lock:
            raise LockedError(
                f"Another run is in progress on {name}: {lock.description}.",
                f"Wait for that run to finish. Only if its control node is dead, add `--break-lock {lock.run}`.",
            )
    _claim_locks(run, locks)


def lock_hosts(run: Run, reached: Mapping[str, AnyFacts]) -> None:
    """Lock these hosts, provided that their locks are as surveyed. Raises LockedError or RemoteError."""
    _claim_locks(run, {name: facts.lock for name, facts in reached.items()})


def _claim_locks(run: Run, locks: Mapping[str, HostLock]) -> None:
    def claim(name: str) -> str | None:
        try:
            return run.remotes[name].hold(hostlock.claim(run.owner, locks[name].line))
        except RemoteError:
            # Without its lock, a host refuses every change. The first step there fails, and leaves it out.
            if _can_do_without(run, name):
                return None
            raise

    replies = {name: reply for name, reply in read_each(locks, claim).items() if reply is not None}
    for name, reply in replies.items():
        status, _, rest = reply.partition(" ")
        if status == hostlock.BUSY:
            raise LockedError(f"Another run is still applying a change on {name}.", "Run the same command again.")
        if status != hostlock.TAKEN:
            raise LockedError(
                f"The lock on {name} has changed since the survey. It belongs to {hostlock.parse(rest).description}.",
                "Run the same command again to repeat the survey.",
            )
    _keep_locks(run, replies)


def _can_do_without(run: Run, name: str) -> bool:
    diagnosis = run.diagnosis
    if diagnosis is None or not diagnosis.acts or name not in run.reached:
        return False
    return is_dataless(diagnosis, run.reached[name]) and (diagnosis.down or name in left_out_hosts(diagnosis))


def _keep_locks(run: Run, names: Iterable[str]) -> None:
    """Reclaim a host's lock after every reconnect, because the process that held it may have ended too."""

    def claim_again(host: str) -> str:
        return hostlock.claim_again(run.owner, still_active_test(run, host))

    for name in names:
        run.remotes[name].keep_lock(partial(claim_again, name))


def still_active_test(run: Run, host: str) -> str:
    """Return a shell condition that fails if the host's marker shows that another run has ended this recovery.

    A run that was suspended (laptop lid, Ctrl-Z) may wake up to find its work done and the lock cleared by a reboot.
    The journal shows which markers this run has written and removed, in any of its processes. If there has never been
    a marker, nothing can be established and the condition fails.
    """
    markers = {name: facts.marker.recovery for name, facts in run.reached.items() if facts.marker}
    for change in (entry.record for entry in run.journal.entries()):
        if isinstance(change, ChangeEnded) and PATH in (change.writes, change.removes):
            written = change.writes == PATH and change.result in ("done", "held")
            markers[change.host] = run.recovery if written else ""
    if not markers:
        return "false"
    return marker_test(markers[host]) if markers.get(host) else "true"
