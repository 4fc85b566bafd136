"""Explain why a command did not start on a host, and what to do about it."""

from __future__ import annotations

import re

from requorum.remote import script as wire
from requorum.remote.credentials import BECOME_PASSWORD_VARIABLE
from requorum.remote.endpoint import Host
from requorum.remote.errors import RemoteError, SudoRefusedError
from requorum.remote.sudo import uses_sudo

# These must not match a command that sudo itself cannot find: `sudo: flock: command not found`.
_NO_SUDO = re.compile(r"\bsudo: (command )?not found")  # the wording of bash and of dash
_SUDO_REFUSED = re.compile(r"^(?!.*command not found).*(sudo|sorry|password)", re.IGNORECASE)
_PASSWORD_NEEDED = re.compile(r"(password|authentication) is required")  # the wording of sudo and of sudo-rs


def not_started(host: str, found: str, advice: str) -> RemoteError:
    """Return the error for a command that did not start."""
    return RemoteError(host, expected="the command to start", found=found, advice=advice)


def lock_lost_error(host: str, found: str) -> RemoteError:
    """Return the error for a lost host lock. `found` describes the run that has it, or is empty after a reboot."""
    advice = "Wait for that run to end, then repeat the command."
    if not found:
        found = "no lock since the host rebooted; another run may have finished the recovery in the meantime"
        advice = "Repeat the command. Requorum inspects the hosts again."
    return RemoteError(host, expected="this run to hold the host lock", found=found, advice=advice)


def lock_failed_error(host: str, errors: str) -> RemoteError:
    """Return the error for a claim of the host lock that ended without a reply."""
    advice = f"Check that root can create and write to {wire.LOCK}, then repeat the command."
    if not errors:
        errors, advice = "no reply", "Repeat the command."
    return RemoteError(host, expected="to take the host lock", found=errors, advice=advice)


def busy_error(host: str) -> RemoteError:
    """Return the error for a change, of any run, that keeps the lock file locked for too long."""
    found = f"another change still running on this host after {wire.LOCK_SECONDS} s"
    advice = f"Repeat the command when that change has ended. To find it, run this on the host:\nlslocks -u | grep {wire.LOCK}"
    return not_started(host, found, advice)


def explain_start_failure(host: Host, exit_code: int, output: str, user: str) -> RemoteError:
    """Return the error that fits the wrapper's output: sudo refused, or the shell lacks something."""
    if uses_sudo(host) and _NO_SUDO.search(output):
        advice = "Install sudo on the host, or log in as root (`ssh: {user: root, sudo: false}` in the inventory)."
        if host.is_local:
            advice = "Run Requorum as root, or install sudo."
        return SudoRefusedError(host.name, expected="sudo on the host", found=output, advice=advice)
    if uses_sudo(host) and _SUDO_REFUSED.search(output):
        advice = f"Log in as root, or add this line to a file in /etc/sudoers.d/:\n{user} ALL=(root) NOPASSWD: ALL"
        expected = f"sudo to run commands as root for {user}"
        if _PASSWORD_NEEDED.search(output):
            advice = (
                f"Give the sudo password with --ask-become-pass, or in the variable {BECOME_PASSWORD_VARIABLE}.\n"
                f"Or add this line to a file in /etc/sudoers.d/:\n{user} ALL=(root) NOPASSWD: ALL"
            )
        elif "tty" in output:
            advice = (
                "Requorum uses no terminal, because that would mix stdout and stderr.\n"
                f"Add this line to a file in /etc/sudoers.d/:\nDefaults:{user} !requiretty"
            )
        if host.is_local:
            advice += "\nOr run Requorum itself as root."
        return SudoRefusedError(host.name, expected=expected, found=output, advice=advice)
    advice = f"Log in as {user} and check that the login shell is a POSIX shell and that bash, timeout and flock exist."
    return not_started(host.name, f"exit code {exit_code} before it started: {output}", advice)
