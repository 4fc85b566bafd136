"""The host lock, which keeps two runs from changing one host. This module builds and parses text; it does no I/O.

The lock is a file with one line that identifies the run and its holder. The holder is a process on the host that lives
as long as the run's SSH connection, however that ends. A lock without a running holder is free. A run that reconnects
reclaims the lock before anything else.

The file is locked with flock while a change is applied and while a run claims it. Every change first checks that the
line still belongs to its own run.
"""

from dataclasses import dataclass

from requorum.common.shell import call, sh, shell_script

PATH = "/run/lock/requorum.lock"
HOURS = 12
"""The longest that a holder runs. A connection can appear open for a long time after the control node loses power."""
WAIT_SECONDS = 60
"""How long a change or a claim waits for another change on the host."""

TAKEN, OTHER, BUSY = "taken", "other", "busy"
"""The replies of `claim`: the lock is now ours; its line is not the expected one; another change is still running."""
LOST = "requorum: lock-lost:"
"""The token that `guard` prints when it refuses a change. It is parsed, not shown."""
RUN_PREFIX = "run "
"""Follows `LOST` if another run has the lock. Without it the lock is free."""

IS_RUNNING = shell_script("remote/is_running.sh")
"""Defines the shell function `is_running PID START_TIME`."""


@dataclass(frozen=True, slots=True)
class Owner:
    """The run that claims a lock. `token` is unique to the run, and `since` is in UTC."""

    token: str
    run: str
    operator: str
    since: str


@dataclass(frozen=True, slots=True)
class HostLock:
    line: str
    """The content of the lock file."""
    alive: bool
    """Whether the holder process is running."""
    busy: bool
    """Whether a change is being applied right now."""

    @property
    def token(self) -> str:
        """The token of the last run that claimed the lock; empty if none has since the host booted."""
        return self._field(0)

    @property
    def run(self) -> str:
        """The ID of the last run that claimed the lock; empty if none has since the host booted."""
        return self._field(4)

    @property
    def description(self) -> str:
        """The run, its operator and its start time (UTC), for messages."""
        return f"run {self.run} by {self._field(5)}, since {self._field(3)}" if self.run else "no run"

    def _field(self, number: int) -> str:
        fields = self.line.split(" ", 5)
        return fields[number] if len(fields) == 6 else ""


FREE = HostLock("", alive=False, busy=False)

COMMAND = (
    "#: read the host lock\n" + IS_RUNNING + shell_script("remote/lock_state.sh") + call("print_host_lock", PATH) + "\n"
)
"""Prints the state of the lock. It changes nothing."""


def parse(output: str) -> HostLock:
    """Parse the output of `COMMAND`. Empty output means a free lock. Raises ValueError for invalid output."""
    if not output.strip():
        return FREE
    busy, _, rest = output.rstrip("\n").partition(" ")
    alive, _, line = rest.partition(" ")
    if {busy, alive} - {"yes", "no"}:
        raise ValueError(f"expected the state of {PATH}, found {output[:200]!r}")
    return HostLock(line, alive=alive == "yes", busy=busy == "yes")


def claim(owner: Owner, expected: str) -> str:
    """Return a script that takes the lock if its line still equals `expected`.

    The script kills the previous holder, prints its reply and becomes the new holder, until its standard input closes.
    """
    return _claim_script(owner, sh(t'[ "$line" = {expected} ]'))


def claim_again(owner: Owner, still_active: str) -> str:
    """Return a script that reclaims the lock after a lost connection, unless another run has taken it.

    A reboot clears the lock, which then cannot show whether another run finished the recovery in the meantime. In that
    case the shell test `still_active` decides: it must fail if this run's work is over.
    """
    return _claim_script(owner, f'[ "${{line%% *}}" = {owner.token} ] || {{ [ -z "$line" ] && {still_active}; }}')


def _claim_script(owner: Owner, condition: str) -> str:
    functions = IS_RUNNING + shell_script("remote/lock_claim.sh") + f"may_claim_lock() {{\n{condition}\n}}\n"
    description = f"{owner.since} {owner.run} {owner.operator}"
    return functions + call("claim_host_lock", PATH, WAIT_SECONDS, owner.token, description, TAKEN, OTHER, BUSY) + "\n"


def guard(token: str, path: str) -> str:
    """Return a shell snippet that ends a change unless this run has the lock. The caller must hold the flock."""
    return (
        f"{{ read -r rq_token rq_pid rq_start rq_since rq_run rq_operator < {path}; }} 2>/dev/null; "
        f'[ "$rq_token" = {token} ] || '
        f'{{ echo "{LOST} ${{rq_run:+{RUN_PREFIX}$rq_run by $rq_operator, since $rq_since}}" >&2; exit 1; }}'
    )
