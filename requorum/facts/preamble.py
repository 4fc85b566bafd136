"""The shell variables through which commands learn a host's deployment and settings.

No command parses etcd's configuration on the host. The survey interprets it on the control node and binds the result to
the host's `Remote`, which exports it to every script.
"""

from __future__ import annotations

from collections.abc import Mapping

from requorum.etcd.config.model import EtcdConfig

TLS_FILES = ("trusted-ca-file", "cert-file", "key-file", "peer-trusted-ca-file", "peer-cert-file", "peer-key-file")
"""The settings that name a certificate, key or CA bundle."""


def variable_of(setting: str) -> str:
    """Return the variable that carries a setting, such as `etcd_peer_cert_file`. etcd ignores lower-case names."""
    return f"etcd_{setting.replace('-', '_')}"


def variables(conf: EtcdConfig, unit: str, binaries: Mapping[str, str] | None = None) -> dict[str, str]:
    """Return the variables for one host. They are visible in its process list, so they contain only paths and URLs.

    Args:
        conf: The effective settings.
        unit: The systemd unit that runs etcd.
        binaries: The paths of `etcd`, `etcdctl` and `etcdutl`, by name, as far as they are known.
    """
    return {
        "etcd_unit": unit,
        **{f"{name}_path": path for name, path in (binaries or {}).items()},
        "etcd_config_files": "\n".join(conf.texts),
        "etcd_data_dir": conf.data_dir,
        "etcd_wal_dir": conf.wal_dir,
        "etcd_client_urls": ",".join(conf.client_urls),
        **{variable_of(setting): conf.get(setting) for setting in TLS_FILES},
    }
