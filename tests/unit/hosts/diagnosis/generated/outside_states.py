"""Generated states that have a cause outside etcd."""

import re
from collections.abc import Iterator

from tests.unit.hosts.diagnosis.generated.adapter import Outcome, recover
from tests.unit.hosts.diagnosis.generated.model import CAUSES, World
from tests.unit.hosts.diagnosis.generated.properties import decode_state

SPREADS = ("current:{0}", "current current current:{0}", "lagging current:{0} current:{0}", "current:{0} " * 3)


def decode_outside_state(choices: bytes, causes=CAUSES) -> str:
    """Return a state with one cause on one host, a majority or all. In half of them, the data has no unusual fault."""
    cause, spread, first, mixture, circumstances = choices[:5]
    words = decode_state(choices[5:]).split()
    hosts, options = [word for word in words if word.islower()], [word for word in words if word.isupper()]
    if mixture < 128:
        hosts = [re.sub(r"^[^:]+", ("current", "lagging", "current", "empty")[len(word) % 4], word) for word in hosts]
    for index in range(first, first + (1, len(hosts) // 2 + 1, len(hosts))[spread % 3]):
        hosts[index % len(hosts)] = f"{hosts[index % len(hosts)].partition(':')[0]}:{list(causes)[cause % len(causes)]}"
    options += [one for bit, one in enumerate(("ONCE", "TRIED", "NO-SANDBOX")) if circumstances >> bit & 1]
    return " ".join([*hosts, *options])


def commands(world: World) -> Iterator[Outcome]:
    """Yield the outcomes of the plain command, and of the one that it prints."""
    first = recover(world.state)
    yield first
    yield recover(world.state, first.asked)
