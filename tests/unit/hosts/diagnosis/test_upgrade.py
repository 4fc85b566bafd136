"""The warning about an upgrade after members have rejoined."""

from __future__ import annotations

from dataclasses import replace

import pytest

from requorum.hosts.diagnosis.health import upgrade_notes
from requorum.hosts.diagnosis.verdict.result import HostDiagnosis
from requorum.hosts.facts.marker import line_of
from requorum.run.verdict import Verdict
from tests.unit.builders import facts, healthy, machine, members, names, recovery_marker


def notes(verdict: Verdict, joiners: tuple[str, ...], *versions: str) -> list[str]:
    hosts = [facts(n, machine=machine(n, etcd_version=version)) for n, version in enumerate(versions)]
    return upgrade_notes(HostDiagnosis(verdict, proof=(), joiners=joiners, others=joiners), hosts)


@pytest.mark.parametrize("version", ["3.5.1", "3.5.19"])
def test_one_host_that_does_not_store_promotions_is_enough(version: str) -> None:
    [note] = notes(Verdict.LOST, names(1), "3.5.30", version)
    assert f"etcd {version} still lists" in note
    assert "upgrade every member to 3.5.26" in note


@pytest.mark.parametrize("version", ["", "3.3.25", "3.4.23", "3.5.20", "3.6.0"])
def test_other_versions_get_no_warning(version: str) -> None:
    assert notes(Verdict.LOST, names(1), version, version) == []


def test_only_a_recovery_with_joins_warns() -> None:
    assert not notes(Verdict.UNFINISHED, (), "3.5.16")
    assert not notes(Verdict.LOST, (), "3.5.16")
    assert not notes(Verdict.RESTORE, names(1), "3.5.16")


@pytest.mark.parametrize(("listed", "warns"), [((0,), False), ((0, 1), False), ((0, 2), True)])
def test_a_resumed_run_warns_only_if_a_member_was_added(listed: tuple[int, ...], warns: bool) -> None:
    marker = replace(
        recovery_marker(0),
        members=tuple(line_of(member.id, member.peer_urls, learner=False) for member in members(0, 1)),
    )
    host = replace(healthy(0, members(*listed), marker=marker), machine=machine(0, etcd_version="3.5.16"))
    assert bool(upgrade_notes(HostDiagnosis(Verdict.UNFINISHED, proof=()), [host])) == warns


def test_a_learner_that_is_only_promoted_gets_the_warning() -> None:
    host = replace(healthy(0, members(0, 1, learners=[1])), machine=machine(0, etcd_version="3.5.16"))
    assert upgrade_notes(HostDiagnosis(Verdict.UNFINISHED, proof=()), [host])
