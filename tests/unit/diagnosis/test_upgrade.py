"""The warning about an upgrade after members have rejoined."""

from __future__ import annotations

import pytest

from requorum.diagnosis.health import upgrade_notes
from requorum.diagnosis.verdict.diagnose import Diagnosis, Verdict
from tests.unit.builders import facts, machine, names


def notes(verdict: Verdict, joiners: tuple[str, ...], *versions: str) -> list[str]:
    hosts = [facts(n, machine=machine(n, etcd_version=version)) for n, version in enumerate(versions)]
    return upgrade_notes(Diagnosis(verdict, proof=(), joiners=joiners), hosts)


@pytest.mark.parametrize("version", ["3.5.1", "3.5.19"])
def test_one_host_that_does_not_store_promotions_is_enough(version: str) -> None:
    [note] = notes(Verdict.LOST, names(1), "3.5.30", version)
    assert f"etcd {version} still lists" in note
    assert "upgrade every member to 3.5.26" in note


@pytest.mark.parametrize("version", ["", "3.3.25", "3.4.23", "3.5.20", "3.6.0"])
def test_other_versions_get_no_warning(version: str) -> None:
    assert notes(Verdict.LOST, names(1), version, version) == []


def test_only_a_recovery_with_joins_warns() -> None:
    assert notes(Verdict.UNFINISHED, (), "3.5.16")
    assert not notes(Verdict.LOST, (), "3.5.16")
    assert not notes(Verdict.RESTORE, names(1), "3.5.16")
