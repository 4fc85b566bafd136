"""Notice that etcd's definition is read-only by design, as on NixOS. A recovery then changes only data."""

from collections.abc import Iterable
from contextlib import suppress

from requorum.common.shell import call, shell_script
from requorum.etcd.config.editable import editable_paths
from requorum.etcd.config.model import ConfigError, EtcdConfig
from requorum.remote.probes.files import Files

UNIT_DIRECTORY = "/etc/systemd/system"
"""Where a unit is fenced and enabled."""

READ_ONLY = shell_script("hosts/launchers/facts/read_only.sh")
"""Shell: defines `is_read_only_by_design PATH` and `print_read_only_by_design PATH...`."""


def question_about(paths: Iterable[str]) -> str:
    """Return the shell text whose output `is_definition_read_only` needs for these files."""
    return f"{READ_ONLY}{call('print_read_only_by_design', *paths)}\n"


def is_definition_read_only(conf: EtcdConfig, files: Files) -> bool:
    """Return whether a recovery that edits the settings would write to a place that is read-only by design."""
    places = [UNIT_DIRECTORY]
    with suppress(ConfigError):  # The diagnosis reports settings that cannot be edited for another reason.
        places += editable_paths(conf)
    return any(f"read-only {place}" in files.answers for place in places)
