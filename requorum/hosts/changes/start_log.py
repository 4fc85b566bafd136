"""Watch a start: notice a crash loop or an idle starter, and show why the start failed."""

from requorum.common.shell import assign, shell_script
from requorum.hosts.launchers.facts.process import IS_RUNNING
from requorum.hosts.launchers.facts.runtime import LOG
from requorum.offline.logs.errors import FATAL

FAILURES = 3
"""How often etcd must fail in the same way. A joiner may fail once or twice until every peer knows of it."""

_EXITED = "([Mm]ain|[Cc]ontrol) process exited, code="
"""systemd logs this even if etcd logs nothing, or logs to a file. `ExecStartPre` is a control process."""

_IDLE_SECONDS = 5
_KUBELET_IDLE_SECONDS = 30
"""The kubelet looks at its directory every 20 s."""

WATCH_LOG = (
    LOG
    + IS_RUNNING
    + shell_script("hosts/launchers/facts/starter.sh")
    + shell_script("hosts/changes/start_log.sh")
    + assign(start_log_fatal=FATAL, start_log_exited=_EXITED, start_log_repeats=FAILURES)
    + assign(start_log_idle=_IDLE_SECONDS, start_log_kubelet_idle=_KUBELET_IDLE_SECONDS)
)
"""Shell, to run just before the start.

`has_start_failed` succeeds if etcd is not running, and either has failed repeatedly since or is not being started. It reads
the logs at most once a second.
`show_failure` prints the reason on standard error.
"""
