"""How each launcher applies an edit of etcd's settings. The hosts are fakes."""

from __future__ import annotations

from dataclasses import replace

import pytest

from requorum.hosts.facts.host import HostFacts
from requorum.hosts.launchers.advice import advise_edit, advise_restart
from tests.unit.builders import emptied, healthy, leaderless, process, stopped
from tests.unit.hosts.launchers.runtimes import compose_hosts
from tests.unit.hosts.launchers.runtimes.kubeadm_hosts import configured

EDIT = {"initial-cluster": "m0=https://[2001:db8::1]:2380"}
ONE_AT_A_TIME = "one host at a time"


def commands(advice: str) -> list[str]:
    return [line.strip() for line in advice.splitlines() if line.startswith("  ")]


def under_compose(facts: HostFacts) -> HostFacts:
    service = compose_hosts.host("")
    return replace(facts, conf=service.conf, unit=service.unit)


def test_a_service_is_restarted_only_if_it_needs_the_value() -> None:
    advice = advise_edit(healthy(0), EDIT)
    assert "`ETCD_INITIAL_CLUSTER=m0=https://[2001:db8::1]:2380`" in advice
    assert commands(advice) == ["systemctl daemon-reload && systemctl restart etcd"]
    assert ONE_AT_A_TIME in advice
    assert not commands(advise_edit(healthy(0), EDIT, needs_restart=False))
    assert "--no-block" in advise_edit(leaderless(0), EDIT)


def test_an_edit_of_a_manifest_is_announced_as_a_restart() -> None:
    advice = advise_edit(configured(healthy(0)), EDIT, needs_restart=False)
    assert advice.index(ONE_AT_A_TIME) < advice.index("`--initial-cluster=m0=")
    assert "no restart" not in advice
    assert not commands(advice)


def test_compose_needs_a_new_container_for_any_edit() -> None:
    advice = advise_edit(under_compose(healthy(0)), EDIT, needs_restart=False)
    assert ONE_AT_A_TIME in advice
    assert " up -d --no-deps " in commands(advice)[0]


@pytest.mark.parametrize("facts", [stopped(0), emptied(0), replace(emptied(0), processes=(process(),))])
def test_a_member_that_is_stopped_or_empty_is_not_started(facts: HostFacts) -> None:
    assert not commands(advise_edit(facts, EDIT))
    assert " up --no-start " in commands(advise_edit(under_compose(facts), EDIT))[0]
    assert "systemctl" not in advise_restart(facts)
