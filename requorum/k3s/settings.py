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
"""Matches the flags that the printed reset sets by itself, and those that may be secret."""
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
        # The long form is `K10<hash of the CA>::<user>:<password>`.
        long_form = re.fullmatch(r"K10(?:([^:]*)::)?[^:]*:(.*)", password, re.DOTALL)
        if long_form:
            authority = long_form[1] or ""
            password = long_form[2]
        if not password:
            return None
        return cls(hashlib.sha256(password.encode(errors="surrogateescape")).hexdigest()[:12], authority)

    def fits(self, wanted: Token) -> bool:
        # A server does not join a cluster with another CA than its token names, even with the right password.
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
    """Return what the next start of a server's unit would use. Raises SettingsError and RemoteError."""
    distribution = DISTRIBUTIONS[program]
    unit = unit or distribution.unit
    unit_files = _read_unit(remote, unit)
    service = unit_files.service
    command = service.commands()[-1]
    words = [plain(word) for word in command.words]
    # A wrapper script could add any flag, or remove the data.
    if not command.program.startswith(program) or words[1:2] != ["server"]:
        raise SettingsError(f"{unit} does not run `{program} server` directly, so its settings are unknown.")
    flags = _parse_flags(words[2:])
    values: dict[str, list[str]] = {}
    # The sources are added from the weakest to the strongest, and the last value of a setting wins.
    for name, suffix in _VARIABLES.items():
        variable = command.environment.get(f"{program.upper()}_{suffix}")
        if variable:
            values[name] = [plain(variable.text)]
    usual_config = f"/etc/rancher/{program}/config.yaml"
    config_file = _last(values, "config") or dict(flags).get("config") or usual_config  # Here the variable wins.
    # The pattern names the file itself, and then its drop-ins that end with .yaml or .yml in any case.
    configs = _read_files(remote, f"{shlex.quote(config_file)}{{,.d/*.[yY]?([aA])[mM][lL]}}")
    values |= _merge_configs(configs)
    for name, value in flags:
        values.setdefault(name, []).append(value)
    if _last(values, "datastore-endpoint"):
        raise SettingsError(f"{distribution.name} uses an external datastore. Run Requorum on that datastore's hosts.")

    # Such a server has no data, and would be taken for an emptied member.
    if _is_on(_last(values, "disable-etcd")):
        raise SettingsError("This server has `disable-etcd`, so it does not belong in the inventory.")

    data_dir = posixpath.join(command.directory, _last(values, "data-dir") or f"/var/lib/rancher/{program}")
    token_file = _last(values, "token-file")
    token_paths = [posixpath.join(data_dir, "server/token"), _locate_token_copy(distribution), token_file]
    texts = _read_files(remote, shlex.join(filter(None, token_paths)))
    if token_file:  # k3s prefers the file to any `token`.
        token = Token.parse(texts.get(token_file, ""))
    elif "token" in dict(flags):  # The printed reset cannot repeat this flag without revealing the token.
        token = None
    else:
        token = Token.parse(_last(values, "token"))

    etcd_arguments = _parse_etcd_arguments(values.get("etcd-arg", ()))
    by_flag = dict(flags) | _parse_etcd_arguments([value for name, value in flags if name == "etcd-arg"])
    reset_flags = [("data-dir", data_dir), *(flag for flag in flags if _is_for_a_reset(*flag))]
    if config_file != usual_config:
        reset_flags.append(("config", config_file))
    # Requorum names its drop-ins after the last of these. Counting its own would give them a new name in every plan.
    drop_ins = [posixpath.basename(path) for path in configs if path != config_file and "-requorum-" not in path]
    return Settings(
        distribution=distribution,
        unit=unit,
        unit_file=service.directives("ExecStart")[-1].path,
        program=words[0],
        flags=tuple(reset_flags),
        environment_files=unit_files.environment_files,
        config_file=config_file,
        last_drop_in=max(drop_ins, default=""),
        data_dir=data_dir,
        join_url=_last(values, "server"),
        port=_find_join_port(distribution, values),
        uses_etcd=bool(_last(values, "server")) or _is_on(_last(values, "cluster-init")),
        quota=parse_quota(etcd_arguments.get(QUOTA, "0")),
        fixed_by_flag={name: by_flag[name] for name in ("server", "token-file", QUOTA) if name in by_flag},
        forced_by=_find_forcing_setting(values, etcd_arguments),
        token=token,
        token_files=_parse_token_files(token_paths, texts),
    )


def _find_join_port(distribution: Distribution, values: Mapping[str, list[str]]) -> str:
    if distribution.join_port:  # RKE2 has a fixed port for this.
        return distribution.join_port
    # k3s shares the API server's port, unless its supervisor is given another.
    return _last(values, "supervisor-port") or _last(values, "https-listen-port") or "6443"


def _find_forcing_setting(values: Mapping[str, list[str]], etcd_arguments: Mapping[str, str]) -> str:
    if _is_on(_last(values, "cluster-reset")):
        return "cluster-reset"
    if _is_on(etcd_arguments.get("force-new-cluster", "")):
        return "force-new-cluster"
    return ""


def _parse_token_files(paths: Sequence[str], texts: Mapping[str, str]) -> dict[str, Token]:
    tokens = {}
    for path in paths:
        token = Token.parse(texts.get(path, ""))
        if token:
            tokens[path] = token
    return tokens


@dataclass(frozen=True)
class _UnitFiles:
    service: Service = field(repr=False)
    environment_files: tuple[str, ...]
    """The paths of those that exist."""


def _read_unit(remote: Remote, unit: str) -> _UnitFiles:
    listed = remote.run(f"systemctl show {shlex.quote(unit)} -p FragmentPath -p DropInPaths").stdout
    properties = dict(line.partition("=")[::2] for line in listed.splitlines())
    paths = [properties.get("FragmentPath", ""), *properties.get("DropInPaths", "").split()]
    texts = _read_files(remote, shlex.join(paths))
    if not texts.get(paths[0]):
        raise SettingsError(f"{unit} is not installed, or is masked.")
    specifiers = specifiers_of(unit, {})
    try:
        # The unit is parsed twice: first for the names of its environment files, and then with their content.
        environment_paths = []
        for directive in Service(paths, specifiers, Files(texts)).directives("EnvironmentFile"):
            expanded = re.sub("%(.)", lambda specifier: specifiers.get(specifier[1], ""), directive.value)
            environment_paths.append(expanded.removeprefix("-"))  # A dash marks a file that may be missing.
        environment = _read_files(remote, shlex.join(environment_paths))
        files = Files(texts | environment)
        service = Service(paths, specifiers, files)
        if not service.commands():
            raise SettingsError(f"{unit} has no ExecStart.")
    except ConfigError:  # Its message may quote a token.
        raise SettingsError(f"{unit} or one of its environment files is missing or has a syntax error.") from None
    return _UnitFiles(service, tuple(path for path in files.used if path not in paths))


def _read_files(remote: Remote, words: str) -> dict[str, str]:
    """Return the content of the files that some shell words name, in their order."""
    loop = f'shopt -s extglob nullglob\nLC_ALL=C\nfor path in {words}; do print_content "$path"; done'
    files = parse_files(remote.run(f"#: read the server's settings\n{PRINT_CONTENT}{loop}").stdout)
    # An unreadable file is not an absent one. It could override any setting.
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
    """Return the value that wins; empty if the setting has none."""
    given = values.get(name)
    return given[-1] if given else ""


def _is_on(value: str) -> bool:
    return value.lower() not in _FALSE


def _is_for_a_reset(name: str, value: str) -> bool:
    """Return whether the printed reset repeats this flag of the unit. That command must show no secret."""
    return not _NOT_FOR_A_RESET.fullmatch(name) and not _SECRET_VALUE.search(value)
