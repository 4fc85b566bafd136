"""Edit a Compose project, and read the advice about it."""

from tests.rehearsal.helpers.runbook_runs import Done

AS_YAML = r"""settings=$(cat /proc/$(pidof etcd)/{environ,cmdline} | xargs -0 -n1 printf '%s\n' |
  sed -nE 's/^(ETCD_|--)([^=]*)=(.*)/\L\2\E: \3/p' | tr _ -)
tls='(cert-file|key-file|trusted-ca-file|client-cert-auth)'
grep -vE "$tls" <<< "$settings"
echo client-transport-security:; sed -nE "s/^$tls/  &/p" <<< "$settings"
echo peer-transport-security:; sed -nE "s/^peer-$tls/  \1/p" <<< "$settings" """
"""Shell: prints the settings of the running etcd as its YAML file."""


def advised(done: Done, start: str) -> str:
    """Return the first command in the output that begins with these words."""
    commands = [line.strip() for line in done.output.splitlines() if line.strip().startswith(start)]
    assert commands, done.output
    return commands[0]
