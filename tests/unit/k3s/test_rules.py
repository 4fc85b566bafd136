"""Each guard of the rules decides by itself. The servers are surveyed once, and each test changes some of the facts."""

import re
from contextlib import ExitStack
from dataclasses import replace
from datetime import UTC, datetime, timedelta
from types import SimpleNamespace

import pytest

from requorum.common.decisions import Decisions
from requorum.common.problems import RefusalError
from requorum.etcd.bump import MARGIN
from requorum.etcd.storage.data_dir import Crash
from requorum.inventory.decisions import with_decisions
from requorum.k3s.commands import Instructions
from requorum.k3s.copies import Copies, Copy
from requorum.k3s.facts import Survey
from requorum.k3s.restoring import Given
from requorum.k3s.rules import Judge
from requorum.k3s.settings import Token
from requorum.k3s.work import Work
from requorum.offline.logs.causes import find_logged_causes
from requorum.offline.salvage.inspection.member import Inspection
from requorum.remote.probes.distributions import DISTRIBUTIONS
from requorum.remote.probes.space import SEGMENT
from requorum.run.unknown import UnreachableHost
from requorum.run.verdict import Verdict
from tests.unit.safeguards.fake_k3s import TOKEN, FakeK3s
from tests.unit.safeguards.hazards import serving, stopped
from tests.unit.safeguards.situation import NAMES, Situation


class Facts:
    """At first, etcd-0 and etcd-1 serve, and etcd-2 is stopped with intact data."""

    def __init__(self, run, inspections):
        self.inventory = run.inventory
        self.servers = dict(run.survey.servers)
        self.inspections = inspections
        self.unreachable = {}
        self.connecting = ()
        """The servers that can connect to every peer port."""

    @property
    def survey(self):
        return Survey(self.servers, self.unreachable, {})

    def change(self, name, **fields):
        self.servers[name] = replace(self.servers[name], **fields)

    def configure(self, name, **settings):
        self.change(name, settings=replace(self.servers[name].settings, **settings))

    def lose_leader(self):
        for name in NAMES:
            self.change(name, is_running=True, unit_state="active", api=self.servers["etcd-2"].api)

    def probe(self, urls):
        return {name: urls if name in self.connecting else () for name in self.servers}

    def diagnose(self, **flags):
        idle = [[server] for server in self.servers.values() if server.has_data and not server.is_serving]
        members = [Copy(group, self.inspections[group[0].name]) for group in (*idle, *self.survey.groups)]
        copies = SimpleNamespace(members=members, spares=[])
        return Judge(with_decisions(self.inventory, Decisions(**flags)), self.survey, copies, self.probe).diagnose(None)

    def refusals(self, **flags):
        try:
            self.diagnose(**flags)
        except RefusalError as refusal:
            return [problem.code for problem in refusal.problems]
        return []

    def commands(self):
        return Instructions(self.inventory, self.survey, self.diagnose().plan(Work)).next_stage().text


@pytest.fixture(scope="module")
def surveyed(tmp_path_factory):
    with pytest.MonkeyPatch.context() as monkeypatch, ExitStack() as cleanup:
        cluster = FakeK3s(Situation((serving(), serving(), stopped())), tmp_path_factory.mktemp("k3s"), monkeypatch)
        cluster.recover()
        facts = Facts(cluster.run, {})
        facts.lose_leader()
        copies = Copies(cluster.run.remotes, facts.survey, cleanup)
        yield cluster.run, {copy.server.name: copy.inspection for copy in copies.members}


@pytest.fixture
def facts(surveyed):
    return Facts(*surveyed)


@pytest.mark.parametrize(
    ("fields", "codes"),
    [
        ({"free_bytes": 2 * SEGMENT}, []),
        ({"free_bytes": None}, []),
        ({"free_bytes": SEGMENT}, ["data-no-space"]),
        ({"addresses": ()}, []),
        ({"addresses": ("192.0.2.9",)}, ["listen-address-missing"]),
        ({"unmounted": ("/data",)}, ["data-inaccessible"]),
        ({"is_running": True}, ["member-not-serving"]),
    ],
)
def test_an_intact_server_is_started_unless_a_known_cause_is_in_its_way(facts, fields, codes):
    facts.change("etcd-2", **fields)
    assert facts.refusals() == codes


def test_a_logged_cause_gets_its_remedy_before_a_start_and_in_a_refusal(facts):
    facts.change("etcd-2", logged_causes=find_logged_causes(["fatal error: runtime: out of memory"]))
    assert "Free memory" in facts.diagnose().plan(Work).findings[0].summary
    facts.change("etcd-2", is_running=True, unit_state="restarting")
    with pytest.raises(RefusalError) as refusal:
        facts.diagnose()
    assert "Free memory" in refusal.value.problems[0].remedy


def test_a_server_that_crashes_on_its_data_replaces_only_its_own_member(facts):
    facts.change("etcd-2", crash=Crash("panic", True))
    diagnosis = facts.diagnose()
    assert diagnosis.verdict is Verdict.DEGRADED
    assert not diagnosis.never_written
    assert [member.name for member in diagnosis.plan(Work).removals] == ["etcd-2"]


@pytest.fixture
def split(facts):
    """The stopped etcd-2 has the data of another cluster."""
    foreign = replace(facts.inspections["etcd-2"], cluster_id=0xBAD)
    facts.inspections = facts.inspections | {"etcd-2": foreign}
    return facts


def test_the_choice_between_histories_says_which_one_serves(split):
    with pytest.raises(RefusalError) as refusal:
        split.diagnose()
    summary = refusal.value.problems[-1].summary
    assert re.search(r"etcd-0, etcd-1: revision \d+, serving", summary)
    assert re.search(r"etcd-2: revision \d+, not serving", summary)


def test_a_running_cluster_without_a_common_address_has_to_be_named(split, monkeypatch):
    foreign = split.inspections["etcd-2"]
    members = Inspection.members.fget
    monkeypatch.setattr(Inspection, "members", property(lambda data: () if data is foreign else members(data)))
    split.change("etcd-2", is_running=True, peer_url="https://elsewhere.invalid:2380")
    with pytest.raises(RefusalError) as refusal:
        split.diagnose(survivor="etcd-0", accept_loss=True)
    advised = refusal.value.problems[-1].decisions
    assert advised == Decisions(survivor="etcd-0", accept_loss=True, replace=("etcd-2",))
    assert split.diagnose(survivor="etcd-0", accept_loss=True, replace=("etcd-2",)).plan(Work).rejoins == ("etcd-2",)


def test_a_server_whose_history_is_discarded_rejoins(split):
    assert split.diagnose(survivor="etcd-0", accept_loss=True).plan(Work).rejoins == ("etcd-2",)


@pytest.mark.parametrize(
    ("state", "connecting", "code"),
    [
        ("active", ("etcd-2",), "peer-port-blocked"),
        ("restarting", ("etcd-2",), "member-not-serving"),
        ("active", (), "member-not-serving"),
        ("active", NAMES, "member-not-serving"),
    ],
)
def test_the_network_is_blamed_only_for_a_port_that_is_known_to_be_open(facts, state, connecting, code):
    facts.change("etcd-2", is_running=True, unit_state=state, peer_url="https://etcd-2.peers:2380")
    facts.connecting = connecting
    assert facts.refusals() == [code]


@pytest.mark.parametrize(
    ("is_alive", "connecting", "lost", "codes"),
    [
        (False, (), (), ["check-host-unreachable"]),
        (False, (), ("etcd-2",), []),
        (True, (), ("etcd-2",), ["host-login-failed"]),
        (False, ("etcd-1",), ("etcd-2",), ["host-still-running"]),
    ],
)
def test_a_member_is_removed_only_if_it_is_declared_lost_and_shows_no_life(facts, is_alive, connecting, lost, codes):
    del facts.servers["etcd-2"]
    facts.unreachable["etcd-2"] = UnreachableHost("etcd-2", "no answer", "Check it.", alive=is_alive)
    facts.connecting = connecting
    assert facts.refusals(lost=lost) == codes


def test_a_requested_replacement_must_leave_a_quorum(facts):
    assert facts.refusals(replace=("etcd-1",)) == ["quorum-depends-on-replaced-member"]


def test_an_intact_majority_without_a_leader_is_restored_only_on_request(facts):
    facts.lose_leader()
    assert facts.refusals() == ["member-not-serving"] * 3
    assert "--bump" in facts.diagnose(survivor="etcd-0").plan(Work).salvage.arguments


def test_an_emptied_server_is_stopped_while_the_majority_has_no_leader(facts):
    facts.lose_leader()
    facts.change("etcd-2", entries=frozenset())
    assert facts.diagnose().verdict is Verdict.RESTARTABLE
    assert "On etcd-2, as root:\n  systemctl stop" in facts.commands()
    assert "systemctl start" not in facts.commands()


@pytest.mark.parametrize(
    ("state", "settings", "is_joining"),
    [
        ("activating", {}, True),
        ("activating", {"token": None}, True),
        ("activating", {"token": Token.parse("another")}, False),
        ("activating", {"join_url": "https://192.0.2.9:6443"}, False),
        ("failed", {}, False),
    ],
)
def test_a_join_is_awaited_only_if_it_can_succeed(facts, state, settings, is_joining):
    for name in ("etcd-0", "etcd-1"):
        api = facts.servers[name].api
        others = tuple(member for member in api.members.members if member.name != "etcd-2")
        facts.change(name, api=replace(api, members=replace(api.members, members=others)))
    facts.change("etcd-2", entries=frozenset(), unit_state=state)
    facts.configure("etcd-2", **settings)
    assert facts.refusals() == (["member-not-serving"] if is_joining else [])


@pytest.mark.parametrize(
    ("version", "lacking_bytes", "codes"),
    [("v1.30.9+k3s1", 0, []), ("", 0, []), ("v1.31.0+k3s1", 0, ["etcd-version-mismatch"]), ("", 1, ["data-no-space"])],
)
def test_a_joining_server_needs_room_and_the_release_of_the_cluster(facts, version, lacking_bytes, codes):
    needed = 2 * facts.servers["etcd-0"].api.status.db_bytes + 2 * SEGMENT
    facts.change("etcd-0", version="v1.30.1+k3s1")
    facts.change("etcd-2", entries=frozenset(), version=version, free_bytes=needed - lacking_bytes)
    assert facts.refusals() == codes


@pytest.mark.parametrize(("token", "is_corrected"), [(TOKEN, False), ("", False), ("another", True)])
def test_only_a_wrong_token_is_corrected_before_a_start(facts, token, is_corrected):
    facts.change("etcd-0", token_digests=(Token.parse(TOKEN).digest,))
    facts.configure("etcd-2", token=Token.parse(token))
    assert ("token-file: " in facts.commands()) == is_corrected


@pytest.mark.parametrize(
    ("version", "port", "is_named"), [("v1.30.0", "7443", True), ("v1.29.9", "7443", False), ("v1.30.0", "6443", False)]
)
def test_the_snapshot_before_a_rejoin_names_an_unusual_port(facts, version, port, is_named):
    facts.change("etcd-0", version=version)
    facts.configure("etcd-0", port=port)
    facts.change("etcd-2", entries=frozenset())
    assert ("--etcd-server=" in facts.commands()) == is_named


def test_a_bump_hides_no_write_and_must_clear_an_earlier_bump():
    made_at = datetime(2026, 1, 1, 2, tzinfo=UTC)
    bumped = Given(SimpleNamespace(revision=MARGIN + 10, last_record=10), None, is_plain=True)
    assert bumped.unbumped_revision == 10
    assert bumped.is_bumped_above(20, made_at)
    assert not bumped.is_bumped_above(MARGIN + 10, made_at)
    assert not bumped.is_bumped_above(20, made_at + timedelta(days=1)), "it may have been restored since"
    written_since = Given(SimpleNamespace(revision=MARGIN + 11, last_record=MARGIN + 11), None, is_plain=True)
    assert written_since.unbumped_revision == MARGIN + 11
    assert not written_since.is_bumped_above(20, made_at)


@pytest.mark.parametrize(("join_url", "codes"), [("https://etcd-0.peers:6443", []), ("", ["data-no-space"])])
def test_a_start_without_another_server_needs_room_for_a_copy_of_the_database(facts, join_url, codes):
    facts.change("etcd-2", free_bytes=2 * SEGMENT, database_bytes=3 * SEGMENT)
    facts.configure("etcd-2", join_url=join_url)
    assert facts.refusals() == codes


@pytest.mark.parametrize(("lacking_bytes", "codes"), [(0, []), (1, ["data-no-space"])])
def test_every_start_needs_room_to_defragment(facts, lacking_bytes, codes):
    facts.change("etcd-2", free_bytes=SEGMENT + facts.inspections["etcd-2"].database.bytes_in_use - lacking_bytes)
    facts.configure("etcd-2", join_url="https://etcd-0.peers:6443")
    assert facts.refusals() == codes


def test_the_snapshot_before_a_rejoin_does_not_depend_on_s3(facts):
    facts.configure("etcd-0", s3_location="S3")
    facts.change("etcd-2", entries=frozenset())
    assert re.search("etcd-snapshot save .*--etcd-s3=false", facts.commands())


def test_a_disk_is_mounted_only_after_the_etcd_pod_of_rke2_has_stopped(facts):
    facts.change("etcd-2", unmounted=("/var/lib/rancher",), is_running=True)
    facts.configure("etcd-2", distribution=DISTRIBUTIONS["rke2"])
    with pytest.raises(RefusalError) as raised:
        facts.diagnose()
    [problem] = raised.value.problems
    assert problem.code == "data-inaccessible"
    assert "^etcd --config-file=" in problem.remedy


def test_a_server_without_data_is_not_restarted_for_its_certificates(facts):
    facts.change("etcd-2", is_running=True, expired=("client",))
    assert facts.diagnose().plan(Work).renewals == ("etcd-2",)
    facts.change("etcd-2", entries=frozenset())
    assert facts.diagnose().plan(Work).renewals == ()


def test_no_command_declares_a_server_lost_whose_name_does_not_resolve(facts):
    del facts.servers["etcd-2"]
    facts.unreachable["etcd-2"] = UnreachableHost("etcd-2", "no such name", "Give it an address.", is_unresolved=True)
    with pytest.raises(RefusalError) as refusal:
        facts.diagnose()
    [problem] = refusal.value.problems
    assert problem.remedy.startswith("Give it an address.")
    assert not problem.decisions
