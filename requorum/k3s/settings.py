"""Read the settings with which a server's unit starts k3s or RKE2.

Invariant: no token or other secret leaves this module. The commands that read them have their output left out of the journal.

A flag overrides the files in `config.yaml.d`, which override `config.yaml`, which overrides a variable.
"""

import hashlib
import posixpath
import re
import shlex
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field

import yaml

from requorum.common.parsing import bounded_yaml
from requorum.common.shell import sh
from requorum.etcd.config.command import Files
from requorum.etcd.config.model import ConfigError
from requorum.etcd.config.systemd import Service, specifiers_of
from requorum.etcd.config.traced import plain
from requorum.etcd.config.values import parse_quota
from requorum.remote import Remote
from requorum.remote.probes.distributions import DISTRIBUTIONS, Distribution
from requorum.remote.probes.files import PRINT_CONTENT, parse_files
from requorum.remote.probes.pod_log import POD_LOGS
from requorum.run.unknown import Needed

QUOTA = "quota-backend-bytes"
_SHORT_FLAGS = {"c": "config", "d": "data-dir", "i": "node-ip", "l": "log", "s": "server", "t": "token"}
_VARIABLES = {
    "cluster-init": "CLUSTER_INIT",
    "cluster-reset": "CLUSTER_RESET",
    "config": "CONFIG_FILE",
    "data-dir": "DATA_DIR",
    "datastore-endpoint": "DATASTORE_ENDPOINT",
    "node-name": "NODE_NAME",
    "server": "URL",
    "supervisor-port": "SUPERVISOR_PORT",
    "token": "TOKEN",
    "token-file": "TOKEN_FILE",
}
_OWN_DROP_IN = re.compile(r".*-requorum-([a-z-]+)\.yaml")
_RANCHERS_DROP_IN = "50-rancher.yaml"
FORMER_FLAG = "# The unit had: "
"""Begins the line in Requorum's drop-in that has the value of a flag before the unit was edited."""
_FALSE = ("", "0", "f", "false")

Values = dict[str, list[str]]
"""The values of each setting."""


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
    emptied_flags: tuple[str, ...]
    """The flags that a cluster reset has to get with an empty value, spelled as the service spells them."""
    config_file: str
    last_drop_in: str
    """The name of the user's last file in `config.yaml.d`; empty if there is none."""
    own_drop_ins: Mapping[str, str]
    """The files that Requorum's commands have put there, by their setting."""
    former_join_url: str
    """The value of the unit's `--server` before Requorum's commands edited it; empty if they have not."""
    is_managed_by_rancher: bool
    data_dir: str
    node_name: str
    """Empty if it is the host's name."""
    snapshot_dir: str
    """The value of `etcd-snapshot-dir`."""
    s3_location: str
    """A phrase for where snapshots are uploaded; empty if they are not."""
    log_file: str
    """The file that gets the log in place of the journal; empty if there is none."""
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
    """The configured token."""
    needs_token_drop_in: bool
    """Without Requorum's drop-in, the settings would have another token than the data needs."""
    token_files: Mapping[str, Token]
    """The tokens in `server/token`, in `token_copy` and in the file that `token-file` names, by path."""

    @property
    def server_dir(self) -> str:
        return posixpath.join(self.data_dir, "server")

    @property
    def leftovers(self) -> list[str]:
        """The drop-ins of Requorum that a server does not need once it has the cluster's data."""
        names = ("server",) if self.needs_token_drop_in else ("server", "token-file")
        return [self.own_drop_ins[name] for name in names if name in self.own_drop_ins]

    @property
    def log_commands(self) -> list[str]:
        """The commands that show the end of the server's log, and of its etcd's."""
        commands = [f"journalctl -u {self.unit} -n 100 --no-pager"]
        if self.log_file:
            commands = [sh(t"tail -n 100 {self.log_file}")]
        if self.distribution.has_etcd_pod:
            commands.append(f"tail -n 100 {POD_LOGS}/*.log")
        return commands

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
    service = _read_unit(remote, unit)
    command = service.commands()[-1]
    words = [plain(word) for word in command.words]
    # A wrapper script could add any flag, or remove the data.
    if not command.program.startswith(program) or words[1:2] != ["server"]:
        raise SettingsError(f"{unit} does not run `{program} server` directly, so its settings are unknown.")
    flags = _parse_flags(words[2:])
    variables: Values = {}
    for name, suffix in _VARIABLES.items():
        variable = command.environment.get(f"{program.upper()}_{suffix}")
        if variable:
            variables[name] = [plain(variable.text)]
    # Here the variable wins.
    config_file = _last(variables, "config") or dict(flags).get("config") or distribution.config_file
    # The pattern names the file itself, and then its drop-ins that end with .yaml or .yml in any case.
    configs = _read_files(remote, sh(t"{config_file}{{,.d/*.[yY]?([aA])[mM][lL]}}"))
    own_drop_ins = {own[1]: own[0] for own in map(_OWN_DROP_IN.fullmatch, configs) if own}
    users_configs = {path: text for path, text in configs.items() if path not in own_drop_ins.values()}
    values = _combine(variables, configs, flags)
    users_values = _combine(variables, users_configs, flags)
    if _last(values, "datastore-endpoint"):
        raise SettingsError(f"{distribution.name} uses an external datastore. Run Requorum on that datastore's hosts.")

    # Such a server has no data, and would be taken for an emptied member.
    if _is_on(_last(values, "disable-etcd")):
        raise SettingsError("This server has `disable-etcd`, so it does not belong in the inventory.")

    def resolve(name: str) -> str:
        return command.resolve(_last(values, name)) if _last(values, name) else ""

    data_dir = resolve("data-dir") or f"/var/lib/rancher/{program}"
    token_paths = [posixpath.join(data_dir, "server/token"), _locate_token_copy(distribution)]
    token_paths += [_last(values, "token-file"), _last(users_values, "token-file")]
    texts = _read_files(remote, shlex.join(filter(None, token_paths)))
    token = _find_token(values, texts)
    etcd_arguments = _parse_etcd_arguments(values.get("etcd-arg", ()))
    by_flag = dict(flags) | _parse_etcd_arguments([value for name, value in flags if name == "etcd-arg"])
    # Requorum names its drop-ins after the last of these. Counting its own would give them a new name in every plan.
    drop_ins = [posixpath.basename(path) for path in users_configs if path != config_file]
    server_drop_in = configs.get(own_drop_ins.get("server", ""), "")
    return Settings(
        distribution=distribution,
        unit=unit,
        unit_file=service.directives("ExecStart")[-1].path,
        program=words[0],
        emptied_flags=_list_emptied_flags(words, values),
        config_file=config_file,
        last_drop_in=max(drop_ins, default=""),
        own_drop_ins=own_drop_ins,
        former_join_url=server_drop_in.partition(FORMER_FLAG)[2].strip(),
        is_managed_by_rancher=_RANCHERS_DROP_IN in drop_ins,
        data_dir=data_dir,
        node_name=_last(values, "node-name"),
        snapshot_dir=resolve("etcd-snapshot-dir"),
        s3_location=_describe_s3(values),
        log_file=resolve("log"),
        join_url=_last(values, "server"),
        port=_find_join_port(distribution, values),
        uses_etcd=bool(_last(values, "server")) or _is_on(_last(values, "cluster-init")),
        quota=parse_quota(etcd_arguments.get(QUOTA, "0")),
        fixed_by_flag={name: by_flag[name] for name in ("server", "token-file", QUOTA) if name in by_flag},
        forced_by=_find_forcing_setting(values, etcd_arguments),
        token=token,
        needs_token_drop_in=not _can_start_with(users_values, token, texts),
        token_files=_parse_token_files(token_paths, texts),
    )


def _combine(variables: Values, configs: Mapping[str, str], flags: Sequence[tuple[str, str]]) -> Values:
    """Return the values of each setting, from the weakest source to the strongest. The last one wins."""
    values = variables | _merge_configs(configs)
    for name, value in flags:
        values[name] = [*values.get(name, ()), value]
    return values


def _find_token(values: Values, texts: Mapping[str, str]) -> Token | None:
    token_file = _last(values, "token-file")
    if token_file:  # k3s prefers the file to any `token`.
        return Token.parse(texts.get(token_file, ""))
    return Token.parse(_last(values, "token"))


def _can_start_with(values: Values, wanted: Token | None, texts: Mapping[str, str]) -> bool:
    """Return whether a server with these settings can start on data that needs a token."""
    if not _last(values, "token-file") and not _last(values, "token"):
        return True  # It reads the token in its data directory.
    token = _find_token(values, texts)
    return bool(token and wanted and token.fits(wanted))


def _list_emptied_flags(words: Sequence[str], values: Values) -> tuple[str, ...]:
    """k3s refuses a reset while `server` is set. With `log`, the reset's output would go to that file."""
    written = {word.lstrip("-").partition("=")[0] for word in words if word.startswith("-")}
    flags = []
    for short, name in (("s", "server"), ("l", "log")):
        if short in written:  # k3s refuses a command line that has both forms of a flag.
            flags.append(f"-{short}")
        elif name == "server" or _last(values, name):
            flags.append(f"--{name}")
    return tuple(flags)


def _describe_s3(values: Values) -> str:
    if not _is_on(_last(values, "etcd-s3")):
        return ""
    bucket = _last(values, "etcd-s3-bucket")
    if not bucket:  # The name is in a Secret.
        return "S3"
    return f"the S3 bucket {posixpath.join(bucket, _last(values, 'etcd-s3-folder')).rstrip('/')}"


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


def _read_unit(remote: Remote, unit: str) -> Service:
    listed = remote.run(sh(t"systemctl show {unit} -p FragmentPath -p DropInPaths")).stdout
    properties = dict(line.partition("=")[::2] for line in listed.splitlines())
    if "FragmentPath" not in properties:
        raise SettingsError(f"systemd did not describe {unit}. {Needed.SERVICE.value}")
    paths = [properties["FragmentPath"], *properties.get("DropInPaths", "").split()]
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
        service = Service(paths, specifiers, Files(texts | environment))
        if not service.commands():
            raise SettingsError(f"{unit} has no ExecStart.")
    except ConfigError:  # Its message may quote a token.
        raise SettingsError(f"{unit} or one of its environment files is missing or has a syntax error.") from None
    return service


def _read_files(remote: Remote, words: str) -> dict[str, str]:
    """Return the content of the files that some shell words name, in their order."""
    loop = f'shopt -s extglob nullglob\nLC_ALL=C\nfor path in {words}; do print_content "$path"; done'
    output = remote.run(f"#: read the server's settings\n{PRINT_CONTENT}{loop}\necho end=yes").stdout
    # A file that is left out of the answer would count as absent, and its settings would get their defaults.
    if not output.endswith("end=yes\n"):
        raise Needed.SETTINGS.refuse(remote.name, "the files with the server's settings", "an incomplete answer")
    files = parse_files(output)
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
        except yaml.YAMLError, ValueError:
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
