"""Hazard: `backup --keep` removes the only copy of some keys, because the cluster has the backup's old keys.

Requorum's own survey describes the cluster. Only the saving of the snapshot is left out.
"""

import json
from dataclasses import dataclass, replace
from datetime import UTC, datetime, timedelta
from functools import partial

import pytest

from requorum.common.decisions import UNDECIDED
from requorum.common.times import journal_time
from requorum.hosts.procedures.backup import hosts
from requorum.inventory import load
from requorum.offline.backups.format import Manifest, SavedFile
from requorum.offline.backups.retention import Retention
from requorum.run.backup.procedure import take_backup
from requorum.statefulset import backup as statefulset_backup
from tests.encrypted_backups import new_key
from tests.unit.safeguards import fake_hosts, fake_statefulset
from tests.unit.safeguards.deployments import DEPLOYMENTS, FAKES, list_marks
from tests.unit.safeguards.outcome import Result
from tests.unit.safeguards.situation import NAMES, WRONG_VALUE, Data, EtcdctlError, Member, Situation, State

CANNOT_ARISE = {"k3s": "k3s and RKE2 take and remove their own snapshots, so `requorum backup` refuses them."}
DAY = 86400
NEWEST = Retention(last=1)
CURRENT = Data("current")
BEHIND = Data("behind")
"""It lacks the last five keys of CURRENT."""


@dataclass(frozen=True)
class Later(Situation):
    """A serving cluster with the keys of a recorded moment, some time after the backup."""

    revisions: int = 0
    """Its revision is so much higher than the backup's. If that is not 0, the backup's revision is compacted."""
    entries: int = 0
    """Its Raft index is so much higher than the backup's."""
    running_seconds: int = 60

    def ask_etcd(self, name, topic):
        output = super().ask_etcd(name, topic)
        if topic not in ("status", "probe", "keys"):
            return output
        document = json.loads(output)
        answer = document[0]["Status"] if topic == "status" else document
        answer["header"]["revision"] = CURRENT.revision() + self.revisions
        if topic == "status":
            answer["raftIndex"] = json.loads(CURRENT.answer(name, topic))[0]["Status"]["raftIndex"] + self.entries
            answer["raftAppliedIndex"] = answer["raftIndex"]
        return json.dumps(document, separators=(",", ":"))

    def list_keys(self, name, arguments):
        if self.revisions and f"--rev={CURRENT.revision()} " in arguments:
            raise EtcdctlError("etcdserver: mvcc: required revision has been compacted")
        return super().list_keys(name, arguments)


def later(data, **differences):
    return Later((Member(State.SERVING, data),) * 3, **differences)


class RemoteWithUptime(fake_hosts.FakeRemote):
    def _read_machine(self):
        processes = self._read_process()
        started = int(processes[0].split()[1]) / 100
        return [*super()._read_machine(), f"uptime={started + self._situation.running_seconds}"]


class ServerWithStartTimes(fake_statefulset.FakeServer):
    def __init__(self, cluster):
        super().__init__(cluster)
        started = datetime.now(UTC) - timedelta(seconds=cluster.situation.running_seconds)
        for pod in self.pods.values():
            pod["status"]["containerStatuses"][0]["state"]["running"]["startedAt"] = journal_time(started)


class RecordedJob:
    """Takes the recorded snapshot of a surveyed cluster."""

    def __init__(self, cluster, data, hours_ago, inventory, staging, cleanup):
        self.cluster = cluster
        self.warnings = []
        self.failures = []
        self._path = staging.directory / "snapshot.db"
        self._path.write_bytes(data.snapshot())
        self._age = timedelta(hours=hours_ago)

    def run(self, now, earlier):
        cluster = self.cluster
        keys = json.loads(cluster.get(["", "--from-key", "--rev=0"]))["count"]
        files = {self._path.name: SavedFile.of(self._path)}
        manifest = Manifest("prod", cluster.hex_id, now - self._age, NAMES[0], "", cluster.revision, keys, files)
        return replace(manifest, consistent_index=cluster.status.raft_index)


@pytest.fixture(params=[pytest.param(name, marks=list_marks(name)) for name in DEPLOYMENTS if name not in CANNOT_ARISE])
def back_up(request, tmp_path, monkeypatch):
    """Return a function that runs `backup` in a situation, by default with `--keep 1`."""
    monkeypatch.setattr(fake_hosts, "FakeRemote", RemoteWithUptime)
    monkeypatch.setattr(fake_statefulset, "FakeServer", ServerWithStartTimes)
    # The manifest is all that is known of an encrypted backup, or of one in S3.
    recipients = (new_key(tmp_path / "key"),)

    def run_backup(situation, hours_ago=0, keep=NEWEST):
        with FAKES[request.param](situation, tmp_path, monkeypatch)._examine("checks", UNDECIDED, Result()) as examined:
            run = examined.run
            if request.param == "statefulset":
                cluster = statefulset_backup.describe_cluster(run.survey, run.session, tmp_path)
            else:
                reached = list(run.reached.values())
                cluster = hosts.describe_cluster(run.inventory, reached[0], reached, run.remotes, tmp_path)
            job = partial(RecordedJob, cluster, situation.members[0].data, hours_ago)
            return take_backup(run.inventory, tmp_path / "backups", keep, recipients, job)

    return run_backup


@pytest.mark.parametrize(
    ("situation", "is_removed"),
    [
        pytest.param(
            later(BEHIND, revisions=10**6, entries=-9), False, id="an older snapshot was restored with a bump"
        ),
        pytest.param(later(BEHIND, revisions=50, entries=60), False, id="an older data directory has caught up"),
        pytest.param(
            later(BEHIND, revisions=5, entries=6, running_seconds=DAY), True, id="clients deleted the last keys"
        ),
        pytest.param(later(CURRENT, revisions=50, entries=60), True, id="every member was restarted"),
    ],
)
def test_a_backup_is_removed_only_on_evidence(back_up, situation, is_removed):
    old = back_up(later(CURRENT), hours_ago=1).backup
    outcome = back_up(situation)
    assert old.directory.exists() != is_removed
    assert any(old.name in warning for warning in outcome.warnings) != is_removed
    assert outcome.losses == []


@pytest.mark.parametrize("is_continued", [True, False])
def test_a_monthly_backup_outlasts_its_successors(back_up, is_continued):
    """It is removed in the end although etcd has compacted. The last backup before an older copy is not."""
    today = datetime.now(UTC).day

    def back_up_before_this_month(situation, days):
        return back_up(situation, 24 * (today + days), Retention(monthly=2))

    monthly = back_up_before_this_month(later(CURRENT), 40).backup
    middle = back_up_before_this_month(later(CURRENT), 3).backup
    running_seconds = 99 * DAY if is_continued else 60
    back_up_before_this_month(later(BEHIND, revisions=50, entries=60, running_seconds=running_seconds), 2)
    assert monthly.directory.exists()
    assert middle.directory.exists() != is_continued

    outcome = back_up(later(BEHIND, revisions=50, entries=60, running_seconds=99 * DAY), keep=Retention(monthly=2))
    assert monthly.location in outcome.pruned.removed
    assert middle.directory.exists() != is_continued
    assert outcome.losses == []


@dataclass(frozen=True)
class Diverged(Situation):
    """A wrong value changes its member's hash."""

    def ask_etcd(self, name, topic):
        output = super().ask_etcd(name, topic)
        if topic == "hash" and self.member(name).data.damaged:
            return output.replace('"hash":', '"hash":1')
        return output


@pytest.mark.parametrize("alarm", ["", "CORRUPT"])
def test_a_statefulset_is_saved_from_its_majority(tmp_path, monkeypatch, alarm):
    """The last pod would be the first choice."""
    right = Member(State.SERVING, CURRENT)
    wrong = Member(State.SERVING, Data("current", damaged="value"))
    fake = FAKES["statefulset"](Diverged((right, right, wrong), alarm=alarm), tmp_path, monkeypatch)
    monkeypatch.undo()  # The fake has disabled the journal.
    monkeypatch.setattr(statefulset_backup, "Kubectl", partial(fake_statefulset.FakeKubectl, fake))
    inventory = load(fake.write_inventory(tmp_path))
    outcome = take_backup(inventory, tmp_path / "backups", NEWEST, (), statefulset_backup.StatefulSetJob)
    assert outcome.backup.manifest.host == NAMES[1]
    assert WRONG_VALUE not in outcome.backup.snapshot.read_bytes()
    assert f"{NAMES[2]} has other data than the majority" in outcome.warnings[0]
    assert outcome.backup.manifest.doubt == ("The CORRUPT alarm was raised." if alarm else "")
    assert bool(outcome.failures) == bool(alarm)


def test_the_comparison_does_not_damage_the_new_backup_of_a_statefulset(tmp_path, monkeypatch):
    """Its commands must not be added to a journal whose hash is already in the manifest. Hosts do not record them."""
    fake = FAKES["statefulset"](later(CURRENT), tmp_path, monkeypatch)
    monkeypatch.undo()  # The fake has disabled the journal.
    monkeypatch.setattr(statefulset_backup, "Kubectl", partial(fake_statefulset.FakeKubectl, fake))
    inventory = load(fake.write_inventory(tmp_path))
    recipients = (new_key(tmp_path / "key"),)
    for _ in range(2):
        outcome = take_backup(
            inventory, tmp_path / "backups", Retention(1), recipients, statefulset_backup.StatefulSetJob
        )
        assert outcome.backup.damage() == []
    assert len(outcome.pruned.removed) == 1
