"""Which hosts count as emptied, and what a run does with them. The hosts are fakes."""

from dataclasses import replace
from types import SimpleNamespace

import pytest

from requorum.hosts.changes.guard import StartGuard
from requorum.hosts.diagnosis.verdict.diagnose import diagnose
from requorum.hosts.facts import cluster_addresses
from requorum.hosts.facts.without_member import EmptiedHost
from requorum.hosts.launchers.facts.discovery_errors import DiscoveryError, UnknownSettings
from requorum.hosts.launchers.facts.observed import Launcher
from requorum.hosts.operations import without_member
from requorum.hosts.procedures import emptied
from requorum.hosts.survey.discovery import emptied as discovery
from requorum.hosts.survey.discovery.discover import Hints
from requorum.hosts.survey.discovery.emptied_facts import DataSearch
from requorum.inventory.model import Launching
from requorum.run.verdict import Verdict
from tests.unit.builders import inventory, leaderless, name, names, peer, survey

EMPTIED = [EmptiedHost(host, "", "", stop_command="stop") for host in names(1, 2)]


@pytest.mark.parametrize(
    ("search", "is_running", "is_emptied"),
    [
        (DataSearch(), False, True),
        (DataSearch(), True, False),
        (DataSearch(data=("/srv/member",)), False, False),
        (DataSearch(hidden=("/srv",)), False, False),
        (DataSearch(is_complete=False), False, False),
    ],
)
def test_a_host_is_emptied_only_without_data_and_without_a_process(monkeypatch, search, is_running, is_emptied):
    def discover(host, *arguments, **options):
        raise UnknownSettings({"data-dir": None}, "", Launcher("commands", "", "start", "stop")).as_error(host)

    monkeypatch.setattr(discovery, "discover", discover)
    monkeypatch.setattr(discovery, "search_data", lambda *arguments: search)
    remote = SimpleNamespace(run=lambda script, seconds: SimpleNamespace(exit=0 if is_running else 1))
    with pytest.raises(DiscoveryError) as error:
        discovery.discover_unless_emptied("etcd-1", remote, Hints(), (), (), is_lost=False)
    assert isinstance(error.value, discovery.EmptiedError) == is_emptied


def test_an_emptied_host_needs_no_flag_unless_something_listens_there():
    diagnosis = diagnose(inventory(3), survey(leaderless(0), *EMPTIED))
    assert (diagnosis.verdict, diagnosis.acts, diagnosis.survivor) == (Verdict.LOST, True, name(0))
    survivor = replace(leaderless(0), listening_peer_urls=(peer(1),))
    assert not diagnose(inventory(3), survey(survivor, *EMPTIED)).acts


def test_the_guard_starts_before_the_stop_command():
    assert without_member.stop(EMPTIED[0])[0] == StartGuard(name(1))


@pytest.mark.parametrize(
    ("url", "fits"), [(peer(1), True), ("https://moved:2380", True), ("https://queue:2382", False)]
)
def test_only_an_etcd_that_fits_the_cluster_is_fenced(monkeypatch, url, fits):
    run = SimpleNamespace(survey=survey(leaderless(0), *EMPTIED), reached={name(0): leaderless(0)}, changes=True)
    learned = SimpleNamespace(conf=SimpleNamespace(peer_urls=(url,)))
    monkeypatch.setattr(emptied, "read_learned", lambda run, name: learned)
    monkeypatch.setattr(emptied.fence, "fence_host", lambda facts: ["fence"])
    applied = []

    def attempt(changes):
        applied.extend(changes)
        return "stop here" if "fence" in changes else ""

    trial = emptied.TrialStart(run, name(1))
    trial.learn(SimpleNamespace(attempt=attempt))
    trial.fence(SimpleNamespace(attempt=attempt))
    assert ("fence" in applied) == fits
    assert ("another application" in trial.obstacles[0]) != fits


def test_the_guard_knows_a_host_that_no_member_lists():
    host = EmptiedHost("returned", "", "", neighbours=("queue.service",))
    listed = SimpleNamespace(name="returned", address="2001:db8::9", launching=Launching())
    variables = cluster_addresses.variables({name(0): leaderless(0), "returned": host}, listed)
    addresses = set(variables["etcd_peer_addresses"].split())
    assert {"returned:2380", "[2001:db8::9]:2380", peer(1).partition("//")[2]} <= addresses
    assert variables["etcd_neighbours"] == "queue.service"
