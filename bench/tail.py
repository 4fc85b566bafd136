"""Give the survivor a tail (WAL entries above its commit index) without cutting its power.

A leader whose followers are paused appends writes but cannot commit them. None is acknowledged, so the bare commands
lose nothing by dropping them and pass the same verification as the runbook.
"""

from bench.writes import PATIENCE
from lab import Lab, LabError
from lab.client import Client
from lab.parallel import in_parallel
from lab.spec import Host

ENTRIES = 20


def grow(lab: Lab, host: Host) -> None:
    """Give the leader of a healthy cluster uncommitted WAL entries. The others stay paused until they are broken."""
    clients = [lab.client(host, PATIENCE) for _ in range(ENTRIES)]
    # Connect first: a leader without responsive followers steps down after an election timeout.
    if not all(in_parallel(Client.healthy, clients)):
        raise LabError(f"{host.name} is not the leader of a healthy cluster")
    in_parallel(
        lambda other: lab.run(other, "kill -STOP $(pidof etcd)"), [other for other in lab.hosts if other != host]
    )
    acknowledged = in_parallel(lambda numbered: _put(*numbered), enumerate(clients))
    for client in clients:
        client.close()
    if any(acknowledged):
        raise LabError(f"{host.name} acknowledged a write although all other members are paused")


def require_kept(output: str) -> None:
    """Raise LabError unless the runbook's output shows that it kept uncommitted WAL entries."""
    if "Keeping the uncommitted WAL entries" not in " ".join(output.split()):
        raise LabError("the runbook found no uncommitted WAL entries:\n" + "\n".join(output.splitlines()[-40:]))


def _put(number: int, client: Client) -> bool:
    """Write one key and return whether it was acknowledged."""
    try:
        client.put(b"/bench/tail-%d" % number, b"1")
    except LabError:
        return False
    return True
