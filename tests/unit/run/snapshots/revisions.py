"""The revisions of the sample snapshots."""

from requorum.etcd.storage.backend import read_image
from tests.unit.run.snapshots.snapshot_files import GOOD

REVISION = read_image(GOOD).revision
LATER = GOOD.replace(*(number.to_bytes(8, "big") + b"_" for number in (REVISION, REVISION + 9)))
