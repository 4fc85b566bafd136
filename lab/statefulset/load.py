"""Write to a StatefulSet in the background, and find the acknowledged writes that it has lost."""

import itertools
from contextlib import closing

from lab import writer
from lab.errors import LabError
from lab.load import Load, Writes
from lab.statefulset.etcd import Etcd
from lab.writer import Write

_PREFIX = "/load/"


def writing(etcd: Etcd) -> Load:
    """Return the load of one client. It stays with a member until a request fails, and then tries the next."""
    return Load([_write_with_failover(etcd)], pause=0.1, pause_after_error=0.5)


def find_lost_writes(etcd: Etcd, load: Load) -> list[str]:
    """Describe each acknowledged write that a member lacks. The cluster must be whole."""
    acknowledged = load.acknowledged
    etcd.wait_whole()
    lost = []
    for member in etcd.members:
        for line in writer.missing(acknowledged, etcd.read_all(member, _PREFIX)):
            lost.append(f"etcd-{member}: {line}")
    return lost


def _write_with_failover(etcd: Etcd) -> Writes:
    numbers = itertools.count()
    for member in itertools.cycle(etcd.members):
        try:
            client = etcd.client(member, timeout=3)
        except LabError as error:
            yield Write.unsent(f"etcd-{member}", error)
            continue
        with closing(client):
            for number in numbers:
                write = writer.write_numbered(client, _PREFIX, number)
                yield write
                if write.revision is None:
                    break
