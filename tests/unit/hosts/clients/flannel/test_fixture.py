"""The `flannel` fixture: notes on the survivor's data, unknown endpoints, and missing leases."""

from dataclasses import replace
from pathlib import Path

import pytest

from requorum.hosts.changes.files import RemoveFile
from requorum.hosts.clients.flannel import fixture
from requorum.hosts.clients.flannel.changes import RestartFlannel
from requorum.hosts.clients.flannel.facts import NO_API, NO_NETWORK, PROCESS, SERVED, UNKNOWN, Flannel, Lease
from requorum.hosts.clients.flannel.platform import FlannelPlatform
from requorum.hosts.diagnosis.verdict.diagnose import diagnose
from requorum.hosts.facts.client_host import AnyFacts, with_clients
from requorum.hosts.facts.host import HostFacts
from requorum.hosts.launchers.facts.runtime import Kind, RuntimeFacts
from requorum.hosts.recovery.fixtures.client_host import ClientHost
from requorum.hosts.recovery.run import Run
from requorum.run.unknown import MissingFactError, UnreachableHost
from tests.unit.builders import (
    healthy,
    inventory,
    leaderless,
    name,
    names,
    survey,
    unreachable,
    with_advisor,
)
from tests.unit.hosts.clients.flannel.flannel_hosts import MINE, OTHER, conf, on, text
from tests.unit.hosts.procedures.restore.restores import ALL, RECOVERY, marker_of


class Unchanging(ClientHost):
    """A host whose facts never change."""

    def read_facts(self, *names: str) -> AnyFacts:
        return self.surveyed


def fixtures(
    tmp_path: Path, *hosts: HostFacts | UnreachableHost, lost: tuple[int, ...] = ()
) -> tuple[fixture.FlannelHosts, Unchanging]:
    run = Run("checks", inventory(lost=lost), tmp_path, "20261125T000000Z", "ada@desk", 1, ())
    run.survey = survey(*hosts)
    run.diagnosis = diagnose(run.inventory, run.survey)
    return fixture.FlannelHosts(run), Unchanging(run, name(0))


@pytest.mark.parametrize(
    ("known", "message"),
    [(NO_API, "does not serve the v2 API"), (NO_NETWORK, "no Flannel network under /net"), (UNKNOWN, "not responding")],
)
def test_missing_v2_data_on_the_survivor_is_noted(tmp_path: Path, known: str, message: str) -> None:
    alone = with_clients(leaderless(0), Flannel(conf(text(0, 1, 2)), keys=known, active="inactive"))
    flannels, client = fixtures(tmp_path, alone, unreachable(1), unreachable(2), lost=(1, 2))
    not_started, note = flannels.notes(client)
    assert "flanneld is inactive on this host" in not_started
    assert message in note
    assert flannels.problems(client) == []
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
def test_docker_deadlock_on_the_survivor_is_reported_before_any_change(
    tmp_path: Path, kind: Kind, active: str, waits: bool
) -> None:
    """Otherwise etcd's failure to start would only show after the forced start."""
    here = with_clients(leaderless(0), Flannel(conf(text(0, 1, 2)), active=active, holds_docker=True))
    here = replace(here, unit=with_advisor(replace(here.unit, runtime=RuntimeFacts(kind))))
    flannels, client = fixtures(tmp_path, here, unreachable(1), unreachable(2), lost=(1, 2))
    assert [problem.code for problem in flannels.problems(client)] == ["flannel-docker-deadlock"] * waits


def test_unknown_endpoint_is_a_problem(tmp_path: Path) -> None:
    strange = on(0, text(0).replace(name(0), "vip.example.com"), missing=("curl",))
    flannels, client = fixtures(tmp_path, strange, healthy(1), healthy(2))
    missing, unknown = flannels.problems(client)
    assert "curl is not installed" in missing.summary
    assert missing.code == "flannel-missing-tool"
    assert "/etc/sysconfig/flanneld, line 2, lists https://vip.example.com:2379, which is not a host" in unknown.summary


def test_missing_lease_is_lost_or_expired(tmp_path: Path) -> None:
    old = replace(OTHER, ends="2026-11-01T01:00:00.123456789Z")
    late, endless = replace(OTHER, ends="2999-01-01T00:00:00Z", subnet="10.1.8.0-24"), Lease("10.1.9.0-24", "a", "")
    here = on(
        0, text(0, 1, 2), saved_leases=(MINE, old, late, endless), keys=SERVED, leases=(replace(MINE, ends="later"),)
    )
    flannels, client = fixtures(tmp_path, here, healthy(1), healthy(2))
    assert {one.code for one in flannels.lost_leases(client)} == {"flannel-lease-lost"}
    assert [problem.summary for problem in flannels.lost_leases(client)] == [
        "The lease 10.1.8.0-24 of 10.0.0.11 is missing from etcd. It was valid until 2999-01-01T00:00:00Z.",
        "The lease 10.1.9.0-24 of a is missing from etcd. It had no expiry.",
    ]
    assert flannels.expired_leases(client) == [
        "The lease 10.1.7.0-24 of 10.0.0.11 expired at 2026-11-01T01:00:00.123456789Z."
    ]


def test_unreadable_leases_do_not_count_as_present(tmp_path: Path) -> None:
    here = on(0, text(0, 1, 2), saved_leases=(MINE,), keys=NO_API)
    flannels, client = fixtures(tmp_path, here, healthy(1), healthy(2))
    with pytest.raises(MissingFactError, match="expected Flannel's leases in etcd .*found no v2 API"):
        flannels.lost_leases(client)
    flannels, client = fixtures(tmp_path, on(0, text(0, 1, 2)), healthy(1), healthy(2))
    assert flannels.lost_leases(client) == []


@pytest.mark.parametrize(("keys", "change"), [(NO_NETWORK, RemoveFile), (SERVED, RestartFlannel)])
def test_after_a_restore_flanneld_is_restarted_only_if_its_network_is_back(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, keys: str, change: type
) -> None:
    here = replace(on(0, text(0, 1, 2), saved_leases=(MINE,), pending_restarts=(PROCESS,)), marker=marker_of(ALL))
    flannels, client = fixtures(tmp_path, here, healthy(1), healthy(2))
    flannels._run.recovery = RECOVERY
    flannels = fixture.FlannelHosts(flannels._run)
    monkeypatch.setattr(flannels, "_query_survivor", lambda prefix: (keys, ()))
    assert [type(one) for one in flannels.restart(client)] == [change]
    assert flannels.lost_leases(client) == []
    (task,) = FlannelPlatform().manual_tasks(flannels._run)
    assert "/v2/keys/net/config --data-urlencode" in task
