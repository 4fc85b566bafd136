"""The modules of operations that steps use, wherever their subject keeps them."""

from requorum import _compat
from requorum.hosts.operations import (
    addresses,
    backup,
    etcd,
    fence,
    image_tools,
    manual_force,
    marker,
    membership,
    pod_log,
    without_member,
)
from requorum.hosts.procedures.bump import operations as bump
from requorum.hosts.procedures.certificates import operations as certificates
from requorum.hosts.procedures.quota import operations as space
from requorum.hosts.procedures.restore import operations as restore
from requorum.hosts.procedures.start import operations as restart
from requorum.hosts.procedures.v2 import operations as v2

_compat.add_moved_operations(backup)
_compat.add_move_data_aside(etcd)
_compat.keep_script_subclasses()
