"""Is the cluster slow, or nearly full? These checks change no data, and can run every day."""

from requorum.api import ALWAYS, Role, step
from requorum.internal import verify_size, verify_speed


@step(60, "The members are fast enough", on=Role.CONTROL_NODE, when=ALWAYS)
def test_speed() -> None:
    """A member on a slow disk or behind a slow link still serves reads, while its writes time out."""
    verify_speed()


@step(61, "The database has room below its quota", on=Role.CONTROL_NODE, when=ALWAYS)
def test_size() -> None:
    """At its quota, etcd refuses every write. This warns from 80 %, and fails from 95 %."""
    verify_size()
