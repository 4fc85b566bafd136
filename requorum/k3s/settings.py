"""Read the settings with which a server's unit starts k3s or RKE2.

Invariant: no token or other secret leaves this module. The commands that read them have their output left out of the journal.

A flag overrides the files in `config.yaml.d`, which override `config.yaml`, which overrides a variable.
"""

from __future__ import annotations

import hashlib
import posixpath
import re
import shlex
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field

import yaml

from requorum.common.parsing import bounded_yaml
from requorum.etcd.config.command import Files
from requorum.etcd.config.model import ConfigError
from requorum.etcd.config.systemd import Service, specifiers_of
from requorum.etcd.config.traced import plain
from requorum.etcd.config.values import parse_quota
from requorum.remote import Remote
from requorum.remote.probes.distributions import DISTRIBUTIONS, Distribution
from requorum.remote.probes.files import PRINT_CONTENT, parse_files

QUOTA = "quota-backend-bytes"
_SHORT_FLAGS = {"c": "config", "d": "data-dir", "i": "node-ip", "s": "server", "t": "token"}
_VARIABLES = {
    "cluster-init": "CLUSTER_INIT",
    "cluster-reset": "CLUSTER_RESET",
    "config": "CONFIG_FILE",
    "data-dir": "DATA_DIR",
    "datastore-endpoint": "DATASTORE_ENDPOINT",
    "server": "URL",
    "supervisor-port": "SUPERVISOR_PORT",
    "token": "TOKEN",
    "token-file": "TOKEN_FILE",
}
_NOT_FOR_A_RESET = re.compile(r"config|data-dir|server|cluster-(init|reset).*|(agent-)?token|etcd-s3.*|vpn-auth")
_SECRET_VALUE = re.compile(r"secret[\w-]*=|password[\w-]*=|token[\w-]*=|://[^/]*@", re.IGNORECASE)
_FALSE = ("", "0", "f", "false")


class SettingsError(Exception):
    """The settings cannot be determined. The message is a full sentence, and has no secret."""


@dataclass(frozen=True)
class Token:
    """What identifies a token without revealing it."""

    digest: str = field(repr=False)
    """The name of the key below /bootstrap/ that this token decrypts."""
    authority: str = ""
    """The hash of the cluster's CA, which only the long form of a token has."""

    @classmethod
    def parse(cls, text: str) -> Token | None:
        password = text.strip()
        authority = ""
        if long_form := re.fullmatch(r"K10(?:([^:]*)::)?[^:]*:(.*)", password, re.DOTALL):
            authority = long_form[1] or ""
            password = long_form[2]
        if not password:
            return None
        return cls(hashlib.sha256(password.encode(errors="surrogateescape")).hexdigest()[:12], authority)

    def fits(self, wanted: Token) -> bool:
        if self.authority and wanted.authority and self.authority != wanted.authority:
            return False
        return self.digest == wanted.digest


@dataclass(frozen=True)
class Settings:
    """What the next start of a server would use."""

    distribution: Distribution
    unit: str
    unit_file: str
    """The file that has the unit's ExecStart."""
    program: str
    flags: tuple[tuple[str, str], ...]
    """The unit's flags that a cluster reset needs too, each with its value."""
    environment_files: tuple[str, ...]
    config_file: str
    last_drop_in: str
    """The name of the user's last file in `config.yaml.d`; empty if there is none."""
    data_dir: str
    join_url: str
    """The value of `server`. Without it, a server that has no data bootstraps a new cluster."""
    port: str
    """The port on which other servers join this one."""
    uses_etcd: bool
    """Otherwise k3s uses SQLite, unless it finds etcd's data."""
    quota: int
    fixed_by_flag: Mapping[str, str]
    """The values that a file cannot override, for `server`, `token-file` and the quota."""
    forced_by: str
    """The setting that makes every start force a new cluster; empty if there is none."""
    token: Token | None
    """The configured token. It is None if only a flag has it, because a cluster reset would not get that one."""
    token_files: Mapping[str, Token]
    """The tokens in `server/token`, in `token_copy` and in the file that `token-file` names, by path."""

    @property
    def server_dir(self) -> str:
        return posixpath.join(self.data_dir, "server")

    @property
    def token_copy(self) -> str:
        """Where the printed commands put the cluster's token."""
        return _locate_token_copy(self.distribution)


def _locate_token_copy(distribution: Distribution) -> str:
    return f"/etc/rancher/{distribution.program}/cluster-token"


def read_settings(remote: Remote, program: str, unit: str) -> Settings:
    """Raises SettingsError and RemoteError."""
    distribution = DISTRIBUTIONS[program]
    unit = unit or distribution.unit
    service, files = _read_unit(remote, unit)
    command = service.commands()[-1]
    words = [plain(word) for word in command.words]
    if not command.program.startswith(program) or words[1:2] != ["server"]:
        raise SettingsError(f"{unit} does not run `{program} server` directly, so its settings are unknown.")
    flags = _parse_flags(words[2:])
    values: dict[str, list[str]] = {}
    for name, suffix in _VARIABLES.items():
        if variable := command.environment.get(f"{program.upper()}_{suffix}"):
            values[name] = [plain(variable.text)]
    usual_config = f"/etc/rancher/{program}/config.yaml"
    config_file = _last(values, "config") or dict(flags).get("config") or usual_config  # Here the variable wins.
    configs = _read_files(remote, f"{shlex.quote(config_file)}{{,.d/*.[yY]?([aA])[mM][lL]}}")
    values |= _merge_configs(configs)
    for name, value in flags:
        values.setdefault(name, []).append(value)
    if _last(values, "datastore-endpoint"):
        raise SettingsError(f"{distribution.name} uses an external datastore. Run Requorum on that datastore's hosts.")

    if _last(values, "disable-etcd").lower() not in _FALSE:
        raise SettingsError("This server has `disable-etcd`, so it does not belong in the inventory.")

    data_dir = posixpath.join(command.directory, _last(values, "data-dir") or f"/var/lib/rancher/{program}")
    token_file = _last(values, "token-file")
    token_paths = [posixpath.join(data_dir, "server/token"), _locate_token_copy(distribution), token_file]
    texts = _read_files(remote, shlex.join(filter(None, token_paths)))
    token = None if "token" in dict(flags) else Token.parse(_last(values, "token"))
    if token_file:
        token = Token.parse(texts.get(token_file, ""))
    etcd_arguments = _parse_etcd_arguments(values.get("etcd-arg", ()))
    by_flag = dict(flags) | _parse_etcd_arguments([value for name, value in flags if name == "etcd-arg"])
    forcing = {"cluster-reset": _last(values, "cluster-reset")}
    forcing["force-new-cluster"] = etcd_arguments.get("force-new-cluster", "")
    reset_flags = [("data-dir", data_dir), *(flag for flag in flags if _is_for_a_reset(*flag))]
    if config_file != usual_config:
        reset_flags.append(("config", config_file))
    drop_ins = [posixpath.basename(path) for path in configs if path != config_file and "-requorum-" not in path]
    return Settings(
        distribution=distribution,
        unit=unit,
        unit_file=service.directives("ExecStart")[-1].path,
        program=words[0],
        flags=tuple(reset_flags),
        environment_files=tuple(files.used),
        config_file=config_file,
        last_drop_in=max(drop_ins, default=""),
        data_dir=data_dir,
        join_url=_last(values, "server"),
        port=distribution.join_port or _last(values, "supervisor-port") or _last(values, "https-listen-port") or "6443",
        uses_etcd=bool(_last(values, "server")) or _last(values, "cluster-init").lower() not in _FALSE,
        quota=parse_quota(etcd_arguments.get(QUOTA, "0")),
        fixed_by_flag={name: by_flag[name] for name in ("server", "token-file", QUOTA) if name in by_flag},
        forced_by=next((name for name, value in forcing.items() if value.lower() not in _FALSE), ""),
        token=token,
        token_files={path: found for path in token_paths if (found := Token.parse(texts.get(path, "")))},
    )


def _read_unit(remote: Remote, unit: str) -> tuple[Service, Files]:
    listed = remote.run(f"systemctl show {shlex.quote(unit)} -p FragmentPath -p DropInPaths").stdout
    properties = dict(line.partition("=")[::2] for line in listed.splitlines())
    paths = [properties.get("FragmentPath", ""), *properties.get("DropInPaths", "").split()]
    texts = _read_files(remote, shlex.join(paths))
    if not texts.get(paths[0]):
        raise SettingsError(f"{unit} is not installed, or is masked.")
    specifiers = specifiers_of(unit, {})
    try:
        named = Service(paths, specifiers, Files(texts)).directives("EnvironmentFile")
        patterns = [re.sub("%(.)", lambda found: specifiers.get(found[1], ""), one.value) for one in named]
        environment = _read_files(remote, shlex.join(pattern.removeprefix("-") for pattern in patterns))
        files = Files(texts | environment)
        service = Service(paths, specifiers, files)
        if not service.commands():
            raise SettingsError(f"{unit} has no ExecStart.")
    except ConfigError:  # Its message may quote a token.
        raise SettingsError(f"{unit} or one of its environment files is missing or has a syntax error.") from None
    for path in paths:
        files.used.pop(path, None)
    return service, files


def _read_files(remote: Remote, words: str) -> dict[str, str]:
    """Return the content of the files that some shell words name, in their order."""
    loop = f'shopt -s extglob nullglob\nLC_ALL=C\nfor path in {words}; do print_content "$path"; done'
    files = parse_files(remote.run(f"#: read the server's settings\n{PRINT_CONTENT}{loop}").stdout)
    for path, reason in files.unreadable.items():
        raise SettingsError(f"{path} cannot be read: {reason}.")
    return dict(files.texts)


def _parse_flags(words: Sequence[str]) -> list[tuple[str, str]]:
    """Return each flag with its value. The command takes no other arguments, so a plain word belongs to a flag."""
    flags: list[tuple[str, str]] = []
    for word in words:
        if word.startswith("-"):
            name, equals, value = word.lstrip("-").partition("=")
            flags.append((_SHORT_FLAGS.get(name, name), value if equals else "true"))
        elif flags:
            flags[-1] = (flags[-1][0], word)
    return flags


def _merge_configs(texts: Mapping[str, str]) -> dict[str, list[str]]:
    """Return the values of each key. A later file replaces them, unless its key ends with `+`."""
    values: dict[str, list[str]] = {}
    for path, text in texts.items():
        try:
            document = bounded_yaml.load(text) or {}
        except (yaml.YAMLError, ValueError):
            document = None
        if not isinstance(document, dict):
            raise SettingsError(f"{path} is not a valid YAML mapping.")
        for key, value in document.items():
            name = str(key).removesuffix("+")
            earlier = values.get(name, []) if str(key).endswith("+") else []
            items = value if isinstance(value, list) else [value]
            values[name] = earlier + ["" if item is None else str(item) for item in items]
    return values


def _parse_etcd_arguments(arguments: Sequence[str]) -> dict[str, str]:
    return dict(_parse_flags([f"-{argument}" for argument in arguments]))


def _last(values: Mapping[str, list[str]], name: str) -> str:
    return "".join(values.get(name, [])[-1:])


def _is_for_a_reset(name: str, value: str) -> bool:
    return not _NOT_FOR_A_RESET.fullmatch(name) and not _SECRET_VALUE.search(value)
