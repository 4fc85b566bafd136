"""What the steps ask of Flannel: what is known of the survivor's data, whose URLs are named, which leases are gone."""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path

import pytest

from requorum.diagnosis.verdict import diagnose
from requorum.engine.client_host import ClientHost
from requorum.engine.run import Run
from requorum.facts.client_host import AnyFacts
from requorum.facts.host import FactName, HostFacts, MissingFactError, UnreachableHost
from requorum.facts.runtime import Kind, RuntimeFacts
from requorum.platforms.flannel import fixture as live
from requorum.platforms.flannel.facts import NO_API, NO_NETWORK, SERVED, UNKNOWN, Flannel, Lease
from tests.unit.builders import deaf, healthy, inventory, name, names, silent, survey
from tests.unit.platforms.flannel.test_operations import MINE, OTHER, conf, on, text


class Now(ClientHost):
    """A host whose facts are what they were."""

    def read_facts(self, noun: FactName) -> AnyFacts:
        return self.surveyed


def asked_of(
    tmp_path: Path, *hosts: HostFacts | UnreachableHost, lost: tuple[int, ...] = ()
) -> tuple[live.FlannelHosts, Now]:
    run = Run("checks", inventory(lost=lost), tmp_path, "20261125T000000Z", "ada@desk", 1, ())
    run.survey = survey(*hosts)
    run.diagnosis = diagnose(run.inventory, run.survey)
    return live.FlannelHosts(run), Now(run, name(0))


@pytest.mark.parametrize(
    ("known", "words"),
    [(NO_API, "no v2 API"), (NO_NETWORK, "no network of Flannel below /net"), (UNKNOWN, "does not answer")],
)
def test_what_is_known_of_the_survivors_data_is_told(tmp_path: Path, known: str, words: str) -> None:
    alone = replace(deaf(0), flannel=Flannel(conf(text(0, 1, 2)), keys=known, active="inactive"))
    flannels, etcd = asked_of(tmp_path, alone, silent(1), silent(2), lost=(1, 2))
    still, told = flannels.notes(etcd)
    assert "flanneld does not run here (inactive)" in still
    assert words in told
    assert flannels.problems(etcd) == []
    assert flannels.remaining == names(0)


@pytest.mark.parametrize(
    ("kind", "active", "waits"),
    [
        ("container", "activating", True),
        ("static-pod", "activating", True),
        ("service", "activating", False),
        ("container", "active", False),
    ],
)
def test_a_survivor_whose_docker_waits_for_flanneld_is_told_before_anything_is_changed(
    tmp_path: Path, kind: Kind, active: str, waits: bool
) -> None:
    """No start of etcd would get through, and that showed only once the cluster was forced."""
    here = replace(deaf(0), flannel=Flannel(conf(text(0, 1, 2)), active=active, holds_docker=True))
    here = replace(here, unit=replace(here.unit, runtime=RuntimeFacts(kind)))
    flannels, etcd = asked_of(tmp_path, here, silent(1), silent(2), lost=(1, 2))
    assert flannels.problems(etcd) == ([live.WAITS_FOR_ITSELF] if waits else [])


def test_a_url_of_nobody_is_a_problem(tmp_path: Path) -> None:
    strange = on(0, text(0).replace(name(0), "vip.example.com"), missing=("curl",))
    flannels, etcd = asked_of(tmp_path, strange, healthy(1), healthy(2))
    missing, stranger = flannels.problems(etcd)
    assert "curl is not there" in missing
    assert "/etc/sysconfig/flanneld, line 2: it names https://vip.example.com:2379, which is no host" in stranger


def test_a_lease_that_is_gone_is_lost_or_has_ended(tmp_path: Path) -> None:
    old = replace(OTHER, ends="2026-11-01T01:00:00.123456789Z")
    late, endless = replace(OTHER, ends="2999-01-01T00:00:00Z", subnet="10.1.8.0-24"), Lease("10.1.9.0-24", "a", "")
    here = on(0, text(0, 1, 2), kept=(MINE, old, late, endless), keys=SERVED, leases=(replace(MINE, ends="later"),))
    flannels, etcd = asked_of(tmp_path, here, healthy(1), healthy(2))
    assert flannels.lost_leases(etcd) == [
        "10.1.8.0-24 of 10.0.0.11, until 2999-01-01T00:00:00Z",
        "10.1.9.0-24 of a, until ",
    ]
    assert flannels.ended_leases(etcd) == ["the lease 10.1.7.0-24 of 10.0.0.11 ended at 2026-11-01T01:00:00.123456789Z"]


def test_leases_that_nobody_tells_are_not_called_there(tmp_path: Path) -> None:
    here = on(0, text(0, 1, 2), kept=(MINE,), keys=NO_API)
    flannels, etcd = asked_of(tmp_path, here, healthy(1), healthy(2))
    with pytest.raises(MissingFactError, match="expected Flannel's leases in etcd .*found no v2 API"):
        flannels.lost_leases(etcd)
    flannels, etcd = asked_of(tmp_path, on(0, text(0, 1, 2)), healthy(1), healthy(2))
    assert flannels.lost_leases(etcd) == []
