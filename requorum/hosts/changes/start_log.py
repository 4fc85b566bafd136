"""Read etcd's service log during a start: notice a crash loop, and show why the start failed."""

from __future__ import annotations

from requorum.hosts.facts.machine.process import IS_RUNNING
from requorum.hosts.launchers.facts.runtime import LOG
from requorum.offline.logs.errors import FATAL

FAILURES = 3
"""How often etcd must fail in the same way. A joiner may fail once or twice until every peer knows of it."""

_EXITED = "[Mm]ain process exited, code="
"""systemd logs this even if etcd logs nothing, or logs to a file."""

WATCH_LOG = rf"""{LOG}{IS_RUNNING}
log_since=$(date +%s) log_read=$SECONDS failures=
logged() {{  # prints the lines of this start that match $1, so that an earlier failure is not blamed
  local at text
  timed_log 2000 2>/dev/null | grep -aE "$1" | tail -n 12 | while read -r at text; do
    [ "$(date -d "$at" +%s 2>/dev/null || echo 0)" -lt $log_since ] || printf '%s\n' "$at $text"
  done
}}
keeps_failing() {{
  [ $SECONDS -gt $log_read ] && ! etcd_lives || return 1
  # The lines are collected, because a pod's log may have only its newest container.
  failures=$({{ echo "$failures"; logged '{FATAL}|{_EXITED}'; }} | sort -u)
  log_read=$SECONDS
  local count
  read -r count _ < <(tr -d 0-9 <<< "$failures" | sort | uniq -c | sort -rn)
  [ "$count" -ge {FAILURES} ]
}}
show_failure() {{
  local fatal
  fatal=$({{ echo "$failures"; logged '{FATAL}'; }} | grep -aE '{FATAL}' | sort -u | tail -n 4)
  if [ -n "$fatal" ]; then
    echo "etcd exited with this error:"
    sed -E 's/^[^ ]+ ([^ ]+ [^ ]+\[[0-9]+\]: )?//' <<< "$fatal"
  else
    echo "etcd did not become ready. These are the last errors and lines of its service log:"
    etcd_log 400 2>&1 | grep -aiE 'panic:|fatal|no space|denied|cannot|error' | tail -n 8
    etcd_log 8
  fi >&2
}}
"""
"""Shell, to run just before the start.

`keeps_failing` succeeds if etcd is not running and has failed repeatedly since. It reads the log at most once a second.
`show_failure` prints the reason on standard error.
"""
