"""Facts of hosts that run etcd in a container or in OpenShift's pod."""

from tests.unit.builders import facts
from tests.unit.pods import container_unit, pod_unit

POD_HOST = facts(0, unit=pod_unit())
CONTAINER_HOST = facts(0, unit=container_unit())
