"""With real etcd's logs, the stated period begins before the survivor was frozen or its peers were killed."""

import signal
import subprocess
import time
from contextlib import suppress
from pathlib import Path

import pytest

from requorum.common.shell import call, shell_script
from requorum.common.times import parse_time
from requorum.offline.logs import contact
from requorum.remote.probes.pod_log import LOG_MATCHES
from requorum.run.loss_period import find_missing_writes
from requorum.run.old_copies import Voter
from tests.real_etcd.tail_cluster import BUSY, Cluster, Etcd, Member, b64, until

FREEZE_SECONDS = 4
"""Long enough for the others to elect a leader."""


def read_events(member: Member) -> tuple[contact.Event, ...]:
    functions = shell_script("hosts/launchers/facts/launcher_log.sh") + LOG_MATCHES
    script = f"{functions}add_times | tac | {call('select_newest', contact.LINES, contact.FREQUENT_LINES)}"
    log = (member.folder / f"{member.name}.log").read_text()
    return contact.parse_contact(
        subprocess.run(["bash", "-c", script], input=log, capture_output=True, text=True, check=True).stdout
    )


def is_leader(member: Member) -> bool:
    status = member.client().call("maintenance/status")
    return bool(status["leader"] == status["header"]["member_id"])


def write_for(member: Member, seconds: float) -> None:
    end = time.monotonic() + seconds
    while time.monotonic() < end:
        with suppress(*BUSY):
            member.client(1).call("kv/put", key=b64(b"key"), value=b64(b"value"))
        time.sleep(0.1)


@pytest.mark.parametrize("is_frozen", [False, True], ids=["clean", "frozen"])
@pytest.mark.parametrize("leads", [False, True], ids=["follower", "leader"])
def test_period_begins_in_time(etcds: list[Etcd], tmp_path: Path, leads: bool, is_frozen: bool) -> None:
    for etcd in etcds:
        with Cluster.of(etcd, tmp_path / etcd.version, 3) as cluster:
            survivor = next(member for member in cluster.members if is_leader(member) == leads)
            peers = [member for member in cluster.members if member is not survivor]
            header = survivor.client().call("maintenance/status")["header"]
            assert survivor.process is not None
            out_of_contact = time.time()
            if is_frozen:
                survivor.process.send_signal(signal.SIGSTOP)
                write_for(peers[0], FREEZE_SECONDS)
            for peer in peers:
                peer.kill()
            survivor.process.send_signal(signal.SIGCONT)
            until("a campaign", lambda own=survivor: read_events(own)[-1].kind is contact.Kind.CAMPAIGNED)

            events = read_events(survivor)
            own = Voter(survivor.name, int(header["member_id"]), events, last=(events[-1].term, events[-1].index))
            missing = find_missing_writes(own, [], time.time())
            assert missing.period is not None, (etcd.version, missing)
            assert parse_time(missing.period.since).timestamp() <= out_of_contact, (etcd.version, missing)
