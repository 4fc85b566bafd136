"""Each rule of the witness can fail. The cluster is a fake here; tests/rehearsal/lab/test_witness.py uses real ones."""

import base64
import json
import math
import threading
import time
from datetime import UTC, datetime, timedelta
from types import SimpleNamespace

import pytest

from lab import LabError, wait
from lab.client import KeyValue
from lab.witness import Run, Witness, WitnessError, changes, judge, lease, load
from lab.witness.account import Seen, judge_account
from requorum.hosts.procedures.restart_order import PAUSE_NOTICE
from tests.unit.lab.stated_losses import UNKNOWN, counted, in_period

OLD_KEY = b"/shop/old"
LEASED_KEY = lease.KEY.encode()
OLD_VALUE = b"value 1 0123456789abcdef"


class FakeCluster:
    """A scene whose members share one store. It is also the client of each member."""

    def __init__(self, directory):
        self.keys = {OLD_KEY: KeyValue(OLD_VALUE, 1, 1, 1)}
        self.users = ["root", "shop"]
        self.down = set()
        self.other_etcd = {"the process": "7"}
        self.directory = directory
        self.revision = 1
        self.lock = threading.Lock()
        self.address = "fake"

    def list_members(self):
        return ["etcd-0", "etcd-1"]

    def connect(self, member, login, timeout):
        if member in self.down:
            raise LabError("certificate verify failed")
        return self

    def describe_other_etcd(self):
        return dict(self.other_etcd)

    def list_backups(self):
        return list(self.directory.glob("*.db"))

    def healthy(self):
        return True

    def grant(self, seconds):
        return 7

    def put(self, key, value, lease=0):
        with self.lock:
            self.revision += 1
            self.keys[key] = KeyValue(value, self.revision, self.revision, 1)
            return self.revision

    def put_all(self, pairs):
        for key, value in pairs:
            self.put(key, value)

    def read_all(self, prefix):
        return {key: value for key, value in self.keys.items() if key.startswith(prefix)}

    def call(self, path, **fields):
        if path == "/kv/deleterange":
            return self.keys.pop(base64.b64decode(fields["key"]))
        if path == "/kv/lease/revoke":
            return self.keys.pop(LEASED_KEY, None)
        answers = {
            "/lease/keepalive": {"result": {}},
            "/auth/user/list": {"users": self.users},
            "/auth/user/get": {},
            "/auth/role/list": {},
            "/kv/lease/timetolive": {"TTL": "9"},
        }
        return answers[path]

    def try_log_in(self, login):
        return True

    def close(self):
        pass


@pytest.fixture
def cluster(tmp_path, monkeypatch):
    monkeypatch.setattr(judge, "_SETTLE_SECONDS", -1)
    monkeypatch.setattr(load, "_INTERVAL", 600)  # Each member gets one write, before the run.
    return FakeCluster(tmp_path)


def watch(witness, act, *arguments, exit=0, output=""):
    with witness.watching(arguments) as run:
        act()
        run.exit = exit
        run.output = output


def lose_own_writes(cluster):
    cluster.keys = {key: value for key, value in cluster.keys.items() if key in (OLD_KEY, LEASED_KEY)}


def test_a_harmless_run_passes(cluster):
    watch(Witness(cluster), lambda: None)
    assert len(cluster.keys) == 3


def test_the_short_lease_expires(cluster):
    with pytest.raises(WitnessError, match="lease has expired"):
        watch(Witness(cluster), lambda: cluster.keys.pop(LEASED_KEY))


@pytest.mark.parametrize(
    ("arguments", "output"), [(["--accept-pause"], ""), ([], PAUSE_NOTICE), ([], "The cluster will be stopped")]
)
def test_the_lease_may_expire_in_an_announced_pause(cluster, arguments, output):
    watch(Witness(cluster), lambda: cluster.keys.pop(LEASED_KEY), *arguments, output=output)
    assert LEASED_KEY not in cluster.keys


def test_no_lease_is_expected_of_a_cluster_that_did_not_serve(cluster):
    witness = Witness(cluster)
    cluster.down = {"etcd-0", "etcd-1"}
    watch(witness, cluster.down.clear)
    assert LEASED_KEY not in cluster.keys


@pytest.mark.parametrize("exit", [0, 1, -9])
def test_an_acknowledged_write_is_lost(cluster, exit):
    with pytest.raises(WitnessError, match=r"/witness/000000: acknowledged at revision \d by fake, but missing"):
        watch(Witness(cluster), lambda: lose_own_writes(cluster), exit=exit)


@pytest.mark.parametrize(("users", "fault"), [(["root"], "user shop"), (["root", "shop", "leaver"], "user leaver")])
@pytest.mark.parametrize("arguments", [(), ("--accept-loss",)])
def test_a_user_of_the_past_is_lost_or_returns(cluster, users, fault, arguments):
    with pytest.raises(WitnessError, match=fault):
        watch(Witness(cluster), lambda: setattr(cluster, "users", users), *arguments)


def test_a_consent_lasts_until_the_recovery_ends(cluster):
    witness = Witness(cluster)
    watch(witness, lambda: None, "--accept-loss", exit=-9)
    watch(witness, lambda: lose_own_writes(cluster))
    with pytest.raises(WitnessError, match="but missing"):
        watch(witness, lambda: lose_own_writes(cluster))


def test_no_consent_covers_the_past(cluster):
    with pytest.raises(WitnessError, match="/shop/old"):
        watch(Witness(cluster), cluster.keys.clear, "--restore", "backup")


def test_a_member_no_longer_serves(cluster):
    with pytest.raises(WitnessError, match="etcd-1 served the witness before the run"):
        watch(Witness(cluster), lambda: cluster.down.add("etcd-1"))


def test_a_success_without_a_cluster(cluster):
    witness = Witness(cluster)
    cluster.down = {"etcd-0", "etcd-1"}
    watch(witness, lambda: None, "--abort")
    with pytest.raises(WitnessError, match="succeeded with 1 members, but 0 serve"):
        watch(witness, lambda: None)
    with pytest.raises(WitnessError, match="succeeded with 2 members, but 1 serve"):
        watch(witness, lambda: cluster.down.remove("etcd-0"), output="RECOVERED 2 of 2 members are healthy.")


def test_a_pause_must_be_announced(cluster, monkeypatch):
    clock = SimpleNamespace(now=0)
    clock.monotonic = lambda: clock.now
    monkeypatch.setattr(judge, "time", clock)
    monkeypatch.setattr("lab.load.time", clock)

    def pause():
        clock.now += 30

    witness = Witness(cluster)
    watch(witness, pause, output=PAUSE_NOTICE)
    with pytest.raises(WitnessError, match="writes stopped for 30 s"):
        watch(witness, pause)


def test_the_outage_before_the_first_write_is_no_pause():
    assert judge.find_longest_pause([100, 101, 105], ended=106) == judge.Pause(4, 101)
    assert judge.find_longest_pause([], ended=106).seconds == 0


def test_only_a_stop_of_the_whole_cluster_allows_any_pause():
    assert Run((), output="Restore: a, b. etcd will be\n stopped there.").announced_pause == math.inf
    assert Run((), output="Fence: a. etcd will stay stopped there.").announced_pause == judge.ELECTION_SECONDS


def test_the_other_etcd_is_restarted(cluster):
    with pytest.raises(WitnessError, match="the other etcd was touched: the process was '7'"):
        watch(Witness(cluster), lambda: cluster.other_etcd.update({"the process": "8"}))


def test_a_backup_may_be_removed_only_while_its_keys_exist_elsewhere(cluster, tmp_path):
    first, second = tmp_path / "first.db", tmp_path / "second.db"
    for path in (first, second):
        path.write_bytes(b"\0" + OLD_VALUE + b"\0")
    witness = Witness(cluster)
    cluster.keys.clear()
    witness.start_again()
    watch(witness, first.unlink)
    with pytest.raises(WitnessError, match=r"second\.db is gone, and 1 of its keys exist nowhere else"):
        watch(witness, second.unlink)


def give_account(folder, detail="", **fields):
    """Write the summary of a recovery that began 40 seconds ago, and return the run's output."""
    summary = {
        "class": "recovered",
        "changes_made": 1,
        "recovery_started": (datetime.now(UTC) - timedelta(seconds=40)).isoformat(),
        "earlier_runs": [],
        "loss": None,
        "seconds_without_writes": None,
        "account": {"is_over": {"detail": detail}} if detail else {},
        "tasks": [],
    }
    (folder / "summary.json").write_text(json.dumps(summary | fields))
    return f"report    {folder}/report.html"


@pytest.mark.parametrize(
    ("loss", "fault"),
    [
        (None, "states no loss"),
        ({"extent": "none"}, "states no loss"),
        (counted(missing_keys=1, users=1), "gives 1 for missing_keys, but 2 are lost"),
        (counted(missing_keys=2), "gives 0 for users"),
        (counted(missing_keys=2, users=1), ""),
        (counted(missing_keys=1, is_lower_bound=True), ""),
        ({"extent": "unknown", "counts": None}, ""),
    ],
)
def test_the_stated_loss_covers_that_of_a_killed_run(cluster, tmp_path, loss, fault):
    witness = Witness(cluster)
    cluster.users.append("newcomer")
    witness.note_accounts()

    def restore():
        lose_own_writes(cluster)
        cluster.users.pop()

    watch(witness, restore, "--accept-loss", exit=-9)
    output = give_account(tmp_path, loss=loss)
    if fault:
        with pytest.raises(WitnessError, match=fault):
            watch(witness, lambda: None, output=output)
    else:
        watch(witness, lambda: None, output=output)


@pytest.fixture
def broken(cluster, tmp_path, monkeypatch):
    """Return a function that loses a creation, a change and a deletion, and returns the witness and those writes."""
    monkeypatch.setattr(changes, "_INTERVAL", 0.001)
    wal = tmp_path / "0.wal"

    def lose_changes(write_wal=lambda lost: b""):
        witness = Witness(cluster)
        with witness.changing_keys(lambda: [wal]) as written:
            wait.until(lambda: len(written.tried) >= 6, "each kind of write", 10, every=0.001)
            lost = {change.as_absent().counted_as: change for change in written.tried}
            wal.write_bytes(write_wal(lost))
        for change in lost.values():
            cluster.keys.pop(change.key, None)
            if change.before is not None:
                cluster.put(change.key, change.before)
        return witness, written

    return lose_changes


@pytest.mark.parametrize(
    ("loss", "fault"),
    [
        (UNKNOWN, ""),
        ((60,), ""),
        ((60, 30), "has not said that it can be"),
        ((-30,), "has not said that it can be"),
        ({"extent": "none"}, "has not said that it can be"),
    ],
)
def test_a_loss_without_consent_must_be_admitted(broken, tmp_path, loss, fault):
    witness, _ = broken()
    output = give_account(tmp_path, loss=in_period(*loss) if isinstance(loss, tuple) else loss)
    if fault:
        with pytest.raises(WitnessError, match=f"in 3 places.*{fault}"):
            watch(witness, lambda: None, output=output)
    else:
        watch(witness, lambda: None, output=output)
        assert len(witness.lost_writes) == 3


@pytest.mark.parametrize("kind", ["missing_keys", "changed_keys", "deleted_keys"])
def test_a_write_in_a_wal_may_be_lost_only_with_consent(broken, tmp_path, kind):
    def write_wal(lost):
        change = lost[kind]
        return change.after or bytes([0x2A, len(change.key) + 2, 0x0A, len(change.key)]) + change.key

    witness, _ = broken(write_wal)
    output = give_account(tmp_path, loss=UNKNOWN)
    with pytest.raises(WitnessError, match=r"in 1 places.*although a member had it on disk"):
        watch(witness, lambda: None, output=output)
    watch(witness, lambda: None, "--accept-loss", output=output)


def test_a_consent_does_not_excuse_a_wrong_period(broken, tmp_path):
    witness, _ = broken()
    with pytest.raises(WitnessError, match="3 lost writes are outside the stated period"):
        watch(witness, lambda: None, "--accept-loss", output=give_account(tmp_path, loss=in_period(-30)))


def test_unknown_covers_no_other_write(broken, cluster, tmp_path):
    witness, written = broken()
    output = give_account(tmp_path, loss=UNKNOWN)
    watch(witness, lambda: None, output=output)
    changed = next(change for change in written.tried if change.before and change.after)
    for key in (OLD_KEY, b"/witness/000000", written.untouched[0][0], changed.key):
        stored = cluster.keys.pop(key)
        with pytest.raises(WitnessError, match=key.decode()):
            watch(witness, lambda: None, output=output)
        cluster.keys[key] = stored


def test_a_later_run_must_count_what_an_earlier_one_has_lost(broken, tmp_path):
    witness, _ = broken()
    watch(witness, lambda: None, output=give_account(tmp_path, loss=UNKNOWN))
    true_counts = {"missing_keys": 1, "changed_keys": 1, "deleted_keys": 1}
    watch(witness, lambda: None, output=give_account(tmp_path, loss=counted(**true_counts)))
    for wrong, fault in (({"deleted_keys": 0}, "but 1 are lost"), ({"changed_keys": 2}, "but at most 1 are lost")):
        with pytest.raises(WitnessError, match=fault):
            watch(witness, lambda: None, output=give_account(tmp_path, loss=counted(**true_counts | wrong)))


@pytest.mark.parametrize(
    ("seconds", "detail", "faults"),
    [
        (35, "about", []),
        (3, "at least", []),
        (None, "not measured", []),
        (3, "about", ["the outage is understated"]),
        (60, "about", ["the outage is overstated"]),
        (60, "at least", ["the outage is overstated"]),
        (None, "No survey found the cluster without quorum.", ["the outage is not stated"]),
    ],
)
def test_an_outage_of_30_to_40_seconds(tmp_path, seconds, detail, faults):
    output = give_account(tmp_path, detail, seconds_without_writes=seconds)
    now = time.monotonic()
    run = Seen(now - 40, now, [now - half / 2 for half in range(21)])
    assert [fault.partition(":")[0] for fault in judge_account(output, [run], now - 50)] == faults


@pytest.mark.parametrize(
    ("is_lasting", "outcome", "tasks", "is_true"),
    [
        (False, "skipped", [], False),
        (True, "passed", [], False),
        (False, "passed", [], True),
        (True, "passed", ["Restart the clients."], True),
    ],
)
def test_a_task_is_listed_until_it_is_done(tmp_path, is_lasting, outcome, tasks, is_true):
    records = {
        "first": {"kind": "note", "topic": "manual-task", "text": "Restart the clients.", "is_lasting": is_lasting},
        "second": {"kind": "step-ended", "outcome": outcome},
    }
    for name, record in records.items():
        (tmp_path / name).mkdir()
        (tmp_path / name / "journal.jsonl").write_text(json.dumps({"step": "test_bump", **record}) + "\n")
    output = give_account(tmp_path / "second", earlier_runs=["first"], tasks=tasks)
    assert (judge_account(output, [], 0) == []) is is_true
