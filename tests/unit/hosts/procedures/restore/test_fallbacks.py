"""What a restore does if etcd rejects the base of a replay, or if no host has certificates any more."""

from dataclasses import replace
from pathlib import Path

import pytest

from requorum.common.problems import Problem
from requorum.hosts.facts.host import HostFacts
from requorum.hosts.procedures.restore.procedure import RestoreProcedure
from requorum.offline.backups.snapshot_file import SnapshotError
from tests.unit.hosts.diagnosis.preflight.certified_hosts import SIGNS, host, leaf
from tests.unit.hosts.procedures.restore.replay_hosts import hosts_with, puts
from tests.unit.plugin.output.restoring_run import SNAPSHOT, restoring

REJECTED = SnapshotError(Problem("replay-failed", "", "etcd has exited.", "Read its log."))


def test_the_wal_replaces_a_rejected_base_if_it_reaches_the_same_revision(tmp_path: Path) -> None:
    with hosts_with(tmp_path, puts(1, 40)).sources() as sources:
        failed = replace(sources.choose(None), base=SNAPSHOT)
        other = sources.choose_other(failed, None, REJECTED)
    assert (other.base, other.revision) == (None, 41)


def test_an_earlier_revision_is_only_offered_in_place_of_a_rejected_base(tmp_path: Path) -> None:
    with hosts_with(tmp_path, puts(1, 40)).sources() as sources:
        failed = replace(sources.choose(None), base=SNAPSHOT, revision=50)
        with pytest.raises(SnapshotError) as raised:
            sources.choose_other(failed, None, REJECTED)
    assert raised.value.problem.code == "replay-failed"
    assert "--to-revision 41" in raised.value.problem.remedy


def test_a_failed_replay_without_a_base_is_not_tried_again(tmp_path: Path) -> None:
    with hosts_with(tmp_path, puts(1, 40)).sources() as sources, pytest.raises(SnapshotError) as raised:
        sources.choose_other(sources.choose(None), None, REJECTED)
    assert raised.value is REJECTED


@pytest.mark.parametrize(
    ("first", "codes"),
    [
        pytest.param(host(0, None, None), ["ca-unavailable"], id="nothing is left"),
        pytest.param(host(0, None, None, ca=SIGNS), [], id="the CA is left"),
        pytest.param(host(0, leaf(0)), [], id="a certificate is left"),
    ],
)
def test_a_restore_is_refused_if_only_the_backup_has_certificates(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, first: HostFacts, codes: list[str]
) -> None:
    monkeypatch.setattr(RestoreProcedure, "advise_unconfigured", lambda *_: "Extract them from the backup.")
    run = restoring(tmp_path, first, host(1, None, None), host(2, None, None))
    assert [problem.code for problem in RestoreProcedure(run)._check_certificates_left()] == codes
