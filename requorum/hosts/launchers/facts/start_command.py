"""Check that the inventory's start command would start the same member again. No I/O.

It runs as root with an empty environment, so it lacks whatever etcd has inherited from a shell or from cron.
"""

import re

from requorum.common.problems import Problem
from requorum.common.shell import sh
from requorum.etcd.config.model import URL_SETTINGS
from requorum.etcd.config.observation import DIRECTORY, USER, Observation
from requorum.etcd.config.values import TLS_FILES, default_data_dir, default_wal_dir
from requorum.hosts.launchers.facts.observation_commands import may_switch_user

_PATHS = ("data-dir", "wal-dir", *TLS_FILES, *(f"peer-{name}" for name in TLS_FILES))
_SWITCHES = ("client-cert-auth", "peer-client-cert-auth", "auto-tls", "peer-auto-tls")
_LOADS_VARIABLES = re.compile(r"""(?m)^[^#\n]*\b(chpst\b.* -e|envdir\b|eval\b|(export|env) +"?[$`])""")


def check_start_command(host: str, member: Observation, start: Observation, text: str) -> Problem | None:
    """Return the refusal of a command that leads to `start`. `text` is that command with its scripts."""
    names = [] if _LOADS_VARIABLES.search(text) else _list_differences(member, start)
    fixes = [_describe_fix(name, member, start) for name in names]
    user = member.get(USER)
    if start.get(USER) == "root" and user not in ("", "root", "0") and not may_switch_user(text):
        names.append(USER)
        fixes.append(sh(t"Make it switch to that user, for example with `runuser -u {user} --` before the program."))
    if not names:
        return None
    differences = [
        f"etcd's {name} is {_effective(name, member, member) or 'not set'}, "
        f"but the start command shows {_effective(name, start, member) or 'none'}."
        for name in names
    ]
    remedy = (
        "Do not stop or start etcd. The start command runs as root with an empty environment. "
        "Correct it or its script, then rerun."
    )
    return Problem("settings-overridden", host, " ".join(differences), "\n".join([remedy, *fixes]))


def _list_differences(member: Observation, start: Observation) -> list[str]:
    names = []
    for name in (*_PATHS, *_SWITCHES):
        is_comparable = member.is_known(name) and start.is_known(name)
        if name == "data-dir":
            is_comparable &= bool(start.get(name)) or start.is_known("name")
        elif name == "wal-dir":  # Its default follows the data directory.
            is_comparable &= bool(member.get(name) or start.get(name))
        if is_comparable and _effective(name, member, member) != _effective(name, start, member):
            names.append(name)
    # Another address may be an edit that Requorum has advised, so only a lost variable counts.
    for name, setting in member.select("name", *URL_SETTINGS).settings.items():
        if setting.spelling.startswith("ETCD_") and start.is_known(name) and not start.get(name):
            names.append(name)
    if names and member.get("config-file") and not start.get("config-file"):
        return ["config-file"]
    return names


def _effective(name: str, source: Observation, member: Observation) -> str:
    """Return the value that etcd would use, so that two spellings of it are equal."""
    if name in _SWITCHES:
        return "true" if source.is_on(name) else ""
    if name not in _PATHS:
        return source.get(name)
    if name == "data-dir" and not source.get(name):
        source = source.adding({name: default_data_dir(source.get("name"))})
    if name == "wal-dir" and not source.get(name):
        return default_wal_dir(_effective("data-dir", member, member))
    return source.resolve(name, member.get(DIRECTORY)) or source.get(name)


def _describe_fix(name: str, member: Observation, start: Observation) -> str:
    """An existing spelling is kept, because etcd refuses a setting that is both a flag and a variable."""
    value = _effective(name, member, member)
    setting = start.settings.get(name) or member.settings.get(name)
    spelling = setting.spelling if setting and setting.spelling else f"--{name}"
    if not value:
        return f"Remove `{spelling}`."
    if start.get("config-file"):
        return f"Set `{name}: {value}` in {start.get('config-file')}."
    return sh(t"Give etcd `{spelling:raw}={value}`.")
