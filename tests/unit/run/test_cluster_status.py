"""The figures in the table of several clusters."""

from dataclasses import replace
from datetime import timedelta
from pathlib import Path

import pytest

from requorum.hosts.diagnosis.verdict.diagnose import diagnose
from requorum.hosts.facts.host import HostFacts
from requorum.hosts.survey.cluster_status import cluster_status
from requorum.plugin.fleet.entries import Entry, Findings
from requorum.plugin.fleet.output import summary
from requorum.run.cluster_status import ClusterStatus
from tests.unit.builders import conf, healthy, inventory, members, stopped, survey
from tests.unit.made_certificates import CA, NOW, certificate, files

DAY = 86400


@pytest.fixture(autouse=True)
def no_backups(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)


def status(*hosts: HostFacts) -> ClusterStatus:
    given = inventory(len(hosts))
    return cluster_status(given, hosts, diagnose(given, survey(*hosts)))


@pytest.mark.parametrize(
    ("size", "down", "learners", "tolerated"),
    [
        (1, 0, (), 0),
        (3, 0, (), 1),
        (3, 1, (), 0),
        (4, 0, (), 1),
        (5, 0, (), 2),
        (5, 1, (), 1),
        (3, 0, (2,), 0),
        (3, 3, (), None),
    ],
)
def test_only_healthy_voters_above_the_quorum_are_spare(
    size: int, down: int, learners: tuple[int, ...], tolerated: int | None
) -> None:
    listed = members(*range(size), learners=learners)
    hosts = [healthy(n, listed) if n < size - down else stopped(n) for n in range(size)]
    assert status(*hosts).tolerated_failures == tolerated


@pytest.mark.parametrize(("quotas", "shown"), [((0, 50_000, -1), 50_000), ((0, 0, 0), 2 << 30), ((-1, -1, -1), None)])
def test_the_database_is_that_of_the_member_closest_to_its_quota(quotas: tuple[int, ...], shown: int | None) -> None:
    hosts = [replace(healthy(n), conf=conf(n, ETCD_QUOTA_BACKEND_BYTES=str(one))) for n, one in enumerate(quotas)]
    found = status(*hosts)
    assert (found.database_bytes, found.quota_bytes) == (20480, shown)


def test_the_first_certificate_to_expire_counts_but_not_a_replaced_ca() -> None:
    def days_left(leaf: bytes, trusted: bytes) -> float | None:
        left = status(
            healthy(0), replace(healthy(1), certificates=files(leaf, trusted)), healthy(2)
        ).certificate_seconds
        return left and left / DAY

    leaf, begins = certificate("leaf", days=31), NOW - timedelta(days=10)
    old_ca = certificate("other", "other", begins=begins, days=5)
    assert days_left(leaf, old_ca + CA) == 30
    assert days_left(leaf, old_ca) == -5
    assert days_left(certificate("leaf", begins=begins, days=8) + CA, CA) == -2
    assert days_left(b"damaged", b"") is None


@pytest.mark.parametrize(
    ("found", "row"),
    [
        (
            ClusterStatus("healthy", 1, 1_200_000_000, 2 << 30, 30.9 * DAY, 3 * DAY),
            "healthy 1 failure 1.2 GB / 2.1 GB 30 days 3 days",
        ),
        (ClusterStatus("lost", None, 20480, None, -1.0, None), "lost no quorum 20 kB / none expired none"),
    ],
)
def test_a_row_of_the_table(found: ClusterStatus, row: str) -> None:
    text = summary([Entry("prod.yaml", inventory(3), 0, findings=Findings(found))])
    assert " ".join(text.splitlines()[1].split()) == f"prod passed {row}"
