"""Move the members of a `supervisord` lab to Debian's runit, a launcher that Requorum does not recognize."""

from lab import layouts, supervisord

PACKAGE = "runit"
START = "sv up kv"
STOP = "sv down kv"

CONVERT = rf"""set -e
process=/proc/$({layouts.MEMBER_PIDS})
mkdir -p /etc/sv/kv/env /etc/service && cd /etc/sv/kv
tr '\0' '\n' < $process/cmdline > command
tr '\0' '\n' < $process/environ | sed -n 's/^\(ETCD_\w*\)=/\1 /p' | while read -r name value; do echo "$value" > env/$name; done
install /dev/stdin run <<END
#!/bin/sh
cd $(readlink $process/cwd)
exec chpst -u $(stat -c %U $process) -e /etc/sv/kv/env \$(cat /etc/sv/kv/command) 2> /dev/null
END
rm {supervisord.CONFIG} && supervisorctl update
kill -KILL ${{process#/proc/}} || true
ln -s /etc/sv/kv /etc/service/kv
systemd-run --unit=runsvdir runsvdir /etc/service
"""
"""A shell script for a host whose etcd is running. The service computes its command and keeps no log."""
