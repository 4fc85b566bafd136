"""The safeguards that a StatefulSet shares with hosts. Scripts run for real, behind a fake kubectl."""

import json
import threading
from contextlib import ExitStack
from dataclasses import replace
from datetime import timedelta
from http.server import BaseHTTPRequestHandler, HTTPServer
from types import SimpleNamespace

import pytest

from requorum.common.decisions import UNDECIDED, Decisions
from requorum.etcd.storage.patroni import PatroniCluster
from requorum.offline.backups.format import list_backups
from requorum.remote import RemoteError
from requorum.run.backup.lineage import find_predecessors
from requorum.run.backup.procedure import NoBackupError
from requorum.statefulset import backup
from requorum.statefulset.access.pod_files import has_deleted_database, read_certificates
from requorum.statefulset.access.surveyor import Surveyor
from requorum.statefulset.data.patroni import ask_from
from requorum.statefulset.facts.certificates import list_certificate_files, parse_certificates
from requorum.statefulset.facts.lineage import LINEAGE, Lineage
from requorum.statefulset.facts.marker import MARKER, parse_marker
from requorum.statefulset.rules.pod_files import check_certificates
from requorum.statefulset.rules.work import Forecast
from tests.unit.offline.backups.stored_backups import saved
from tests.unit.run.backup.pruning import prune
from tests.unit.statefulset.builders import (
    ARGUMENTS,
    EMPTY,
    TARGET,
    absent,
    crashing,
    held,
    leaderless,
    listing,
    marker,
    pod,
    serving,
    survey,
    volume,
    workload,
)
from tests.unit.statefulset.fake_inspector import diagnose, refusal, work_of
from tests.unit.statefulset.tls_pods import NOW, surveyed_certificates, with_tls

DOWN = survey(crashing(0), crashing(1), crashing(2))
ONE_LEFT = {1: EMPTY, 2: EMPTY}
ORDERS = PatroniCluster(b"/service/orders\xff", nodes={"a": "http://192.0.2.1:8008/patroni"}, leader="a")
LOSSY = Forecast("the volumes", 400, 100, 1 << 20, losses=("Some writes.",), patroni=(ORDERS,))
FAILOVER = Decisions(accept_failover=True)


def test_an_unsafe_election_of_patroni_must_be_accepted():
    assert refusal(diagnose(DOWN, ONE_LEFT, predicted=LOSSY), "patroni-election-unsafe").decisions == FAILOVER
    assert work_of(diagnose(DOWN, ONE_LEFT, FAILOVER, predicted=LOSSY)).patroni == (ORDERS,)


def test_patronis_keys_stay_if_no_write_is_lost():
    assert work_of(diagnose(DOWN, ONE_LEFT, predicted=replace(LOSSY, losses=()))).patroni == ()


def test_a_resumed_rebuild_knows_patronis_clusters():
    rebuild = work_of(diagnose(DOWN, ONE_LEFT, FAILOVER, predicted=LOSSY)).rebuild
    text = marker(rebuild=replace(rebuild, stage="installing")).text()
    stored = parse_marker(workload(metadata={"annotations": {MARKER: text}}))
    assert work_of(diagnose(survey(held(0), held(1), held(2), marker=stored))).patroni == (ORDERS,)
    with pytest.raises(RemoteError):
        parse_marker(workload(metadata={"annotations": {MARKER: text.replace(rebuild.patroni, "AAAA")}}))


class FakePrimary(BaseHTTPRequestHandler):
    def do_GET(self):
        self.send_response(200)
        self.end_headers()
        self.wfile.write(json.dumps({"role": "primary", "timeline": 2, "xlog": {"location": 5}}).encode())


def test_a_pod_asks_only_at_urls_that_patroni_writes(shell):
    with HTTPServer(("127.0.0.1", 0), FakePrimary) as server:
        threading.Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
        origin = f"http://127.0.0.1:{server.server_port}"
        states = ask_from(shell, UNDECIDED).read_states([f"{origin}/other", f"{origin}/patroni"])
        server.shutdown()
    assert {url: state.is_primary for url, state in states.items()} == {f"{origin}/patroni": True}


def test_backups_from_before_two_rebuilds_age_out_and_another_clusters_stay(tmp_path):
    other = saved(tmp_path, 10, cluster_id="ff")
    first = saved(tmp_path, 9)
    last = saved(tmp_path, 8)
    old_ids = work_of(diagnose(DOWN, ONE_LEFT)).rebuild.old_ids
    lineage = Lineage().after_rebuild("c2", old_ids, NOW).after_rebuild("c3", (), NOW)
    stored = Lineage.of(workload(metadata={"annotations": {LINEAGE: lineage.text()}}))
    assert stored.replaced_by("c4") == {}
    predecessors = find_predecessors("c3", tmp_path, (), list_backups(tmp_path, "prod"), stored.replaced_by("c3"))
    pruned = prune(saved(tmp_path, 0, cluster_id="c3", predecessors=predecessors))
    assert pruned.removed == [first.directory]
    assert pruned.before_restore == [last.directory]
    assert other.directory.exists()


def test_a_cluster_that_lives_on_elsewhere_is_no_predecessor(tmp_path):
    lineage = Lineage().after_rebuild("c2", ["c1"], NOW - timedelta(hours=2))
    assert find_predecessors("c2", tmp_path, (), [saved(tmp_path, 1)], lineage.predecessors) == {}
    elsewhere = tuple(replace(member, peer_urls=("http://other.invalid:2380",)) for member in volume(0).members)
    assert "c1" not in work_of(diagnose(DOWN, ONE_LEFT | {0: volume(0, members=elsewhere)})).rebuild.old_ids


UNFIT_FOR_BACKUP = {
    "backup-no-quorum": DOWN,
    "backup-two-clusters": survey(serving(0), replace(serving(1), status=replace(serving(1).status, cluster_id=7))),
    "backup-during-recovery": survey(serving(0), marker=marker()),
    "backup-no-space": survey(replace(serving(0), status=replace(serving(0).status, db_bytes=1 << 60))),
}


@pytest.mark.parametrize("code", UNFIT_FOR_BACKUP)
def test_a_backup_is_refused(code, tmp_path, monkeypatch):
    monkeypatch.setattr(backup, "require_access", lambda kubectl, needed: [])
    monkeypatch.setattr(Surveyor, "survey", lambda self: UNFIT_FOR_BACKUP[code])
    inventory = SimpleNamespace(target=TARGET, etcd=SimpleNamespace(auth=None))
    staging = SimpleNamespace(directory=tmp_path, is_temporary=False)
    with ExitStack() as cleanup, pytest.raises(NoBackupError) as refused:
        backup.StatefulSetJob(inventory, staging, cleanup).run(NOW, [])
    assert [problem.code for problem in refused.value.problems] == [code]


@pytest.mark.parametrize(
    ("days", "ca_days", "codes"),
    [
        (99, 99, []),
        (5, 99, ["certificate-expiring"]),
        (99, 5, ["certificate-expiring"]),
        (-1, 99, ["certificate-expired"]),
        (99, -1, ["certificate-expired"]),
    ],
)
def test_a_check_reads_when_certificates_expire_but_no_key(shell, tmp_path, days, ca_days, codes):
    [certificates] = surveyed_certificates(shell, with_tls(tmp_path, days, ca_days)).values()
    assert [problem.code for problem in check_certificates("etcd-0", certificates, 30)] == codes
    assert certificates.unread == ""
    assert "secret" not in repr(certificates)


def test_an_unread_certificate_is_reported_as_unread(shell, tmp_path, fake_program):
    statefulset = with_tls(tmp_path)
    (tmp_path / "ca.crt").unlink()
    assert "ca.crt" in surveyed_certificates(shell, statefulset)["etcd-0"].unread
    assert "incomplete" in parse_certificates(["time 5"], {}).unread
    fake_program("kubectl", """echo 'exec: "sh": executable file not found in PATH' >&2; exit 1""")
    assert "no shell" in surveyed_certificates(shell, statefulset)["etcd-0"].unread
    assert surveyed_certificates(shell, workload()) == {}


@pytest.mark.parametrize(("days", "codes"), [(-1, ["certificate-expired"]), (5, [])])
def test_no_rebuild_begins_with_an_expired_certificate(shell, tmp_path, days, codes):
    paths = list_certificate_files(with_tls(tmp_path, days).settings("etcd-0"), has_peers=True)
    diagnosis = diagnose(DOWN, ONE_LEFT | {0: volume(0, certificates=read_certificates(shell, paths))})
    assert [problem.code for problem in diagnosis.problems] == codes


def test_a_member_that_alone_has_its_deleted_data_is_not_stopped():
    running = survey(leaderless(0), crashing(1), crashing(2))
    volumes = {0: EMPTY, 1: volume(1, revision=300), 2: EMPTY}
    assert refusal(diagnose(running, volumes), "data-dir-deleted").host == "etcd-0"
    assert work_of(diagnose(running, volumes, Decisions(accept_loss=True))).rebuild
    assert work_of(diagnose(running, volumes | {1: volume(1)})).rebuild


@pytest.mark.parametrize(
    ("links", "is_deleted"), [(["db"], False), (["db (deleted)"], True), (["db (deleted)", "db"], False)]
)
def test_a_deleted_database_counts_unless_etcd_has_opened_its_successor(shell, fake_program, links, is_deleted):
    fake_program("ls", "\n".join(f"echo '7 -> /data/member/snap/{link}'" for link in links))
    assert has_deleted_database(shell.kubectl, pod(0)) is is_deleted


@pytest.mark.parametrize(
    ("fields", "code"),
    [
        ({"args": [*ARGUMENTS, "--force-new-cluster=true"]}, "config-sets-force"),
        ({"args": ["--name=same", *ARGUMENTS[1:]]}, "config-setting-missing"),
        (
            {"metadata": {"ownerReferences": [{"kind": "Etcd", "name": "a", "controller": True}]}},
            "etcd-managed-elsewhere",
        ),
    ],
)
def test_an_unsafe_template_is_refused(fields, code):
    statefulset = workload(**fields)
    refusal(diagnose(survey(*(crashing(number, statefulset) for number in range(3)), of=statefulset)), code)


def test_an_old_etcd_is_refused():
    refusal(diagnose(DOWN, {0: volume(0, listing=listing(version="3.3.27"))}), "etcd-version-unsupported")


def test_a_copy_of_another_members_data_is_not_started():
    assert work_of(diagnose(survey(absent(0), absent(1), absent(2)), {2: volume(0)})).replaced == ("etcd-2",)


def test_a_cluster_that_was_never_written_is_reported_as_empty():
    assert diagnose(survey(*(serving(number, revision=1) for number in range(3)))).never_written


def test_the_corrupt_alarm_is_disarmed_only_if_the_members_agree():
    members = [serving(number, alarms=("alarm:CORRUPT",)) for number in range(3)]
    assert work_of(diagnose(survey(*members))).disarms_corrupt
    assert not diagnose(survey(*members[:2], serving(2, revision=900)), other_history=("etcd-2",)).may_continue


@pytest.mark.parametrize(
    ("arguments", "setting"),
    [
        ([*ARGUMENTS, "--wal-dir=$(WAL)"], "wal-dir"),
        ([*ARGUMENTS[:2], "--initial-advertise-peer-urls=http://same:2380"], "initial-advertise-peer-urls"),
    ],
)
def test_no_rebuild_begins_without_a_members_own_directories_and_url(arguments, setting):
    statefulset = workload(args=arguments)
    cluster = survey(*(crashing(number, statefulset) for number in range(3)), of=statefulset)
    assert refusal(diagnose(cluster, ONE_LEFT), "config-setting-missing").summary.endswith(f": {setting}.")
