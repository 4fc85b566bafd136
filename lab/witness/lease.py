"""The witness's short lease, which it renews through every member, as a leader election would."""

from collections.abc import Iterable, Iterator
from contextlib import closing, contextmanager, suppress

from lab.client import Client
from lab.errors import LabError
from lab.load import Load, Writes
from lab.past import history
from lab.witness.scene import Scene
from lab.writer import Write

KEY = f"{history.WITNESS_PREFIX}leader"
SECONDS = 15
"""The time to live of an API server's lease. It exceeds the pause that a run need not announce."""
_TIMEOUT = 2
_INTERVAL = 1


@contextmanager
def holding_lease(scene: Scene, serving: Iterable[str]) -> Iterator[bool]:
    """Hold KEY under a lease for as long as the block runs. Yield False if none of the `serving` members has accepted it."""
    lease = _acquire(scene, serving)
    if not lease:
        yield False
        return
    try:
        # One member that does not answer must not delay the renewals through the others.
        with Load([_renew_through(scene, member, lease) for member in scene.list_members()], _INTERVAL):
            yield True
    finally:
        _release(scene, serving, lease)


def _acquire(scene: Scene, members: Iterable[str]) -> int:
    for member in members:
        with suppress(LabError), _logged_in(scene, member) as client:
            lease = client.grant(SECONDS)
            client.put(KEY.encode(), b"witness", lease)
            return lease
    return 0


def _release(scene: Scene, members: Iterable[str], lease: int) -> None:
    """Revoke the lease, because its expiry would delete the key at some moment of a later run."""
    for member in members:
        with suppress(LabError), _logged_in(scene, member) as client:
            client.call("/kv/lease/revoke", ID=str(lease))
            return


def _renew_through(scene: Scene, member: str, lease: int) -> Writes:
    while True:
        try:
            with _logged_in(scene, member) as client:
                # The gateway reports the errors of a stream in its body.
                while "result" in client.call("/lease/keepalive", ID=str(lease)):
                    yield Write(KEY, "", 0, member)
            raise LabError("the renewal was refused")
        except (LabError, ValueError) as error:
            yield Write(KEY, "", None, member, str(error))


@contextmanager
def _logged_in(scene: Scene, member: str) -> Iterator[Client]:
    with closing(scene.connect(member, history.WITNESS, _TIMEOUT)) as client:
        client.try_log_in(history.WITNESS)
        yield client
