"""The witness's load, which writes to every member throughout a run."""

import itertools
from collections.abc import Iterator
from contextlib import closing, contextmanager

from lab.errors import LabError
from lab.load import Load, Writes
from lab.past import history
from lab.witness.scene import Scene
from lab.writer import Write, write_numbered

_TIMEOUT = 2
_INTERVAL = 0.5
_WRITES_PER_CONNECTION = 6
"""An open connection would hide a bad certificate, but a handshake for each write slows the lab down."""


@contextmanager
def writing(scene: Scene, numbers: Iterator[int]) -> Iterator[Load]:
    """Write keys with these numbers for as long as the block runs. Each member has been tried once before it begins."""
    with Load([_write_to(scene, member, numbers) for member in scene.list_members()], _INTERVAL) as load:
        load.wait_until_tried()
        yield load


def _write_to(scene: Scene, member: str, numbers: Iterator[int]) -> Writes:
    # After a failure, look up the member's address and log in again.
    while True:
        try:
            with closing(scene.connect(member, history.WITNESS, _TIMEOUT)) as client:
                client.try_log_in(history.WITNESS)
                for count in itertools.count(1):
                    write = write_numbered(client, history.WITNESS_PREFIX, next(numbers))
                    yield write
                    if write.revision is None:
                        break
                    if count % _WRITES_PER_CONNECTION == 0:
                        client.close()  # The next request connects again, and keeps the login.
        except LabError as error:
            yield Write.unsent(member, error)
