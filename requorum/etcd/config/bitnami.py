"""What the scripts of Bitnami's image do before they start etcd.

If `ETCD_INITIAL_CLUSTER` lists several members, they may add a member or erase its data. With one member they do neither.
"""

import re
from collections.abc import Iterable, Mapping
from dataclasses import replace

from requorum.etcd.config.command import Command, Value
from requorum.etcd.config.model import ConfigError
from requorum.etcd.config.traced import given, plain

SCRIPTS = "/opt/bitnami/scripts/"
ENTRY_SCRIPT = "/opt/bitnami/scripts/etcd/entrypoint.sh"
RUN_SCRIPT = "/opt/bitnami/scripts/etcd/run.sh"
"""The image's default command. The entry script runs `SETUP_SCRIPT` only before this command."""
SETUP_SCRIPT = "/opt/bitnami/scripts/etcd/setup.sh"
"""If root has a password, it starts an etcd that serves for a while and is stopped again."""
SETUP_SECONDS = 110
"""How long that script may take. Once authentication is on, it asks etcd without a login for a minute, and then gives up."""
DATA_DIR = "/bitnami/etcd/data"

_CONFIG_DIR = "/opt/bitnami/etcd/conf"
_CONFIG_FILE = f"{_CONFIG_DIR}/etcd.yaml"
_DEFAULTS = {
    "ETCD_LISTEN_CLIENT_URLS": "http://0.0.0.0:2379",
    "ETCD_ADVERTISE_CLIENT_URLS": "http://127.0.0.1:2379",
}


def has_peers(environment: Mapping[str, str]) -> bool:
    """Return whether the scripts count more than one member."""
    return len(re.findall(r"[^,;\s]+", environment.get("ETCD_INITIAL_CLUSTER", ""))) > 1


def command_run_by(command: Command) -> Command | None:
    """Return what one of the image's scripts runs; None for any other program. Raises ConfigError."""
    script = plain(command.words[0])
    if command.container is None or script not in (ENTRY_SCRIPT, RUN_SCRIPT):
        return None

    variables = {name: plain(value.text) for name, value in command.environment.items()}
    environment = dict(command.environment)
    for name, default in _DEFAULTS.items():
        if not variables.get(name):
            environment[name] = Value(given(default))
    environment["ETCD_DATA_DIR"] = Value(given(DATA_DIR))  # The scripts ignore any other value.
    if script == ENTRY_SCRIPT:
        return replace(command, words=command.words[1:], environment=environment)

    _require_supported(variables, (target for _, target in command.container.volumes))
    return replace(command, words=(given("etcd"), *command.words[1:]), environment=environment)


def _require_supported(variables: Mapping[str, str], mount_points: Iterable[str]) -> None:
    """Raise ConfigError if the scripts would change members, or give etcd settings that Requorum cannot read."""
    if has_peers(variables):
        raise ConfigError(
            "With several members in ETCD_INITIAL_CLUSTER, Bitnami's scripts add and remove members by themselves. "
            "Requorum supports this image only with a single member."
        )
    is_generated = any(name.startswith("ETCD_CFG_") and value for name, value in variables.items())
    if is_generated or not {_CONFIG_DIR, _CONFIG_FILE}.isdisjoint(mount_points):
        raise ConfigError(
            f"Bitnami's scripts write {_CONFIG_FILE} at each start if it is mounted or if an ETCD_CFG_ variable is set. "
            "Requorum cannot follow that. Give the service the same settings as etcd's own variables, such as ETCD_NAME."
        )
