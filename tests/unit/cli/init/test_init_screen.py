"""The screen of `requorum init`, and the command with which it ends. No host is contacted."""

import os
from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace

import pytest

from requorum.cli import main
from requorum.cli.init import from_host, health
from requorum.cli.init.draft import DraftHost
from requorum.cli.init.probe import Probe
from requorum.hosts.facts.host import HostFacts
from requorum.remote import UnreachableError
from requorum.statefulset import init as statefulset_init
from tests.unit import builders as b
from tests.unit.hosts.diagnosis.assessment.kubeadm_nodes import kubeadm
from tests.unit.statefulset import builders as pods

EXPECTED = Path(__file__).parent / "two-hosts-down.txt"


def run_init(hosts: list[HostFacts | None], monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]) -> str:
    """Run `init --from-host` on the first of these hosts, and return the screen. None is a host that is down."""
    by_address = {f"10.0.0.{10 + number}": facts for number, facts in enumerate(hosts)}
    surveyed = set()

    def probe(host: DraftHost, **_: object) -> Probe:
        if by_address[host.address]:
            return Probe(host, True)
        return Probe(host, False, UnreachableError(host.name, expected="a login", found="a timeout", advice="Look."))

    def connect(host: DraftHost) -> SimpleNamespace:
        assert host.address not in surveyed, "a host is surveyed only once"
        surveyed.add(host.address)
        return SimpleNamespace(facts=by_address[host.address], close=lambda: None)

    def create_surveyor(remotes: dict[str, SimpleNamespace], *_: object, **__: object) -> SimpleNamespace:
        return SimpleNamespace(read_host=lambda name: remotes[name].facts, data=lambda facts: facts.data)

    monkeypatch.setattr(from_host, "prepare_logins", lambda _: None)
    monkeypatch.setattr(from_host, "probe", probe)
    monkeypatch.setattr(from_host, "probe_all", lambda hosts, _: {host.name: probe(host) for host in hosts})
    for module in (from_host, health):
        monkeypatch.setattr(module, "Remote", connect)
    monkeypatch.setattr(health, "Surveyor", create_surveyor)
    assert main(["init", "--from-host", "root@10.0.0.10", "-o", "prod.yaml"]) == 0
    return capsys.readouterr().out


def with_alarm(facts: HostFacts) -> HostFacts:
    return replace(facts, api=replace(facts.api, status=replace(facts.api.status, errors=("alarm:NOSPACE",))))


def test_the_screen_in_an_outage(monkeypatch, capsys) -> None:
    """The outage guide shows this screen, so the members have the same names as in its other screens."""
    members = tuple(replace(b.member(number), name=f"etcd-{number}") for number in range(3))
    facts = replace(b.leaderless(0, b.data(0, members)), conf=b.conf(0, ETCD_NAME="etcd-0"))
    screen = run_init([facts, None, None], monkeypatch, capsys)
    if os.environ.get("REQUORUM_WRITE_SCREENS"):
        EXPECTED.write_text(screen)
    assert screen == EXPECTED.read_text()


@pytest.mark.parametrize(
    ("last", "verb"),
    [
        (b.healthy(2), "check"),
        (None, "plan"),
        (b.stopped(2), "plan"),
        (with_alarm(b.healthy(2)), "plan"),
        (b.healthy(2, b.members(2)), "plan"),
        (b.healthy(2, marker=b.recovery_marker()), "plan"),
    ],
    ids=["healthy", "down", "stopped", "alarm", "split", "unfinished"],
)
def test_only_a_healthy_cluster_leads_to_check(last: HostFacts | None, verb: str, monkeypatch, capsys) -> None:
    screen = run_init([b.healthy(0), b.healthy(1), last], monkeypatch, capsys)
    assert screen.endswith(f" requorum {verb} -i prod.yaml\n")


@pytest.mark.parametrize(
    ("fields", "is_warned"),
    [({}, False), ({"unwritten": True}, True), ({"error": "unreadable"}, True)],
    ids=["written", "bootstrapped", "unreadable"],
)
def test_a_single_kubeadm_node_is_doubted_unless_users_have_written(
    fields: dict[str, object], is_warned: bool, monkeypatch, capsys
) -> None:
    data = replace(b.data(0, b.members(0)), **fields)
    monkeypatch.setattr(from_host, "read_busy_member", lambda remote, facts: data)
    facts = replace(kubeadm(b.healthy(0, b.members(0))), conf=b.conf(0, among=(0,)))
    screen = run_init([facts], monkeypatch, capsys)
    assert ("review" in screen) is is_warned
    assert screen.endswith(f" requorum {'plan' if is_warned else 'check'} -i prod.yaml\n")


@pytest.mark.parametrize(
    ("last", "verb"),
    [
        (pods.serving(2), "check"),
        (pods.crashing(2), "plan"),
        (pods.serving(2, alarms=("alarm:NOSPACE",)), "plan"),
        (pods.serving(2, revision=1), "plan"),
    ],
    ids=["healthy", "crashing", "alarm", "split"],
)
def test_only_a_healthy_statefulset_leads_to_check(last, verb: str, monkeypatch, capsys) -> None:
    survey = pods.survey(pods.serving(0), pods.serving(1), last)
    monkeypatch.setattr(statefulset_init, "read_server", lambda kubectl: "https://prod.invalid")
    monkeypatch.setattr(statefulset_init, "require_access", lambda kubectl, needed: [])
    monkeypatch.setattr(statefulset_init, "_survey", lambda kubectl, may_create_pods: survey)
    assert main(["init", "--statefulset", "shop/etcd", "--context", "prod", "-o", "prod.yaml"]) == 0
    assert capsys.readouterr().out.endswith(f" requorum {verb} -i prod.yaml\n")
