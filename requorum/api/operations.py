"""The modules of operations that steps use, wherever their subject keeps them. A subject's module is imported on use."""

from typing import TYPE_CHECKING

from requorum import _compat
from requorum.imports import import_on_use
from requorum.operations import addresses, backup, etcd, fence, image_tools, manual_force, marker, membership, pod_log

_SUBJECTS = {
    "bump": "requorum.procedures.bump.operations",
    "certificates": "requorum.procedures.certificates.operations",
    "restart": "requorum.procedures.start.operations",
    "restore": "requorum.procedures.restore.operations",
    "space": "requorum.procedures.quota.operations",
    "v2": "requorum.procedures.v2.operations",
}

if TYPE_CHECKING:
    from requorum.procedures.bump import operations as bump
    from requorum.procedures.certificates import operations as certificates
    from requorum.procedures.quota import operations as space
    from requorum.procedures.restore import operations as restore
    from requorum.procedures.start import operations as restart
    from requorum.procedures.v2 import operations as v2
else:
    __getattr__ = import_on_use(__name__, _SUBJECTS)

_compat.add_moved_operations(backup)
