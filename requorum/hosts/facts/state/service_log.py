"""Read the service log of a host's member: its crashes, the errors of its present process, and its contact with its peers."""

import re

from requorum.common.shell import call, sh, shell_script
from requorum.hosts.launchers.facts.process import IS_RUNNING, Process
from requorum.hosts.launchers.facts.runtime import LOG
from requorum.offline.logs import contact
from requorum.offline.logs.causes import MEASURED_ON_HOSTS, LoggedCause, find_logged_causes
from requorum.offline.logs.errors import CRASH_LINES, SLACK_SECONDS, list_last_messages, timed_lines
from requorum.remote.probes.pod_log import LOG_MATCHES

CRASH_COMMAND = f"""#: the last fatal error in etcd's service log
{LOG}{IS_RUNNING}
! etcd_lives 120 || exit 0
changed=$(stat -Lc %Z "$etcd_data_dir"/member{{,/snap,/snap/db}} "$etcd_wal_dir"/{{,*.wal}} 2>/dev/null | sort -n | tail -n 1)
! etcd_lives || changed=  # the next start in a crash loop has touched the files
echo "${{changed:-0}}"
timed_log 3000 2>/dev/null | grep -aE -A 16 '{CRASH_LINES}' | tail -n 60 | cut -c 1-800
true
"""

_LAST_LINES = "--- last lines ---"
ERRORS_COMMAND = (
    f"#: the last errors in etcd's service log\n{LOG}"
    + shell_script("hosts/facts/state/last_errors.sh")
    + call("print_last_errors", _LAST_LINES)
)
"""Prints the time and the uptime, the errors, and then the last lines of any level.

Slow requests are left out, because their lines contain keys. The errors also omit the connections that a probe has
closed, and the warnings of every ordinary start.
"""
_SENDER = re.compile(r"\S+ \S+ \S+\[(\d+)\]: ")

LINES = 50_000
"""How many of the newest lines are searched for the leader. A member without one logs several lines per second."""
CONTACT_COMMAND = sh(
    t"#: the elections, connections and stops in etcd's service log\n{LOG:raw}{LOG_MATCHES:raw}"
    t"logged_matches {LINES:raw} {contact.LINES} {contact.FREQUENT_LINES}\ntrue\n"
)


def parse_errors(output: str, process: Process | None = None) -> tuple[str, ...]:
    """Return the last few messages in the output of ERRORS_COMMAND that differ in more than their numbers.

    With `process`, only its own lines count.
    """
    clocks, _, log = output.partition("\n")
    log, _, _ = log.partition(f"{_LAST_LINES}\n")
    if process is not None:
        log = _select_own_lines(log, process, clocks)
    return list_last_messages(log)


def parse_causes(output: str, process: Process) -> tuple[LoggedCause, ...]:
    """Return the causes that a process names in its last lines, from the output of ERRORS_COMMAND."""
    clocks, _, log = output.partition("\n")
    _, _, last_lines = log.partition(f"{_LAST_LINES}\n")
    own_lines = _select_own_lines(last_lines, process, clocks)
    return find_logged_causes((text for _, text in timed_lines(own_lines)), without=MEASURED_ON_HOSTS)


def sender_of(line: str) -> int | None:
    """Return the ID of the process that has logged a line of the journal; None for any other line."""
    sender = _SENDER.match(line)
    return int(sender[1]) if sender else None


def _select_own_lines(log: str, process: Process, clocks: str) -> str:
    """Return the lines that a process has logged. Under a container engine or a wrapper, only their time shows that."""
    try:
        now, uptime = map(float, clocks.split())
    except ValueError:
        return ""
    started = now - process.age(uptime)
    with_own_id = []
    since_start = []
    for line in log.splitlines():
        at, _ = next(timed_lines(line), (0.0, ""))
        pid = sender_of(line)
        if pid == process.pid and at >= started - SLACK_SECONDS:
            with_own_id.append(line)
        elif pid != 1 and at > started:
            since_start.append(line)
    return "\n".join(with_own_id or since_start)
