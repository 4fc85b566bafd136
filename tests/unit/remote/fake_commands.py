"""A fake sudo, and a command that drops its connection."""

# Simulate a dropped connection: find the sshd process of this connection among the script's ancestors and kill it.
DROP_CONNECTION = """
pid=$$
while [ "$(cat /proc/$pid/comm)" != sshd ]; do pid=$(awk '/^PPid/ {print $2}' /proc/$pid/status); done
kill -9 $pid
"""

FAKE_SUDO = """
dir=$(mktemp -d); trap 'rm -r $dir' EXIT
cat > $dir/sudo <<'SUDO'
#!/bin/bash
{body}
SUDO
chmod +x $dir/sudo; PATH=$dir:$PATH /bin/bash -c "$SSH_ORIGINAL_COMMAND"; exit $?
"""
SUDO_ALLOWS = '[ "$1 $2" = "-n --" ] || exit 99; shift 2; RQ_SUDO=yes exec "$@"'
