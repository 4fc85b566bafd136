"""Read etcd's service log during a start: notice a crash loop, and show why the start failed."""

from __future__ import annotations

from requorum.common.shell import assign, shell_script
from requorum.hosts.launchers.facts.process import IS_RUNNING
from requorum.hosts.launchers.facts.runtime import LOG
from requorum.offline.logs.errors import FATAL

FAILURES = 3
"""How often etcd must fail in the same way. A joiner may fail once or twice until every peer knows of it."""

_EXITED = "[Mm]ain process exited, code="
"""systemd logs this even if etcd logs nothing, or logs to a file."""

WATCH_LOG = (
    LOG
    + IS_RUNNING
    + shell_script("hosts/changes/start_log.sh")
    + assign(start_log_fatal=FATAL, start_log_exited=_EXITED, start_log_repeats=FAILURES)
)
"""Shell, to run just before the start.

`keeps_failing` succeeds if etcd is not running and has failed repeatedly since. It reads the log at most once a second.
`show_failure` prints the reason on standard error.
"""
