"""Misplaced data, v2 data, clocks and unfit certificates are found before a StatefulSet is changed."""

from contextlib import closing
from dataclasses import replace

import pytest

from requorum.common.decisions import UNDECIDED, Decisions
from requorum.etcd.tls.clocks import ClockOffset
from requorum.statefulset.access.manifests import describe_path, mount_whole_claims, own_pod
from requorum.statefulset.access.pod_files import read_clock
from requorum.statefulset.access.transfer import BLOCK_SIZE
from requorum.statefulset.data.copies import Copies, Directories, list_volume
from requorum.statefulset.data.nearby import read_nearby_data
from requorum.statefulset.data.snapshot import Ingredients
from requorum.statefulset.facts.certificates import PodCertificates
from requorum.statefulset.facts.log import parse_container_log
from requorum.statefulset.facts.volume import NearbyData
from requorum.statefulset.rules.certificates import check_certificates_fit
from requorum.statefulset.rules.pod_files import check_clocks
from requorum.statefulset.rules.work import Forecast
from tests.unit.made_certificates import BOTH, NOW, certificate, files
from tests.unit.statefulset.builders import ARGUMENTS, EMPTY, REVISION, crashing, pod, serving, survey, volume, workload
from tests.unit.statefulset.fake_inspector import FakeInspector, diagnose, refusal, work_of

DOWN = survey(crashing(0), crashing(1), crashing(2))
PEER = crashing(0).settings.peer_host


def write(path, content):
    path.parent.mkdir(parents=True)
    path.write_bytes(content)


def with_nearby(revision):
    return replace(EMPTY, nearby=(NearbyData("/data/old/member", "nearby", revision),))


def test_data_in_another_directory_is_found(shell, tmp_path):
    claim = tmp_path / "claim"
    for directory in ("new", "old one", "requorum-r1/old"):
        write(claim / directory / "member/snap/db", b"key")
    directories = Directories(f"{claim}/new", "", f"{claim}/requorum-r2", f"{claim}/requorum-r2")
    with closing(Copies(tmp_path / "copies")) as copies:
        nearby = read_nearby_data(shell, "etcd-1", directories, list_volume(shell, directories), copies)
    assert [data.place for data in nearby] == [f"{claim}/old one/member"]
    volumes = {1: replace(EMPTY, nearby=nearby), 2: EMPTY}
    assert "old one" in refusal(diagnose(DOWN, volumes, Decisions(accept_loss=True)), "misplaced-data").summary
    assert work_of(diagnose(DOWN, volumes, Decisions(survivor="etcd-0", accept_loss=True))).rebuild


@pytest.mark.parametrize(
    ("ahead", "is_shared", "is_ignored"), [(0, True, True), (1, True, False), (-9, False, False), (-9, None, False)]
)
def test_only_an_old_copy_is_ignored(monkeypatch, ahead, is_shared, is_ignored):
    monkeypatch.setattr(FakeInspector, "shares_history", lambda self, name, other: is_shared)
    assert diagnose(DOWN, {1: with_nearby(REVISION + ahead), 2: EMPTY}).may_continue == is_ignored


def test_an_empty_cluster_beside_its_data_is_refused():
    cluster = survey(*(serving(number, revision=1) for number in range(3)))
    assert refusal(diagnose(cluster, {1: with_nearby(REVISION)}), "data-left-behind").host == "etcd-1"


def test_a_reader_sees_beyond_a_sub_path():
    reader = own_pod(workload(), "etcd-0", "reader", "reader")
    assert mount_whole_claims(reader) == reader
    reader["spec"]["containers"][0]["volumeMounts"][0]["subPath"] = "new"
    whole = mount_whole_claims(reader)["spec"]["containers"][0]["volumeMounts"][-1]
    assert whole["readOnly"]
    assert describe_path(f"{whole['mountPath']}/old/member") == "./old/member on the claim data-etcd-0"


@pytest.mark.parametrize(
    ("file", "content", "is_lost"),
    [
        ("wal/0.wal", b"\x12\x03PUT\x1a\x04/1/a", True),
        pytest.param("wal/0.wal", bytes(BLOCK_SIZE - 3) + b"\x12\x03PUT\x1a\x04/1/a", True, id="across blocks"),
        ("wal/0.wal", b"\x12\x03PUT\x1a\x0a/0/version", False),
        ("snap/0.snap", b'{"Path":"/1/a"}', True),
        ("snap/0.snap", b'{"Path":"/1"}', False),
    ],
)
def test_the_loss_of_v2_data_must_be_accepted(tmp_path, monkeypatch, file, content, is_lost):
    write(tmp_path / "etcd-0/member" / file, content)
    monkeypatch.setattr(Ingredients, "_forecast_salvage", lambda self: Forecast("the volumes", REVISION, 1, 1))
    forecast = Ingredients(Copies(tmp_path), {}, None, "", UNDECIDED, "3.5.16").forecast(is_serving=False)
    problems = diagnose(DOWN, {1: EMPTY, 2: EMPTY}, predicted=forecast).problems
    assert any("v2 keys" in problem.summary for problem in problems) == is_lost


def test_only_a_certain_skew_is_reported(shell, fake_program):
    right = read_clock(shell.kubectl, pod(0))
    fake_program("date", "echo 1000")
    wrong = read_clock(shell.kubectl, shell)
    assert [problem.code for problem in check_clocks({"etcd-0": right, "etcd-1": wrong})] == ["clock-skew"]
    assert check_clocks({"etcd-0": wrong, "etcd-1": wrong}) == []
    assert check_clocks({"etcd-0": right, "etcd-1": ClockOffset(-900, 1)}) == []


@pytest.mark.parametrize(
    ("issuer", "name", "usages", "flags", "codes"),
    [
        ("ca", f"*.{PEER.partition('.')[2]}", BOTH, [], []),
        ("other", PEER, BOTH, [], ["certificate-untrusted"]),
        ("ca", "other.invalid", BOTH, [], ["certificate-name-missing"]),
        ("ca", PEER, BOTH[:1], [], ["certificate-usage"]),
        ("ca", PEER, BOTH[:1], ["--peer-client-cert-file=/client.crt"], []),
    ],
)
def test_a_peer_certificate_must_fit(issuer, name, usages, flags, codes):
    statefulset = workload(args=[*ARGUMENTS, "--peer-trusted-ca-file=/ca.crt", *flags])
    data = volume(0, certificates=PodCertificates(files(certificate("leaf", issuer, [name], usages=usages)), NOW))
    cluster = survey(*(crashing(number, statefulset) for number in range(3)), of=statefulset)
    assert [problem.code for problem in diagnose(cluster, {0: data, 1: EMPTY, 2: EMPTY}).problems] == codes
    assert check_certificates_fit(survey(serving(0, statefulset)), {"etcd-0": data}) == []


def test_etcd_tells_that_a_key_does_not_fit():
    record = '{"level":"fatal","msg":"discovery failed","error":"tls: private key does not match public key"}'
    cluster = survey(crashing(0, log=parse_container_log(f"2026-01-01T00:00:00Z {record}")), crashing(1), crashing(2))
    volumes = {0: volume(0, certificates=PodCertificates()), 1: EMPTY, 2: EMPTY}
    assert refusal(diagnose(cluster, volumes), "certificate-key-mismatch").host == "etcd-0"
