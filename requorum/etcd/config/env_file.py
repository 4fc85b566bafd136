"""Settings in one environment file."""

import re
from collections.abc import Mapping
from dataclasses import dataclass, field, replace

from requorum.common.parsing import env_file
from requorum.common.parsing.env_file import Dialect, EnvFileError
from requorum.etcd.config.model import (
    ConfigError,
    ConfigSource,
    EtcdConfig,
    Setting,
    printable,
    require_plain,
    require_valid_urls,
    setting_of,
    variable_of,
)

PATH = "/etc/etcd/etcd.conf"
"""Where RHEL's package and OpenShift keep the file."""

FORCE_MARK = "# Requorum forces a new cluster by the next line, and takes both away again."
"""Parsed on hosts, also in files that an earlier release wrote: do not reword it."""
FORCE_LINES = f"{FORCE_MARK}\nETCD_FORCE_NEW_CLUSTER=true\n"
"""The lines put at the top of the file to force etcd in a container. Unquoted, as `docker --env-file` keeps quotes."""
SUSPENDED = "#requorum-force# "
"""Put in front of the operator's own assignment of that variable meanwhile, because it would override those lines."""
OWN_FORCE_LINE = "^[ \t]*(export[ \t]+)?ETCD_FORCE_NEW_CLUSTER="
"""Matches such an assignment, both in Python and in `sed -E`."""


def with_force(text: str) -> str:
    """Return the content of the file while Requorum forces etcd through it."""
    return FORCE_LINES + re.sub(OWN_FORCE_LINE, rf"{SUSPENDED}\g<0>", text, flags=re.MULTILINE)


def without_force(text: str) -> str:
    if not text.startswith(FORCE_LINES):
        return text
    return re.sub(f"^{SUSPENDED}", "", text.removeprefix(FORCE_LINES), flags=re.MULTILINE)


@dataclass(frozen=True, slots=True)
class EnvFile(ConfigSource):
    """One file of `ETCD_*` variables."""

    path: str = PATH
    dialect: Dialect = field(default=Dialect.SYSTEMD, compare=False)
    """The program that loads the file for etcd."""

    @property
    def paths(self) -> tuple[str, ...]:
        return (self.path,)

    required = paths

    def as_read_by(self, version: str, dialect: Dialect) -> EnvFile:
        """Return this source with the dialect. Every version reads the same variables."""
        return replace(self, dialect=dialect)

    def spell(self, setting: str) -> str:
        return variable_of(setting)

    def parse(self, texts: Mapping[str, str]) -> EtcdConfig:
        """Return the settings. Raises ConfigError for an uncertain value, and for a URL that etcd would refuse."""
        text = without_force(texts[self.path])
        try:
            assignments = env_file.variables(text, self.path, self.dialect, is_needed=lambda key: bool(setting_of(key)))
        except EnvFileError as error:
            raise ConfigError(printable(str(error))) from None
        intended = unquoted if self.dialect is Dialect.DOCKER else str
        environment = {key: printable(intended(word.value)) for key, word in assignments.items()}
        settings = {
            setting_of(key): Setting(environment[key], self.path, word.line)
            for key, word in assignments.items()
            if setting_of(key)
        }
        config = EtcdConfig(self, {self.path: text}, settings, environment, forced=text != texts[self.path])
        require_valid_urls(config)
        return config

    def edit(self, texts: Mapping[str, str], settings: Mapping[str, str]) -> dict[str, str]:
        """Replace the last assignment of each variable, or append one. Raises ConfigError."""
        values = {variable_of(setting): value for setting, value in settings.items()}
        for key, value in values.items():
            require_plain(key, value)
        try:
            return {self.path: env_file.edit(texts[self.path], self.path, values, self.dialect)}
        except EnvFileError as error:
            raise ConfigError(printable(str(error))) from None


def unquoted(value: str) -> str:
    """Return what the author of a Docker environment file meant. `quoted_assignments` reports the difference."""
    value = value.strip(" \t")
    return value[1:-1] if len(value) > 1 and value[0] == value[-1] and value[0] in "'\"" else value


def quoted_assignments(config: EtcdConfig) -> tuple[tuple[str, int, str], ...]:
    """Return the file, line and text of each variable that Docker would pass on with quotes or blanks."""
    return tuple(
        (path, word.line, printable(f"{key}={word.value}"))
        for path in (config.launch.env_files if config.launch else (config.path,))
        for key, word in env_file.variables(config.texts[path], path, Dialect.DOCKER, is_needed=lambda _: False).items()
        if word.value != unquoted(word.value)
    )
