"""The settings of a real etcd are read from its log."""

from requorum.etcd.config.start_log import parse_last_start
from requorum.etcd.versions import capabilities
from requorum.statefulset.facts.launch import read_logged
from tests.real_etcd.rescue_member import single_member
from tests.real_etcd.tail_cluster import until


def test_the_last_start_shows_the_settings(etcds, tmp_path_factory):
    supported = [etcd for etcd in etcds if capabilities(etcd.version).has_learners]
    assert supported
    for etcd in supported:
        folder = tmp_path_factory.mktemp("logged")
        with single_member(etcd, folder, f"--wal-dir={folder}/wal") as cluster:
            [member] = cluster.members
            log = member.folder / f"{member.name}.log"
            assert read_logged(parse_last_start(log.read_text()))["wal-dir"] == f"{folder}/wal"
            member.kill()
            (folder / "wal").rename(member.data / "member/wal")
            member.start([member], "--quota-backend-bytes=50000000")
            until("etcd serves again", member.serves)
            values = read_logged(parse_last_start(log.read_text()))

        assert (values["name"], values["data-dir"], values["wal-dir"]) == (member.name, str(member.data), "")
        assert values["initial-advertise-peer-urls"] == member.peer
        assert values["listen-client-urls"] == f"http://127.0.0.1:{member.client_port}"
        assert values.get("quota-backend-bytes") == (None if etcd.version.startswith("3.4") else "50000000")
