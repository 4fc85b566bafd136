"""Operations: pure functions from facts to a list of changes. Only the executor applies them."""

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
)
