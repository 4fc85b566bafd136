"""Quote etcd's last errors in a failure, so that the operator need not log in to find them."""

from __future__ import annotations

from contextlib import suppress
from dataclasses import replace

from requorum.audit.journal.file import JournalError
from requorum.engine.run import Run
from requorum.facts.machine import activity
from requorum.plugin.steps.failure import Failure
from requorum.remote import RemoteError
from requorum.remote.recording import recorded_errors


def with_logged_errors(failure: Failure, run: Run) -> Failure:
    """Add the errors in the host's service log, if the failure's advice has the command that shows that log."""
    facts, errors = run.reached.get(failure.host), list[str]()
    if facts is not None and facts.advisor.log_command(facts) in failure.advice:
        with suppress(RemoteError, JournalError):  # The failure itself matters more.
            log = run.remotes[facts.name].run(activity.ERRORS_COMMAND, seconds=15).stdout
            errors = [one for one in activity.parse_errors(recorded_errors(log)) if one not in failure.found]
    quoted = "\n  ".join(
        ["These are the last errors in etcd's service log. Some may be from before this step:", *errors]
    )
    return replace(failure, details=(*failure.details, quoted)) if errors else failure
