"""The fields that settle what discovery cannot: `unit` and `bin_dir`, under `etcd` or under one of its hosts."""

from __future__ import annotations

import posixpath
import re

from requorum.inventory.value import Value

_UNIT = re.compile(r"\w[\w:.-]{0,120}(@[\w:.-]{1,120})?", re.ASCII)
_OTHER_TYPES = (".socket", ".timer", ".target", ".scope", ".slice", ".mount", ".path")


def service_name(name: str) -> str:
    """Return a service's full name, given with or without `.service`; empty if it is not the name of a service."""
    short = name.removesuffix(".service")
    return f"{short}.service" if _UNIT.fullmatch(short) and not short.endswith(_OTHER_TYPES) else ""


def read_unit(value: Value | None) -> str:
    """Return the full name of the unit; empty if none is given."""
    expected = "the name of a systemd service"
    name = value.text(expected) if value else None
    if value is None or name is None or name == "auto":
        return ""
    if value.is_boolean or not service_name(name):
        value.reject(expected, "write the name as `systemctl status` takes it, such as etcd or etcd@main.service")
    return service_name(name)


def read_bin_dir(value: Value | None) -> str:
    """Return the directory without a trailing slash; empty if none is given."""
    expected = "the absolute path of a directory on the hosts"
    path = value.text(expected) if value else None
    if value is None or path is None:
        return ""
    if not path.startswith("/") or posixpath.basename(path) in ("etcdctl", "etcdutl"):
        value.reject(expected, "write the directory that contains etcdctl, such as /opt/etcd/bin")
    return posixpath.normpath(path)
