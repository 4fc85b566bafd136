"""Simulate power losses, and work out from the remaining members' own files what a recovery must preserve."""

import random
import shutil
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path

from lab import Lab, wait
from lab.spec import Host
from requorum.etcd.storage.backend import read_image
from requorum.etcd.storage.expected_state import Prediction
from requorum.etcd.storage.requests import Put, read_request
from requorum.hosts.storage.member_data import predict_keys
from tests.real_etcd.tail_cluster import Etcd
from tests.real_etcd.tail_host import LocalHost, facts_of, read
from tests.real_etcd.tail_images import KINDS, Newest
from tests.real_etcd.tail_oracle import begins_with_first_entry, keys_in_log, v2_keys_in_log
from tests.rehearsal.helpers.journals import step_name
from tests.rehearsal.helpers.killed_runs import changes
from tests.rehearsal.helpers.runbook_runs import Done
from tests.stored_keys import keys_at
from tests.unit.etcd.wal_writer import read_entries

LOCAL_ETCD = Etcd(Path("/usr/bin"))
V2_KEYS = rb"/v2-load/\d+/\d{6}"
KEYS = rb"/load/\d+/\d+"
"""The keys that the load's clients write, once each. Leased keys are left out, because they expire."""


def lose_all_power(lab: Lab, survivor: Host) -> None:
    """Cut the power of all hosts at once. The survivor boots with what it had synced, and the others without data."""
    others = [host for host in lab.hosts if host != survivor]
    lab.power_off(*lab.hosts)
    # A host that is killed keeps its page cache, so the unsynced records are removed here.
    KINDS["cut after the last synced entry"](Newest(lab.data_directory(survivor)), random.Random(0))
    lab.boot(survivor)
    lab.wait_peers_listen([survivor])
    for host in others:
        lab.destroy_data(host)
    lab.boot(*others)


def grow_tail(lab: Lab, host: str) -> None:
    """Reboot a host so that it has uncommitted WAL entries: the power loss drops all records after its last entry."""
    lab.power_off(host)
    KINDS["cut after the last synced entry"](Newest(lab.data_directory(host)), random.Random(0))
    lab.boot(host)
    lab.wait_peers_listen([host])


def assert_tail_kept(done: Done) -> None:
    """Assert that the survivor had WAL entries above its commit index, so that step 41 had to try them on a copy."""
    assert "commit_wal" in {step_name(change.step) for change in changes(done)}, done.output


@dataclass(frozen=True)
class Oracle:
    """What one member's valid WAL and database contain."""

    keys: set[str]
    prediction: Prediction
    """The expected state of every key after the last WAL entry."""
    tail: int
    """The number of uncommitted WAL entries."""


def oracle(lab: Lab, host: Host, folder: Path) -> Oracle:
    """Read a copy of a member's data. The member must have no leader, so that nothing is appended meanwhile."""
    copy = folder / host.short
    found: list[Oracle] = []

    def is_readable() -> bool:
        shutil.rmtree(copy, ignore_errors=True)
        shutil.copytree(lab.data_directory(host) / "member", copy / "member", ignore=shutil.ignore_patterns("*.tmp"))
        facts, local = facts_of(copy), LocalHost(LOCAL_ETCD)
        data = read(local, facts)
        if data.error:
            return False
        prediction = predict_keys(local, facts, data, data.last_keepable_index)  # type: ignore[arg-type]
        found.append(Oracle(_keys_in(copy), prediction, data.last_keepable_index - (data.commit or 0)))
        return True

    wait.until(is_readable, f"readable data of {host.name}", 30)
    return found[-1]


def _keys_in(data: Path) -> set[str]:
    """Return the keys that a member's valid WAL writes or its database contains.

    If Requorum's WAL reader stopped too early, the test would expect too little. So a WAL that starts at its first entry is
    also read by an independent reader.
    """
    database, wal = (data / "member/snap/db").read_bytes(), data / "member/wal"
    found = set(keys_at(database, read_image(database).revision))
    _, entries = read_entries([(path.name, path.read_bytes()) for path in wal.glob("*.wal")], 0)
    for entry in entries:
        request = None if entry.type else read_request(entry.data)
        if isinstance(request, Put):
            found.add(request.key)
    keys = {key.decode(errors="replace") for key in found}
    return keys | keys_in_log(wal, KEYS) | v2_keys_in_log(wal, V2_KEYS) if begins_with_first_entry(wal) else keys


def without_leader(lab: Lab, hosts: Sequence[Host]) -> None:
    """Wait until none of these members is healthy."""
    wait.until(lambda: not any(lab.healthy(host) for host in hosts), "no leader", 30)
