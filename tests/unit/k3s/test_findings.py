"""The diagnosis says why a server has to join again."""

from requorum.common.decisions import Decisions
from tests.unit.safeguards.fake_k3s import FakeK3s
from tests.unit.safeguards.hazards import EMPTIED, HEALTHY, serving, stopped
from tests.unit.safeguards.situation import Situation


def list_findings(servers):
    servers.recover()
    return [(finding.host, finding.code) for finding in servers.run.work.findings]


def test_a_server_without_data_is_emptied(tmp_path, monkeypatch):
    servers = FakeK3s(Situation((serving(), serving(), EMPTIED)), tmp_path, monkeypatch)
    assert list_findings(servers) == [("etcd-2", "member-emptied")]


def test_a_server_with_a_tombstone_is_removed(tmp_path, monkeypatch):
    servers = FakeK3s(Situation((serving(), serving(), stopped())), tmp_path, monkeypatch)
    (servers.root("etcd-2") / "data/server/db/etcd/tombstone").touch()
    assert list_findings(servers) == [("etcd-2", "member-removed")]


def test_a_healthy_server_is_replaced_on_request(tmp_path, monkeypatch):
    servers = FakeK3s(Situation(HEALTHY, Decisions(replace=("etcd-2",))), tmp_path, monkeypatch)
    assert list_findings(servers) == [("etcd-2", "replacement-requested")]
