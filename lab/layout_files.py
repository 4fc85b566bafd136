"""Render the unit and the configuration files of each layout in `lab.layouts`."""

from collections.abc import Callable

from lab import compose, docker_run, etcd_files, layouts, podman, supervisord
from lab.settings import CHEAP_LOGINS, SHORT_RETENTION, Files, Settings, take, text, variable, variables
from lab.spec import Host, Spec


def files(spec: Spec, hosts: tuple[Host, ...], host: Host, changes: Settings | None = None) -> Files:
    """Return the files that carry a host's settings, with `changes`. The `debian` layout keeps the package's unit."""
    changes = changes or {}
    if spec.has_past_on_hosts:
        changes = SHORT_RETENTION | changes
    if spec.requires_login and spec.release != "bullseye" and spec.etcd != "3.2":
        changes = CHEAP_LOGINS | changes
    if host.layout_name == layouts.DEFAULT:
        replaced = tuple(f"{variable(flag)}=" for flag in changes)
        lines = [line for line in etcd_files.conf(spec, hosts, host).splitlines() if not line.startswith(replaced)]
        return {host.layout.unit_file: etcd_files.unit(spec), "/etc/etcd/etcd.conf": text(lines + variables(changes))}
    return _RENDERERS[host.layout_name](host, _settings(spec, hosts, host) | changes)


def _settings(spec: Spec, hosts: tuple[Host, ...], host: Host) -> Settings:
    settings = {
        "name": host.etcd_name,
        "data-dir": spec.data_dir.rstrip("/"),
        "listen-peer-urls": host.peer_url,
        "listen-client-urls": f"{host.client_url},{host.scheme}://127.0.0.1:2379",
        "advertise-client-urls": host.client_url,
        "initial-advertise-peer-urls": host.peer_url,
        "initial-cluster": ",".join(f"{peer.etcd_name}={peer.peer_url}" for peer in hosts),
        "initial-cluster-state": "new",
        "initial-cluster-token": "lab-cluster",
    }
    if spec.v2:
        settings["enable-v2"] = "true"
    if tls := host.certificates:
        for prefix, certificate, key in (("", tls.server, tls.server_key), ("peer-", tls.peer, tls.peer_key)):
            settings[f"{prefix}cert-file"] = certificate
            settings[f"{prefix}key-file"] = key
            settings[f"{prefix}trusted-ca-file"] = tls.ca
            settings[f"{prefix}client-cert-auth"] = "true"
    return settings


def _unit(host: Host, *service: str) -> str:
    head = ("[Unit]", "Description=Key-value store", "After=network.target", "")
    tail = ("LimitNOFILE=40000", "", "[Install]", "WantedBy=multi-user.target")
    return text([*head, "[Service]", f"User={host.layout.user}", *service, *tail])


def _debian(host: Host, settings: Settings) -> Files:
    """Leave out what the package's unit sets (the host name and the data directory) and what etcd assumes."""
    defaults = {"name": host.name, "data-dir": layouts.DEBIAN_DATA_DIR, "initial-cluster-state": "new"}
    lines = ["## Settings of etcd.service. A commented line shows a default."]
    for flag, value in settings.items():
        lines += ["", f'{"# " if defaults.get(flag) == value else ""}{variable(flag)}="{value}"']
    return {"/etc/default/etcd": text(lines)}


def _kubespray(host: Host, settings: Settings) -> Files:
    settings |= {"heartbeat-interval": "250", "election-timeout": "2500", "auto-compaction-retention": "8"}
    client = {
        "ENDPOINTS": "https://127.0.0.1:2379",
        "CACERT": settings["trusted-ca-file"],
        "CERT": settings["cert-file"],
        "KEY": settings["key-file"],
    }
    lines = [
        "# Written by the installer.",
        *(f"{variable(flag)}={value}" for flag, value in settings.items()),
        "",
        "# For etcdctl",
        *(f"ETCDCTL_{name}={value}" for name, value in client.items()),
    ]
    start = f"ExecStart={host.layout.programs}/etcd"
    service = ("Type=notify", "EnvironmentFile=/etc/etcd.env", start, "NotifyAccess=all")
    return {
        host.layout.unit_file: _unit(host, *service, "Restart=always", "RestartSec=10s"),
        "/etc/etcd.env": text(lines),
    }


def _flags(host: Host, settings: Settings) -> Files:
    """Use all three forms of a flag: `--flag value`, `--flag=value`, and a Boolean flag without a value."""
    words = [
        f"--{flag}"
        if value == "true"
        else f"--{flag}{' ' if flag.endswith(('name', 'urls', 'cluster')) else '='}{value}"
        for flag, value in settings.items()
    ]
    start = " \\\n  ".join([f"ExecStart={host.layout.programs}/etcd", *words])
    return {host.layout.unit_file: _unit(host, "Type=simple", start, "Restart=on-failure", "RestartSec=5")}


def _environment(host: Host, settings: Settings) -> Files:
    """The unit describes a cluster of one. A drop-in overrides that, with two assignments on one line."""
    cluster = take(settings, "initial-cluster", "initial-cluster-token")
    settings["initial-cluster"] = f"{host.etcd_name}={host.peer_url}"
    lines = [f"Environment={variable(flag)}={value}" for flag, value in settings.items()]
    start = f"ExecStart={host.layout.programs}/etcd"
    both = " ".join(f'"{variable(flag)}={value}"' for flag, value in cluster.items())
    return {
        host.layout.unit_file: _unit(host, "Type=notify", *lines, start, "Restart=on-failure"),
        f"{host.layout.unit_file}.d/20-cluster.conf": text(["[Service]", "# All members", f"Environment={both}"]),
    }


def _yaml(host: Host, settings: Settings) -> Files:
    """The unit also sets a data directory, which etcd ignores because it has a configuration file."""
    path, tls = "/etc/etcd/etcd.conf.yml", take(settings, "-file", "-auth")
    settings["enable-grpc-gateway"] = "true"  # for the lab's client; with a file, etcd 3.4 defaults to false
    lines = ["# With this file, etcd ignores its flags and variables."]
    for flag, value in settings.items():
        shown = f"'{value}'" if flag.endswith(("name", "state", "token")) else value
        lines.append(f"{flag}: {shown}{'  # used only at the first start' if flag == 'initial-cluster-state' else ''}")
    for section, prefix in (("client", ""), ("peer", "peer-")):
        lines += ["", f"{section}-transport-security:"]
        names = ("cert-file", "key-file", "trusted-ca-file", "client-cert-auth")
        lines += [f"  {name}: {tls[prefix + name]}" for name in names]
    start = f"ExecStart={host.layout.programs}/etcd --config-file {path}"
    unit = _unit(host, "Type=notify", "Environment=ETCD_DATA_DIR=/var/lib/etcd/unused", start, "Restart=on-failure")
    return {host.layout.unit_file: unit, path: text(lines)}


def _mixture(host: Host, settings: Settings) -> Files:
    """Spread the settings over a unit, a drop-in that replaces its command, and an awkward but valid environment file."""
    path, program = "/etc/sysconfig/etcd-member", f"{host.layout.programs}/etcd"
    tls = " ".join(f"--{flag}={value}" for flag, value in take(settings, "-file", "-auth").items())
    state, name, data_dir = (settings.pop(flag) for flag in ("initial-cluster-state", "name", "data-dir"))
    members = settings.pop("initial-cluster").replace(",", ",\\\n")
    lines = [
        "; A semicolon also starts a comment.",
        "ETCD_DATA_DIR=/var/lib/etcd/overridden",
        f"  ETCD_DATA_DIR = {data_dir}  ",
        "# systemd ignores a line with export.",
        "export ETCD_DATA_DIR=/var/lib/etcd/ignored",
        f"MEMBER='{name}'",
        f'ETCD_INITIAL_CLUSTER="{members}"',
        *(f"{variable(flag)}= '{value}'" for flag, value in settings.items()),
        f'TLS_FLAGS="{tls}"',
    ]
    overridden = "Environment=ETCD_INITIAL_CLUSTER_TOKEN=overridden"
    service = ("Type=notify", overridden, "EnvironmentFile=-/etc/sysconfig/absent", "EnvironmentFile=/etc/sysconfig/%p")
    start = f"ExecStart={program} --name ${{MEMBER}} \\\n    --initial-cluster-state {state} $TLS_FLAGS"
    return {
        host.layout.unit_file: _unit(host, *service, f"ExecStart={program} --name replaced", "Restart=on-failure"),
        f"/etc/systemd/system/{host.layout.unit}.service.d/override.conf": text(["[Service]", "ExecStart=", start]),
        path: text(lines),
    }


_RENDERERS: dict[str, Callable[[Host, Settings], Files]] = {
    "debian": _debian,
    "kubespray": _kubespray,
    "flags": _flags,
    "environment": _environment,
    "yaml": _yaml,
    "mixture": _mixture,
    "compose-command": compose.with_command,
    "compose-environment": compose.with_environment,
    "compose-override": compose.with_override,
    "quadlet-environment": podman.quadlet_with_environment,
    "quadlet-exec": podman.quadlet_with_exec,
    "podman-unit": podman.detached_unit,
    "run-flags": docker_run.with_flags,
    "run-variables": docker_run.with_variables,
    "run-entrypoint": docker_run.with_entrypoint,
    "supervised-script": supervisord.with_script,
    "supervised-group": supervisord.with_group,
    "supervised-command": supervisord.with_command,
}
