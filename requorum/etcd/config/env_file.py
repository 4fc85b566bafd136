"""Settings in an environment file, read as systemd's `EnvironmentFile` does."""

from __future__ import annotations

import re
from collections.abc import Mapping
from dataclasses import dataclass, field

from requorum.etcd.config.model import ConfigError, EtcdConfig, Setting, is_url, split_urls
from requorum.parsing.env_file import (
    EnvFileError,
    assignments,
    is_continued_comment,
    require_certain_comments,
    require_shell_compatible,
)
from requorum.parsing.secrets import redact_value

PATH = "/etc/etcd/etcd.conf"
"""Where RHEL's package and OpenShift keep the file."""
_USUAL_DATA = "/var/lib/etcd/member"
COMMAND = f"cat {PATH} || {{ code=$?; [ ! -e {_USUAL_DATA} ] || echo '{_USUAL_DATA} is there' >&2; exit $code; }}"

FORCE_MARK = "# Requorum forces a new cluster by the next line, and takes both away again."
"""Parsed on hosts, also in files that an earlier release wrote: do not reword it."""
FORCE_LINES = f"{FORCE_MARK}\nETCD_FORCE_NEW_CLUSTER=true\n"
"""The lines put at the top of the file to force etcd in a container. Unquoted, as `docker --env-file` keeps quotes."""
UNFORCE = f"sed -i --follow-symlinks '/^# Requorum forces /,+1d' {PATH}"
"""The command that removes those lines by hand. It is idempotent."""

_PREFIX = "ETCD_"
_ASSIGNMENT = re.compile(r"^\s*([A-Za-z_][A-Za-z0-9_]*)=(.*)$")
_NEEDS_NO_QUOTES = re.compile(r"[A-Za-z0-9_.,:=/@%+\[\]-]*")
_URL_SETTINGS = ("listen-peer-urls", "listen-client-urls", "initial-advertise-peer-urls", "advertise-client-urls")
"""etcd reads these at every start. It ignores `initial-cluster` once it has data."""


@dataclass(frozen=True, slots=True)
class EnvFile:
    """A `ConfigSource`: one file of `ETCD_*` variables."""

    path: str = PATH
    by_systemd: bool = field(default=True, compare=False)
    """systemd loads the file for etcd. Otherwise a shell or Docker does, for which a comment always ends with its line."""

    @property
    def paths(self) -> tuple[str, ...]:
        """The one file."""
        return (self.path,)

    def spell(self, setting: str) -> str:
        """Return the variable of a setting."""
        return _PREFIX + setting.upper().replace("-", "_")

    def needs_reload(self, path: str) -> bool:
        """Return False: the file is read at every start."""
        return False

    def parse(self, texts: Mapping[str, str]) -> EtcdConfig:
        """Return the settings; the last assignment of a variable counts.

        Raises ConfigError for a line that is neither a comment nor an assignment, and for a URL that etcd would refuse.
        """
        text = texts[self.path].removeprefix(FORCE_LINES)
        # Values go into commands and messages, where a byte that is not UTF-8 has to be spelled out.
        printable = text.encode("utf-8", "surrogateescape").decode("utf-8", "backslashreplace")
        try:
            found = assignments(printable, self.path)
            if self.by_systemd:
                require_certain_comments(printable, self.path)
        except EnvFileError as error:
            raise ConfigError(str(error)) from None
        settings = {
            one.key.removeprefix(_PREFIX).lower().replace("_", "-"): Setting(one.value, self.path, one.line)
            for one in found
            if one.key.startswith(_PREFIX) and one.key.isupper()
        }
        for name, setting in settings.items():
            for url in split_urls(setting.value) if name in _URL_SETTINGS else ():
                if not is_url(url):
                    raise ConfigError(
                        f"{self.path}, line {setting.line}: expected URLs such as https://192.0.2.1:2380 in "
                        f"{self.spell(name)}, with commas between them and nothing behind, found {redact_value(url)!r}"
                    )
        environment = {one.key: one.value for one in found}
        return EtcdConfig(self, {self.path: text}, settings, environment, forced=text != texts[self.path])

    def edit(self, texts: Mapping[str, str], settings: Mapping[str, str]) -> dict[str, str]:
        """Replace the last assignment of each variable, or append one.

        Values are written without quotes, because systemd, the shell and Docker read quotes differently. Raises ConfigError
        for a value that would need them.
        """
        lines = texts[self.path].splitlines(keepends=True)
        for setting, value in settings.items():
            key = self.spell(setting)
            if not _NEEDS_NO_QUOTES.fullmatch(value):
                shown = redact_value(value) if " #" in value else value  # systemd reads a comment as part of the value
                raise ConfigError(f"{key} cannot be written without quotes: {shown!r}")
            at = [i for i, line in enumerate(lines) if (m := _ASSIGNMENT.match(line)) and m.group(1) == key]
            if at:
                ending = lines[at[-1]][len(lines[at[-1]].rstrip("\r\n")) :]
                lines[at[-1]] = f"{key}={value}{ending}"
            else:
                if lines and not lines[-1].endswith("\n"):
                    lines[-1] += "\n"
                if lines and is_continued_comment(lines[-1]):
                    lines.append("\n")
                lines.append(f"{key}={value}\n")
        return {self.path: "".join(lines)}


def parse(text: str, *, by_systemd: bool = True) -> EtcdConfig:
    """Return the settings in the content of the usual file. Raises ConfigError."""
    return EnvFile(by_systemd=by_systemd).parse({PATH: text})


def parse_sourced(text: str) -> EtcdConfig:
    """Like `parse`, for a file that a shell sources. Raises ConfigError if the shell would read it differently."""
    try:
        require_shell_compatible(text, PATH)
    except EnvFileError as error:
        raise ConfigError(str(error)) from None
    return parse(text, by_systemd=False)


def quoted_assignments(config: EtcdConfig) -> tuple[tuple[int, str], ...]:
    """Return the line and text of each effective assignment that has quotes or blanks around its value."""
    lines = enumerate(config.text.splitlines(), start=1)
    last = {m[1]: (number, m[2]) for number, line in lines if (m := _ASSIGNMENT.match(line))}
    return tuple((at, f"{key}={value}") for key, (at, value) in last.items() if value != config.environment[key])


def is_gone(stderr: str) -> bool:
    """Return whether the errors of COMMAND show a reprovisioned host: no file, and no data in the usual place."""
    return "No such file" in stderr and f"{_USUAL_DATA} is there" not in stderr
