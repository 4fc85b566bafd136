"""Log in to the hosts of a group when a site step needs them. The survey leaves them alone."""

import threading
from concurrent.futures import Future

from requorum.common.threads import start_daemon
from requorum.hosts.recovery.run import Run
from requorum.plugin.steps.definition import Step
from requorum.plugin.steps.step import precondition

_DIALLING = threading.Lock()
"""The hosts of a parallel step get here at the same time."""


class _Logins(dict[tuple[Step, str], Future[None]]):
    """The attempt to log in for each step and host. A later step tries again."""


def log_in(run: Run, step: Step, host: str) -> None:
    """Raise StepFailedError unless Requorum can log in to a host that is only in a group.

    All such hosts of the step are dialled at once, so that those that are down cost one timeout together.
    """
    with _DIALLING:
        logins = run.resource(_Logins, lambda _: _Logins())
        for name in (host, *run.hosts(step.on)):  # A pending step may be on a host that has left its group.
            if name in run.inventory.group_host_names and (step, name) not in logins:
                logins[step, name] = start_daemon(run.remotes[name].connect)
    with precondition("Requorum can log in to the host"):
        logins[step, host].result()
