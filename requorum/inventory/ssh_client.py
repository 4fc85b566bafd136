"""Ask the OpenSSH client for the settings that it would use for a name (`ssh -G`). No host is contacted."""

import os
import pwd
import subprocess
import tempfile
import time
from collections.abc import Mapping, Sequence
from contextlib import suppress
from pathlib import Path

from requorum.common.process import run_detached

SYSTEM_CONFIG = Path("/etc/ssh/ssh_config")

Options = Mapping[str, tuple[str, ...]]
"""The output of `ssh -G`: the values of each keyword, which is in lower case."""

_UNSET_USER = "requorum-unset"


class SshConfigError(Exception):
    """The SSH settings for a host could not be determined. The fields are shown to the operator."""

    def __init__(self, expected: str, found: str, advice: str) -> None:
        super().__init__(expected, found, advice)
        self.expected, self.found, self.advice = expected, found, advice


def account_home() -> Path | None:
    """Return the home directory in the passwd entry, which is the one that ssh uses; None if there is no entry."""
    try:
        return Path(pwd.getpwuid(os.getuid()).pw_dir)
    except KeyError:
        return None


def home() -> Path:
    """Return the directory that `~` stands for: $HOME if it contains .ssh, and otherwise the account's."""
    given = Path(os.path.expanduser("~"))
    return given if os.path.isdir(given / ".ssh") else account_home() or given


def _other_config() -> Path | None:
    """Return $HOME/.ssh/config if it is readable and ssh would not find it by itself."""
    file = home() / ".ssh/config"
    return file if home() != account_home() and os.access(file, os.R_OK) else None


def effective(name: str, arguments: Sequence[str], deadline: float) -> Options:
    """Return the settings for `ssh ARGUMENTS NAME`. `deadline` is a `time.monotonic` value. Raises SshConfigError."""
    config = _other_config()
    if account_home() is None and config is None:
        return {}  # ssh refuses to start for a uid without a name (`docker run -u 1234`), and there is nothing to read
    return _run(name, [*(("-F", str(config)) if config else ()), *arguments], deadline)


def sets_user(name: str, arguments: Sequence[str], deadline: float) -> bool:
    """Return whether ssh_config has a User for this name.

    `ssh -G` prints the local user if it has none. So the files are read once more, followed by a User of last resort.
    """
    config = _other_config()
    includes = "".join(
        f'Include "{file}"\n' for file in ([config] if config else [home() / ".ssh/config", SYSTEM_CONFIG])
    )
    for criteria in ("final all", "all"):  # old clients have no final pass
        with tempfile.NamedTemporaryFile("w", prefix="requorum-") as file, suppress(SshConfigError):
            file.write(f"{includes}Match {criteria}\nUser {_UNSET_USER}\n")
            file.flush()
            return _run(name, ["-F", file.name, *arguments], deadline).get("user") != (_UNSET_USER,)
    return False


def _run(name: str, arguments: Sequence[str], deadline: float) -> Options:
    by_hand = f"To see how ssh reads its configuration, run:\nssh -G {name}"
    try:
        process = run_detached(["ssh", "-G", "-T", *arguments, "--", name], max(0.0, deadline - time.monotonic()))
    except OSError as error:
        raise SshConfigError(
            "the OpenSSH client on the control node, to read ssh_config",
            "no `ssh` in PATH" if isinstance(error, FileNotFoundError) else f"`ssh` does not start: {error.strerror}",
            "Install the package openssh-client (Debian, Ubuntu) or openssh-clients (RHEL, Fedora).",
        ) from None
    except subprocess.TimeoutExpired:
        advice = f"Check the `Match exec` commands and CanonicalizeHostname in ssh_config. {by_hand}"
        raise SshConfigError("the settings from `ssh -G`", "it timed out", advice) from None
    options: dict[str, tuple[str, ...]] = {}
    for line in os.fsdecode(process.stdout).splitlines():
        keyword, _, value = line.partition(" ")
        options[keyword.lower()] = (*options.get(keyword.lower(), ()), value)
    if process.returncode == 0 and "hostname" in options:
        return options
    output = (
        "; ".join(process.stderr.decode(errors="replace").strip().splitlines()) or f"exit code {process.returncode}"
    )
    advice = f"Correct ~/.ssh/config or {SYSTEM_CONFIG}. {by_hand}"
    if "jumphost loop" in output:
        advice = f"A ProxyJump may lead to itself. Set `ProxyJump none` for the jump host. {by_hand}"
    elif account_home() is None:
        advice = f"ssh needs an entry for uid {os.getuid()} in /etc/passwd. Add one, or run as another user."
    raise SshConfigError("a valid ssh_config", f"`ssh -G` failed: {output}", advice)
