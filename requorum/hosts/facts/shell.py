"""Bash snippets that several commands share. They run on the host, with the variables of `hosts.launchers.facts.preamble`."""

from requorum.common.shell import shell_script
from requorum.hosts.launchers.facts.runtime import TOOL
from requorum.remote.probes.names import NAMES

VALID = shell_script("hosts/facts/pki/valid.sh")
"""Defines `valid FILE`, for `-CAfile`. Of two CAs with one name and key, OpenSSL 1.0.2 uses the first, even if expired."""

IS_SIGNED = VALID + shell_script("hosts/facts/pki/same_subject.sh") + shell_script("hosts/facts/pki/is_signed.sh")
"""Defines `is_signed CAS CERTIFICATE`. It reads the output, because 1.0.2 exits with 0 for any self-signed certificate."""

CTL = TOOL + NAMES + IS_SIGNED + shell_script("hosts/facts/ctl.sh")
"""Shell: `ctl ARGUMENTS...` runs etcdctl with the v3 API. Set PATIENCE to override the timeout."""

NEEDED = shell_script("hosts/facts/system_directories.sh")
"""Shell: `needed_in DIRECTORY [MORE...]` prints the system directories that moving DIRECTORY's content would affect.

No output means that the move is safe.
"""

WITHOUT_KEYS = r"""
without_keys() { sed '/-----BEGIN .*PRIV.* KEY-----/,/-----END .*PRIV.* KEY-----/d' -- "$1" 2>/dev/null; }
"""
"""Shell: `without_keys FILE` prints a PEM file without any private key, which must not leave the host."""


def is_begun(note: str) -> str:
    """Return a shell test for whether a pending-restart file has its execute bit set, which means that the restart began.

    It reads the mode because `test -x` always fails on a file system mounted noexec.
    """
    return f"[[ -e {note} && $(stat -c %A {note}) = ???x* ]]"
