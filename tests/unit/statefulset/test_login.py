"""A member that cannot be asked is not down, and a rebuild needs a login that its data accepts."""

import json
import subprocess
from dataclasses import replace
from datetime import timedelta

import bcrypt
import pytest

from requorum.etcd.storage.auth_store import AuthStore, User
from requorum.etcd.storage.protobuf import encode, encode_field
from requorum.etcd.storage.wal.log import Entry
from requorum.etcd.tls.clients import ClientCertificate
from requorum.etcd.tls.pem import certificates_of
from requorum.inventory import EtcdAuth, InventoryError, load
from requorum.offline.salvage.authentication import predict_users
from requorum.remote import RemoteError
from requorum.statefulset.access.credentials import choose_credentials
from requorum.statefulset.access.etcdctl import Etcdctl, EtcdctlError
from requorum.statefulset.data.login import read_login
from requorum.statefulset.examination import describe_replica
from requorum.statefulset.facts.certificates import PodCertificates
from requorum.statefulset.facts.login import Login
from requorum.statefulset.facts.obstacles import Obstacle, find_obstacle
from requorum.statefulset.facts.volume import Volume
from requorum.statefulset.rules.causes import not_mounted
from requorum.statefulset.rules.diagnose import diagnose_without_volumes
from requorum.statefulset.rules.login import check_restored_login
from requorum.statefulset.rules.work import Forecast
from tests.unit.made_certificates import BOTH, CA, NOW, certificate, files
from tests.unit.statefulset.builders import (
    ARGUMENTS,
    EMPTY,
    absent,
    crashing,
    environment,
    pod,
    serving,
    survey,
    workload,
)
from tests.unit.statefulset.fake_inspector import diagnose, refusal, work_of

pytestmark = pytest.mark.slow

TIMEOUT = "rpc error: code = DeadlineExceeded desc = context deadline exceeded"
BALANCER = "rpc error: code = DeadlineExceeded desc = latest balancer error: "
CRUN = "executable file `sh` not found in $PATH: No such file or directory"
DENIAL = "Error: etcdserver: permission denied"
ERRORS = {
    TIMEOUT: None,
    f"{BALANCER}dial tcp 127.0.0.1:2379: connect: connection refused": None,
    "Error: etcdserver: no leader": None,
    'error: unable to upgrade connection: container not found ("etcd")': None,
    DENIAL: Obstacle.LOGIN,
    "Error: rpc error: code = Unknown desc = auth: user not found": Obstacle.LOGIN,
    f"{BALANCER}connection closed": Obstacle.TLS,
    f"{BALANCER}remote error: tls: unknown certificate authority": Obstacle.TLS,
    "Error: open /tls/root.key: permission denied": Obstacle.TLS,
    'error: exec: "sh": executable file not found in $PATH': Obstacle.NO_SHELL,
    CRUN: Obstacle.NO_SHELL,
    'error: exec: "etcdctl": executable file not found in $PATH': Obstacle.NO_ETCDCTL,
    "etcdctl: 9: exec: etcdctl: not found": Obstacle.NO_ETCDCTL,
    "Error from server: failed calling webhook: context deadline exceeded": Obstacle.EXEC,
    "kubectl got no answer within 14 s": Obstacle.EXEC,
}
USERS = AuthStore(3, {"root": User(frozenset({"root"}), bcrypt.hashpw(b"right", bcrypt.gensalt(4)))}, {})
TWO_EMPTY = {1: EMPTY, 2: EMPTY}


def issue(directory, name):
    """Return the section for a new, self-signed certificate."""
    auth = EtcdAuth(cert=f"{directory}/{name}.crt", key=f"{directory}/{name}.key")
    request = ["openssl", "req", "-x509", "-nodes", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256"]
    subprocess.run([*request, "-subj", f"/CN={name}", "-out", auth.cert, "-keyout", auth.key], check=True)
    return auth


def with_tls(authority, **fields):
    flags = ["--listen-client-urls=https://0.0.0.0:2379", "--client-cert-auth", f"--trusted-ca-file={authority}"]
    return workload(args=[*ARGUMENTS, *flags], **fields)


def etcdctl_of(shell, deployed, auth=None):
    return Etcdctl(shell.kubectl, pod(0, deployed), deployed.settings("etcd-0"), auth)


@pytest.mark.parametrize("errors", ERRORS)
def test_only_etcds_own_failure_counts_as_not_serving(errors):
    assert find_obstacle(errors) is ERRORS[errors]


def test_a_timeout_at_a_guessed_url_shows_nothing():
    assert find_obstacle(TIMEOUT, is_url_known=False) is Obstacle.UNKNOWN_URL


@pytest.mark.parametrize("obstacle", Obstacle)
def test_a_member_that_cannot_be_asked_is_not_down_and_causes_no_rebuild(obstacle):
    unasked = absent(0, pod=pod(0), obstacle=obstacle)
    cluster = survey(unasked, crashing(1), crashing(2))
    diagnosis = diagnose(cluster, TWO_EMPTY)
    assert not diagnosis.may_continue
    assert "cannot ask" in diagnosis.problems[0].summary
    assert diagnose_without_volumes(cluster).down  # The other two are a majority.
    assert not diagnose_without_volumes(survey(unasked, absent(1, pod=pod(1), obstacle=obstacle), crashing(2))).down
    assert describe_replica(unasked, None)["etcd state"] == f"cannot ask ({obstacle.value})"


def test_an_unknown_quorum_names_the_members_that_cannot_be_asked():
    unasked = [absent(number, pod=pod(number), obstacle=Obstacle.UNKNOWN_URL) for number in (0, 1)]
    assert "Requorum cannot ask etcd-0, etcd-1." in diagnose(survey(*unasked, crashing(2))).proof


def test_it_is_not_restarted_beside_a_quorum():
    cluster = survey(serving(0), serving(1), absent(2, pod=pod(2), obstacle=Obstacle.EXEC))
    refusal(diagnose(cluster), "member-not-asked")


@pytest.mark.parametrize(
    ("login", "code"),
    [
        (Login(), "auth-enabled"),
        (Login(user="root", password=b"wrong"), "auth-refused"),
        (Login(has_etcdctl=False), "etcdctl-missing"),
        (Login(user="root", password=b"right"), ""),
    ],
)
def test_a_rebuild_needs_a_login_that_its_data_accepts(login, code):
    cluster = survey(absent(0, pod=pod(0), error=TIMEOUT), crashing(1), crashing(2))
    forecast = Forecast("the volumes", 400, 100, 1 << 20, users=USERS)
    diagnosis = diagnose(cluster, TWO_EMPTY, predicted=forecast, credentials=login)
    assert refusal(diagnosis, code) if code else work_of(diagnosis).rebuild


@pytest.mark.parametrize(
    ("presented", "trusted", "codes"),
    [("root", "root", []), ("app", "app", ["auth-not-root"]), ("root", "app", ["auth-certificate-unusable"])],
)
def test_a_certificate_must_be_trusted_and_name_root(shell, fake_program, tmp_path, presented, trusted, codes):
    fake_program("etcdctl", "")
    issued = {name: issue(tmp_path, name) for name in ("root", "app")}
    deployed = with_tls(issued[trusted].cert)
    login = read_login(shell, deployed, issued[presented], with_password=True)
    assert [problem.code for problem in check_restored_login(login, deployed.settings("etcd-0"), USERS)] == codes


def test_the_pods_password_is_read_only_if_needed_and_is_not_recorded(shell, records, monkeypatch):
    monkeypatch.setenv("ETCD_ROOT_PASSWORD", "tr0ub4dor: ")
    assert read_login(shell, workload(), None, with_password=True).password == b"tr0ub4dor: "
    assert not read_login(shell, workload(), None, with_password=False).password
    assert "tr0ub4dor" not in repr(records)


def test_a_key_of_the_control_node_is_in_no_named_file_argument_or_record(shell, fake_program, records, tmp_path):
    auth = issue(tmp_path, "root")
    fake_program("etcdctl", f'cat "$ETCDCTL_CERT" "$ETCDCTL_KEY" > {tmp_path}/read; readlink "$ETCDCTL_KEY"')
    assert "(deleted)" in etcdctl_of(shell, with_tls(auth.cert), auth).run("member", "list")
    secret = (tmp_path / "root.key").read_text().splitlines()[1]
    assert (tmp_path / "read").read_text().count(secret) == 2
    assert secret not in (tmp_path / "arguments").read_text() + repr(records)


def test_a_path_in_a_mounted_secret_is_the_pods(tmp_path):
    auth = issue(tmp_path, "root")
    mounts = [{"name": "tls", "mountPath": str(tmp_path)}]
    deployed = with_tls(auth.cert, volumeMounts=mounts, pod_spec={"volumes": [{"name": "tls", "secret": {}}]})
    credentials = choose_credentials(auth, deployed.settings("etcd-0"), deployed.pod_spec)
    assert (credentials.cert, credentials.pem) == (auth.cert, b"")


def test_the_key_of_another_certificate_is_named(shell, tmp_path):
    auth = replace(issue(tmp_path, "root"), key=issue(tmp_path, "app").key)
    with pytest.raises(RemoteError, match="is not the key of"):
        etcdctl_of(shell, with_tls(auth.cert), auth).status()


@pytest.mark.parametrize(("answer", "obstacle"), [(TIMEOUT, None), (DENIAL, Obstacle.NO_ANSWER)])
def test_a_login_that_times_out_is_an_outage_only_without_quorum(shell, fake_program, monkeypatch, answer, obstacle):
    monkeypatch.setenv("ETCD_ROOT_PASSWORD", "right")
    fake_program("etcdctl", f'if [ "$ETCDCTL_USER" ]; then echo {TIMEOUT}; else echo {answer}; fi >&2; exit 1')
    variables = environment(ETCD_ROOT_PASSWORD="right", ETCD_LISTEN_CLIENT_URLS="http://0.0.0.0:2379")
    etcdctl = etcdctl_of(shell, workload(env=variables))
    with pytest.raises(EtcdctlError) as raised:
        etcdctl.status()
    assert etcdctl.review(raised.value) is obstacle


def test_a_check_without_a_shell_takes_a_denied_read_for_quorum(shell, fake_program):
    header = {"cluster_id": 1, "member_id": 2, "revision": 7, "raft_term": 2}
    status = json.dumps([{"Status": {"header": header, "version": "3.5.16", "leader": 2}}])
    fake_program("sh", f"echo '{CRUN}' >&2; exit 1")
    fake_program("etcdctl", f"case $* in *status*) echo '{status}' ;; *) echo {DENIAL} >&2; exit 1 ;; esac")
    assert etcdctl_of(shell, workload(env=environment(ETCD_ROOT_PASSWORD="right"))).revision() == 7


def test_authentication_that_only_the_wal_enables_is_foreseen():
    add_user = encode_field(1100, encode(b"root"))
    grant_role = encode_field(1104, encode(b"root", b"root"))
    enable = b"\xc2\x3e\x00"
    entries = [Entry(index, 2, 0, data) for index, data in enumerate([add_user, grant_role, enable], 1)]
    assert predict_users(None, entries[:2], "3.5.16") is None
    assert predict_users(None, entries, "3.5.16").is_root("root")


def test_a_relative_path_names_a_file_beside_the_inventory(tmp_path):
    text = b"cluster: prod\nstatefulset: {context: a, namespace: b, name: c}\netcd: {auth: {cert: root.crt, key: root.key}}"
    with pytest.raises(InventoryError, match="nothing at"):
        load(tmp_path / "prod.yaml", text)
    assert issue(tmp_path, "root") == load(tmp_path / "prod.yaml", text).etcd.auth


@pytest.mark.parametrize(
    ("pem", "authority", "fault"),
    [
        pytest.param(certificate("leaf"), CA, "", id="usable"),
        pytest.param(certificate("leaf", "other"), None, "", id="etcd verifies no client"),
        pytest.param(b"", None, "cannot be read", id="unreadable"),
        pytest.param(certificate("leaf", begins=NOW - timedelta(days=9), days=8), CA, "has expired", id="expired"),
        pytest.param(certificate("leaf", usages=BOTH[:1]), CA, "lacks clientAuth", id="only for servers"),
    ],
)
def test_a_rebuild_needs_a_certificate_that_etcd_accepts_even_without_users(pem, authority, fault):
    presented = ClientCertificate("/tls/a.crt", "/tls/a.key", tuple(certificates_of(pem)), b"")
    login = Login(certificate=presented, mounted=PodCertificates(files(None, authority), NOW))
    diagnosis = diagnose(survey(*map(crashing, range(3))), TWO_EMPTY, credentials=login)
    if fault:
        assert fault in refusal(diagnosis, "auth-certificate-unusable").summary
    else:
        assert work_of(diagnosis).rebuild


@pytest.mark.parametrize(
    ("obstacle", "advice"),
    [
        (Obstacle.TLS, "client certificate"),
        (Obstacle.UNKNOWN_URL, "listen-client-urls"),
        (Obstacle.NO_ANSWER, "NetworkPolicy"),
        (Obstacle.EXEC, "--namespace=shop exec etcd-2 -- etcdctl version"),
    ],
)
def test_the_advice_fits_the_reason_why_a_member_cannot_be_asked(obstacle, advice):
    cluster = survey(serving(0), serving(1), absent(2, pod=pod(2), obstacle=obstacle))
    assert advice in refusal(diagnose(cluster), "member-not-asked").remedy


def test_an_emptied_member_is_replaced_although_it_cannot_be_asked():
    cluster = survey(serving(0), serving(1), absent(2, pod=pod(2), obstacle=Obstacle.LOGIN))
    assert work_of(diagnose(cluster, {2: EMPTY})).replaced == ("etcd-2",)


@pytest.mark.parametrize(
    "obstacles",
    [[Obstacle.EXEC] * 3, [Obstacle.LOGIN, None, None]],
    ids=["no command runs anywhere", "etcd has answered"],
)
def test_a_member_is_not_offered_as_lost_unless_its_own_node_is_at_fault(obstacles):
    replicas = [absent(number, pod=pod(number), obstacle=obstacle) for number, obstacle in enumerate(obstacles)]
    unread = {number: Volume(obstacle=not_mounted(f"etcd-{number}", "No reader starts.", "")) for number in range(3)}
    diagnosis = diagnose(survey(*replicas), unread)
    assert not diagnosis.may_continue
    assert not any("--lost" in problem.remedy for problem in diagnosis.problems)
