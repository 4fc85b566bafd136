"""The shell variables through which commands learn a host's deployment and settings.

No command parses etcd's configuration on the host. The survey interprets it on the control node and binds the result to
the host's `Remote`, which exports it to every script.
"""

import posixpath
from collections.abc import Sequence

from requorum.etcd.config.model import EtcdConfig, Launch
from requorum.etcd.config.values import is_true
from requorum.etcd.storage.data_dir import FENCE_NAME
from requorum.hosts.launchers.containers.docker import project_of
from requorum.hosts.launchers.facts.observed import START_OUTPUT, ObservedSource, launcher_of
from requorum.hosts.launchers.facts.runtime import IMAGE_UNITS, TOOLS

TLS_FILES = (
    "trusted-ca-file", "cert-file", "key-file", "client-cert-file", "client-key-file",
    "peer-trusted-ca-file", "peer-cert-file", "peer-key-file", "peer-client-cert-file", "peer-client-key-file",
)  # fmt: skip

_COMM_LENGTH = 15
"""How much of a program's name the kernel shows in /proc/PID/comm."""


def variable_of(setting: str) -> str:
    """Return the variable that carries a setting, such as `etcd_peer_cert_file`. etcd ignores lower-case names."""
    return f"etcd_{setting.replace('-', '_')}"


def variables(conf: EtcdConfig | None, unit: str, bin_dir: str = "", neighbours: Sequence[str] = ()) -> dict[str, str]:
    """Return the variables for one host. They are visible in its process list, so they contain only names, paths and URLs.

    Args:
        conf: The effective settings, if they could be read.
        unit: The systemd unit that runs etcd.
        bin_dir: The directory of etcd's programs, if the inventory gives it.
        neighbours: The units whose etcd processes are not the member's.
    """
    bound = {"etcd_unit": unit, "etcd_neighbours": " ".join(neighbours)}
    launcher = launcher_of(conf)
    runs_in_container = bool(bin_dir and launcher and launcher.engine)
    bound |= _programs(conf.launch if conf else None, bin_dir, runs_in_container=runs_in_container)
    if (bound["etcd_image"] or unit in IMAGE_UNITS) and not bin_dir:  # keeps `ctl` from preferring the host's etcdctl
        bound["etcdctl_path"] = f"{TOOLS}/etcdctl"
    if conf is not None:
        force = conf.settings.get("force-new-cluster")
        published = conf.client_ports | conf.peer_ports if conf.launch and conf.launch.ports else ()
        bound |= {
            "etcd_config_files": "\n".join(conf.texts),
            "etcd_credentials": "\n".join(source for source, _ in conf.credentials),
            "etcd_data_dir": conf.data_dir,
            "etcd_wal_dir": conf.wal_dir,
            "etcd_client_urls": ",".join(conf.local_client_urls),
            "etcd_peer_url": next((url for url in conf.peer_urls if url.startswith("https:")), ""),
            "etcd_published": "|".join(f"{port:04X}" for port in sorted(published)),  # as in /proc/net/tcp
            "etcd_ports": " ".join(map(str, sorted(conf.listen_client_ports | conf.listen_peer_ports))),
            "etcd_hosts": " ".join(map("=".join, conf.query_hosts)),
            "etcd_inner_data_dir": conf.file_for_etcd("data-dir") if conf.is_unpublished else "",
            "etcd_forced_in": force.path if conf.launch and force and is_true(force.value) else "",
            "etcd_auto_tls": "yes" if is_true(conf.get("auto-tls")) and not conf.get("cert-file") else "",
            **{variable_of(setting): conf.file(setting) for setting in TLS_FILES},
        }
    if project := project_of(conf):
        bound |= {
            "etcd_compose_project": project.name,
            "etcd_compose_service": project.service,
            "etcd_compose_directory": project.directory,
        }
    if conf is not None and isinstance(conf.source, ObservedSource):
        bound |= _launcher(conf.source, conf.data_dir)
    return {name: value for name, value in bound.items() if value}


def _launcher(source: ObservedSource, data_dir: str) -> dict[str, str]:
    launcher = source.launcher
    has_other_log = launcher.engine or launcher.unit
    return {
        "etcd_launcher": "yes",
        "etcd_operators_commands": "yes" if launcher.has_operators_commands else "",
        "etcd_own_unit": "yes" if launcher.has_own_unit else "",
        "etcd_engine": launcher.engine,
        "etcd_user": "" if source.launch.image else source.user,
        "etcd_directory": "" if source.launch.image else source.directory,
        "etcd_fence": f"{data_dir}/{FENCE_NAME}",
        "etcd_log_files": "\n".join(
            launcher.log_files if has_other_log else dict.fromkeys((*launcher.log_files, START_OUTPUT))
        ),
        "etcd_definition_files": "\n".join(launcher.files),
    }


def _programs(launch: Launch | None, bin_dir: str, *, runs_in_container: bool) -> dict[str, str]:
    """Return what the unit starts, and where etcdctl and etcdutl are likely to be. `tool` checks that they are."""
    executable = launch.executable if launch and not launch.image else ""
    if runs_in_container:  # The path is then the image's, and only `bin_dir` can have the same program.
        executable = posixpath.basename(executable)
    path = posixpath.join(bin_dir, executable) if executable else ""
    directory = bin_dir or posixpath.dirname(path)
    return {
        "etcd_unit_type": launch.service_type if launch else "",
        "etcd_image": launch.image if launch else "",
        "etcd_container": launch.container if launch else "",
        "etcd_path": path if path.startswith("/") else "",
        "etcd_comm": posixpath.basename(executable)[:_COMM_LENGTH],
        **{f"{name}_path": f"{directory}/{name}" for name in ("etcdctl", "etcdutl") if directory.startswith("/")},
    }
