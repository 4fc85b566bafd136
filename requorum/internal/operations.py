"""The modules of operations that steps use, wherever their subject keeps them."""

from requorum.hosts.operations import (
    addresses,
    backup,
    etcd,
    fence,
    image_tools,
    manual_force,
    marker,
    membership,
    without_member,
)
from requorum.hosts.procedures.bump import operations as bump
from requorum.hosts.procedures.certificates import operations as certificates
from requorum.hosts.procedures.members import operations as retirement
from requorum.hosts.procedures.quota import operations as space
from requorum.hosts.procedures.restore import operations as restore
from requorum.hosts.procedures.start import operations as restart
from requorum.hosts.procedures.v2 import operations as v2
