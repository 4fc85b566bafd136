"""The modules of operations that steps use, wherever their subject keeps them."""

from requorum.operations import (
    addresses,
    backup,
    certificates,
    etcd,
    fence,
    image_tools,
    manual_force,
    marker,
    membership,
    pod_log,
    restart,
    space,
)
from requorum.procedures.bump import operations as bump
from requorum.procedures.restore import operations as restore

__all__ = [
    "addresses",
    "backup",
    "bump",
    "certificates",
    "etcd",
    "fence",
    "image_tools",
    "manual_force",
    "marker",
    "membership",
    "pod_log",
    "restart",
    "restore",
    "space",
]
