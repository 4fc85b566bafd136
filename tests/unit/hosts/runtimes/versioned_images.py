"""A host whose etcd comes from an image."""

from tests.unit.builders import facts
from tests.unit.pods import container_unit

CONTAINER_HOST = facts(0, unit=container_unit())
