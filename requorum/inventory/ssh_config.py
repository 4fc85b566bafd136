"""Read ssh_config(5) the way ssh does.

paramiko's parser alone supports neither Include nor `Match final all`, and reads stdin for `Match exec`.
"""

from __future__ import annotations

import getpass
import glob
import os
import re
import shlex
import subprocess
from collections.abc import Iterator
from functools import cache
from itertools import islice
from pathlib import Path
from types import SimpleNamespace

import paramiko

USER_CONFIG = Path("~/.ssh/config")
SYSTEM_CONFIG = Path("/etc/ssh/ssh_config")
MAX_INCLUDES = 16  # OpenSSH's own limit on nested Include


@cache
def _succeeds(command: str) -> bool:
    """Return whether the command succeeds in the user's shell. Cached, because paramiko asks four times per host."""
    words = [os.environ.get("SHELL") or "/bin/sh", "-c", command]
    null = subprocess.DEVNULL
    return subprocess.run(words, stdin=null, stdout=null, stderr=null).returncode == 0


class _Shell:
    """Evaluate `Match exec` for paramiko. Its own implementation reads stdin, which raises under pytest."""

    @staticmethod
    def run(command: str, **_: object) -> SimpleNamespace:
        """Run the command as ssh would."""
        return SimpleNamespace(ok=_succeeds(command))


paramiko.config.invoke = _Shell  # type: ignore[attr-defined]


def current_user() -> str:
    """Return the current user's name.

    A uid without a name (`docker run -u 1234`) is used as the name, by paramiko too.
    """
    try:
        return getpass.getuser()
    except (KeyError, OSError):  # OSError from Python 3.13 on
        os.environ["LOGNAME"] = str(os.getuid())  # paramiko uses getpass, which reads this first
        return os.environ["LOGNAME"]


def _without_comment(value: str) -> str:
    """Return the value up to the first unquoted word that starts with #, which begins a comment since OpenSSH 8.7."""
    found = re.match(r"""(?:\s*(?!\#)(?:"[^"]*"|'[^']*'|\S)+)*""", value)
    return found[0] if found else ""


def _criteria(keyword: str, value: str) -> str:
    """Return the criteria of a Host or Match line in Match syntax, or "" if the line matches everything."""
    words = iter(shlex.split(value))
    if keyword == "host":
        return f"originalhost {shlex.quote(','.join(words))}"
    criteria: list[str] = []
    for word in words:
        name = word.lower()  # paramiko does not recognise `Host` or `User`, and treats unknown criteria as met
        if name == "all":  # paramiko refuses `final all`, which RHEL and Fedora have; `final` alone means the same
            continue
        criteria.append(name)
        if name.lstrip("!") not in ("canonical", "final"):
            criteria += map(shlex.quote, islice(words, 1))
    return " ".join(criteria)


def _lines(file: Path, base_dir: Path, within: str = "", depth: int = 0) -> Iterator[str]:
    """Yield the file's lines with each Include expanded in place.

    Included lines apply only `within` the block that includes them. A relative Include starts at `base_dir`, which is
    ~/.ssh or /etc/ssh.
    """
    if depth > MAX_INCLUDES:
        raise OSError(f"{file}: Include is nested more than {MAX_INCLUDES} times")
    block = within
    yield f"Match {block or 'all'}"
    for line in file.read_text(encoding="utf-8", errors="replace").splitlines():
        setting = re.fullmatch(r"\s*(\w+)(?:\s*=\s*|\s+)(.+?)\s*", line)
        if setting is None:
            yield line
            continue
        keyword, value = setting[1].lower(), setting[2]
        if not keyword.endswith("command"):  # a command takes the rest of the line
            value = _without_comment(value)
        if keyword not in ("host", "match", "include"):
            yield f"{keyword} {value}"
            continue
        if keyword == "include":
            for pattern in shlex.split(value):
                found = sorted(glob.glob(str(base_dir / Path(pattern).expanduser())))
                for included in (one for one in found if not os.path.isdir(one)):
                    yield from _lines(Path(included), base_dir, block, depth + 1)
        else:
            block = f"{within} {_criteria(keyword, value)}".strip()
        yield f"Match {block or 'all'}"


class _Config(paramiko.SSHConfig):
    """An SSHConfig in which the first proxy setting wins: a ProxyCommand, even `none`, disables a later ProxyJump."""

    def lookup(self, hostname: str) -> paramiko.SSHConfigDict:
        """Return the settings for a host by keyword, in the order in which they were found."""
        found = super().lookup(hostname)
        if [key for key in found if key in ("proxycommand", "proxyjump")] == ["proxycommand", "proxyjump"]:
            del found["proxyjump"]
        return found


def read_config(*first: str) -> paramiko.SSHConfig:
    """Parse the lines in `first`, then the user's file, then the system's. The first value of a setting wins.

    Raises OSError, ValueError or paramiko.SSHException. `lookup` raises the same for an invalid value.
    """
    current_user()
    texts = list(first)
    for file in (USER_CONFIG.expanduser(), SYSTEM_CONFIG):
        if os.access(file, os.R_OK) and file.is_file():  # ssh also skips an unreadable file
            texts += _lines(file, file.parent)
    return _Config.from_text("\n".join(texts))
