"""The routine checks report what a recovery has left on a healthy host, and what they cannot verify."""

from dataclasses import replace

import pytest

from requorum.hosts.diagnosis.health import boot_state_note, check_no_leftovers
from tests.unit.builders import healthy, name, process, recovery_marker, unit
from tests.unit.pods import BARE, pod_unit


@pytest.mark.parametrize(
    ("host", "summary"),
    [
        (healthy(0, unit=unit(fenced=True)), "etcd is fenced"),
        (replace(healthy(0), unit=unit(forced=True)), "has left --force-new-cluster set"),
        (replace(healthy(0), processes=(process(forced=True),)), "was started with --force-new-cluster"),
        (healthy(0, marker=recovery_marker()), "The marker of recovery"),
        (healthy(0, unit=pod_unit(pod=BARE)), "has removed etcd's liveness probe"),
    ],
)
def test_each_leftover_is_reported(host, summary):
    [problem] = check_no_leftovers(host)
    assert (problem.code, problem.host) == ("recovery-leftover", name(0))
    assert summary in problem.summary


@pytest.mark.parametrize(("state", "is_unknown"), [("enabled", False), ("static", True), ("enabled-runtime", True)])
def test_an_unknown_start_at_boot_is_stated(state, is_unknown):
    assert ("cannot verify" in boot_state_note(healthy(0, unit=unit(file_state=state)))) == is_unknown
