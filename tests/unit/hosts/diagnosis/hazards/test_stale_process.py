"""A member that runs with older settings must not be taken for one that is down."""

from dataclasses import replace

import pytest

from requorum.etcd.config.model import Launch
from requorum.hosts.diagnosis.hazards.blockers import check_process_is_current
from requorum.hosts.diagnosis.verdict.diagnose import diagnose
from requorum.hosts.facts.host import HostFacts
from requorum.hosts.facts.network.addresses import Move
from tests.unit.builders import emptied, healthy, inventory, leaderless, process, survey


def started_with(host: HostFacts, *flags: str, **changed: str) -> HostFacts:
    running = replace(process(), argv=("etcd", *flags), environ={**host.conf.environment, **changed})
    conf, unit = replace(host.conf, launch=Launch("/usr/bin/etcd")), replace(host.unit, active="active")
    return replace(host, conf=conf, unit=unit, processes=(running,))


def silent() -> HostFacts:
    host = leaderless(0)
    return replace(host, api=replace(host.api, status=None, members=None))


@pytest.mark.parametrize(
    "host",
    [
        started_with(silent(), ETCD_ADVERTISE_CLIENT_URLS="http://192.0.2.77:4001"),
        started_with(silent(), "--advertise-client-urls", "http://192.0.2.77:4001"),
    ],
)
def test_member_that_may_serve_at_other_urls_is_not_forced(host: HostFacts) -> None:
    found = diagnose(inventory(), survey(host, emptied(1), emptied(2)))
    [problem] = [one for one in found.problems if one.code == "settings-not-applied"]
    assert "has http://192.0.2.77:4001" in problem.summary
    assert not found.acts


@pytest.mark.parametrize(
    "host",
    [
        started_with(silent()),
        started_with(silent(), ETCD_INITIAL_CLUSTER="older"),
        started_with(healthy(0), ETCD_CERT_FILE="/older.crt"),
    ],
    ids=["same settings", "a setting that does not affect access", "responds"],
)
def test_other_differences_do_not_stop_the_run(host: HostFacts) -> None:
    found = diagnose(inventory(), survey(host, emptied(1), emptied(2)))
    assert "settings-not-applied" not in [one.code for one in found.problems]


def test_settings_are_compared_only_if_both_sides_are_known_and_the_unit_is_active():
    host = started_with(silent(), ETCD_CERT_FILE="/older.crt")
    assert check_process_is_current(host)
    assert not check_process_is_current(replace(host, conf=replace(host.conf, launch=None)))
    assert not check_process_is_current(replace(host, unit=replace(host.unit, active="activating")))
    assert not check_process_is_current(replace(host, move=Move(("192.0.2.1",), "192.0.2.2", host.conf)))
    for argv in ((), ("etcd", "--config-file", "/etc/etcd.yaml")):
        assert not check_process_is_current(replace(host, processes=(replace(host.processes[0], argv=argv),)))
