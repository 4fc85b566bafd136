"""What the confirmation and the last block say about client-only hosts."""

from dataclasses import replace
from pathlib import Path

import pytest

from requorum.hosts.clients.flannel.fixture import FlannelHosts
from requorum.hosts.clients.openshift.addons import AddonEndpoints
from requorum.hosts.clients.openshift.fixture import Masters
from requorum.hosts.facts.host import HostFacts
from requorum.hosts.plugin.full_disks import _paths
from requorum.hosts.recovery.fixtures.client_host import ClientHost
from requorum.plugin.outcome import outcome
from requorum.plugin.output.confirm import confirmation_text
from requorum.plugin.output.layout import flatten
from requorum.remote import Output
from requorum.run.unknown import UnreachableHost
from tests.unit.builders import name, names
from tests.unit.hosts.clients.flannel.flannel_hosts import MINE, keys
from tests.unit.hosts.diagnosis.masters_and_nodes import (
    LOST,
    M0,
    M1,
    NODE,
    SILENT,
    THREE,
    a_master,
    a_node,
    at_rest,
    client_machine,
    forced,
    run_on,
)


def test_the_confirmation_lists_client_only_hosts(tmp_path: Path) -> None:
    text = confirmation_text(run_on(tmp_path, LOST, {M0: a_master(M0, 0, 1, 2), M1: SILENT[M1], NODE: a_node(2, 0, 1)}))
    assert f"Masters:   {M0}" in text
    assert f"Flannel:   {NODE}" in text
    assert f"No SSH: {M1}. A later run will update the etcd endpoints" in flatten(text)
    fenced = next(line for line in text.splitlines() if line.startswith("Fence:"))
    assert M0 not in fenced


def test_a_master_that_missed_the_forced_start_is_listed_even_if_its_file_is_correct(tmp_path: Path) -> None:
    assert f"Masters:   {M1}" in confirmation_text(run_on(tmp_path, forced(M1), at_rest()))


@pytest.mark.parametrize(
    ("hosts", "silent", "answer"),
    [
        (THREE, (), "3 of 3 members are healthy. There is nothing to do. Nothing was changed."),
        (THREE, (M1,), "3 of 3 members are healthy. Run the same command when master-1 is back. Nothing was changed."),
        (forced(M1, NODE), (M1, NODE), "3 of 3 members are healthy. Run the same command when master-1, node-0 are back. "
                                       "Nothing was changed."),
    ],
)  # fmt: skip
def test_the_answer_says_which_hosts_are_still_awaited(
    tmp_path: Path, hosts: dict[str, HostFacts | UnreachableHost], silent: tuple[str, ...], answer: str
) -> None:
    run = run_on(tmp_path, hosts, at_rest() | {host: SILENT[host] for host in silent})
    run.begin()
    ended = outcome(run, run.diagnosis, stopped=False)
    assert (ended.exit, ended.result, flatten(ended.answer)) == (0, "healthy", answer)
    assert ended.missing == ()


@pytest.mark.parametrize(
    ("answer", "text"),
    [
        ("404 page not found", [f"etcd on {name(0)} does not serve the v2 API, which Flannel needs"]),
        ("", [f"etcd on {name(0)} is not responding to v2 requests"]),
        (keys(MINE), []),
    ],
    ids=["no v2 API", "no answer", "served"],
)
def test_a_survivor_without_the_v2_api_for_flannel_is_noted(tmp_path: Path, answer: str, text: list[str]) -> None:
    class Survivor:
        def run(self, script: str, **_: object) -> Output:
            return Output(0, answer, "")

    run = run_on(tmp_path, LOST, {NODE: a_node(0, 1, 2)})
    run.remotes[name(0)] = Survivor()  # type: ignore[assignment]
    notes = FlannelHosts(run).notes(ClientHost(run, NODE))
    assert len(notes) == len(text)
    assert all(line.startswith(start) for line, start in zip(notes, text, strict=True))


def test_client_only_hosts_are_checked_for_full_disks(tmp_path: Path) -> None:
    places = _paths(run_on(tmp_path, LOST, {M0: a_master(M0, 0, 1, 2), M1: SILENT[M1]}))
    assert places[M0] == ["/etc/origin/master", "/run", "/var/lib"]
    assert M1 not in places


def test_an_api_server_on_a_client_only_host_is_not_unknown(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """A master is recognized by any of its addresses. An address that no master has is reported."""
    two = replace(a_master(M1, 1, 2, 0), machine=client_machine(M1, addresses=("10.8.0.21",)))
    masters = Masters(run_on(tmp_path, THREE, at_rest() | {M1: two}))
    leases = ("10.0.0.20", "10.0.0.21", "10.8.0.21", "10.9.9.9")
    monkeypatch.setattr(Masters, "_addon_endpoints", lambda self, master: AddonEndpoints({}, leases))
    monkeypatch.setattr(Masters, "listed", lambda self: names(0, 1, 2))
    (task,) = masters.manual_tasks()
    assert task.startswith("An API server at 10.9.9.9 ")
