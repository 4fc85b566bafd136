"""Credentials are verified against the survivor's database, and some members refuse them although they are right."""

import base64
from dataclasses import dataclass, replace
from datetime import UTC, datetime, timedelta
from pathlib import Path

import bcrypt
import pytest
from cryptography import x509
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.hashes import SHA256
from cryptography.hazmat.primitives.serialization import Encoding

from requorum.etcd.storage.auth_store import AuthStore, User
from requorum.etcd.tls.pem import public_pem
from requorum.hosts.diagnosis.verdict.diagnose import diagnose
from requorum.hosts.diagnosis.verdict.result import HostDiagnosis
from requorum.hosts.facts.state import login
from requorum.hosts.facts.state.api import STATUS_COMMAND
from requorum.hosts.facts.state.v2_api import V2
from requorum.hosts.procedures.v2.fixture import V2Store
from requorum.hosts.recovery.fixtures.cluster import EtcdMember
from requorum.hosts.recovery.joins import join
from requorum.hosts.recovery.run import Run
from requorum.hosts.survey.authentication import LoginCheck
from requorum.inventory import EtcdAuth
from requorum.remote import RemoteError
from requorum.remote.credentials import Secret
from requorum.run.verdict import Verdict
from tests.unit.builders import conf, data, emptied, healthy, inventory, leaderless, machine, name, survey
from tests.unit.hosts.recovery.joins.fake_learner import Etcd, lacks
from tests.unit.local_shell import Said

HASH = bcrypt.hashpw(b"right", bcrypt.gensalt(4))
STORE = AuthStore(3, {"root": User(frozenset({"root"}), HASH), "app": User(frozenset({"app"}), HASH)}, {})
PASSWORD, CERTIFICATE = EtcdAuth(password_env="PW"), EtcdAuth(cert="/c", key="/k")


@dataclass
class FakeRemote:
    """A host that answers only the command for its client certificate."""

    name: str
    common_name: str
    password: Secret | None
    days_left: int

    @property
    def etcd_login(self) -> FakeRemote:
        return self

    def run(self, command: str) -> Said:
        assert command == login.CERTIFICATE_COMMAND
        key, subject = ec.generate_private_key(ec.SECP256R1()), x509.Name.from_rfc4514_string(f"CN={self.common_name}")
        end = datetime.fromtimestamp(machine(0).clock, UTC) + timedelta(days=self.days_left)
        builder = x509.CertificateBuilder(subject, subject, key.public_key(), 1, end - timedelta(days=9), end)
        made = builder.sign(key, SHA256())
        pems = (base64.b64encode(pem).decode() for pem in (made.public_bytes(Encoding.PEM), public_pem(made)))
        return Said(0, "\n".join(("/c", "/k", *pems, "")), "")


def check(
    auth: EtcdAuth | None,
    *,
    password: bytes = b"right",
    common_names: tuple[str, str] = ("peer", "peer"),
    store: AuthStore | None = STORE,
    version: str = "3.4.23",
    cert_auth: str = "true",
    days_left: int = 1,
    v2_error: str = "",
) -> list[tuple[str, str]]:
    stored = data(0)
    assert stored.db
    survivor = leaderless(0, replace(stored, db=replace(stored.db, auth_enabled=store is not None, auth=store)))
    hosts = {
        name(n): replace(
            facts,
            conf=conf(n, ETCD_CLIENT_CERT_AUTH=cert_auth, ETCD_ADVERTISE_CLIENT_URLS="https://own:2379"),
            machine=machine(n, etcd_version=version),
            v2=V2(error=v2_error),
        )
        for n, facts in enumerate((survivor, emptied(1)))
    }
    secret = Secret(password) if auth and auth.password_source else None
    remotes = {name(n): FakeRemote(name(n), common_names[n], secret, days_left) for n in (0, 1)}
    diagnosis = HostDiagnosis(Verdict.LOST, (), survivor=name(0), members=(name(0),), joiners=(name(1),))
    is_enabled, problems = LoginCheck(auth, remotes, hosts, diagnosis).run()  # type: ignore[arg-type]
    assert problems or is_enabled == (store is not None)
    return [(problem.code, problem.host) for problem in problems]


def on_both(code: str) -> list[tuple[str, str]]:
    return [(code, name(0)), (code, name(1))]


def test_a_password() -> None:
    assert check(PASSWORD) == []
    assert check(PASSWORD, password=b"wrong") == [("auth-refused", name(0))]
    assert check(replace(PASSWORD, user="unknown")) == [("auth-refused", name(0))]
    assert check(replace(PASSWORD, user="app")) == [("auth-not-root", name(0))]


def test_etcd_3_2_prefers_the_certificate() -> None:
    assert check(PASSWORD, version="3.2.21") == on_both("auth-not-root")
    assert check(PASSWORD, version="3.2.21", cert_auth="false") == []


def test_a_certificate() -> None:
    assert check(CERTIFICATE, common_names=("root", "root")) == []
    assert check(CERTIFICATE, common_names=("root", "app")) == [("auth-not-root", name(1))]
    assert check(CERTIFICATE, common_names=("root", "root"), cert_auth="false") == on_both("auth-not-root")
    assert check(CERTIFICATE, common_names=("root", "root"), days_left=-1) == on_both("auth-certificate-unusable")


def test_without_credentials_every_own_certificate_must_be_root() -> None:
    assert check(None) == on_both("auth-enabled")
    assert check(None, common_names=("root", "root")) == []


@pytest.mark.parametrize("auth", [None, PASSWORD, CERTIFICATE])
def test_a_cluster_without_authentication_accepts_anything(auth: EtcdAuth | None) -> None:
    assert check(auth, password=b"wrong", store=None) == []


def test_v2_authentication() -> None:
    error = "Error:  110: The request requires user authentication (Insufficient credentials) [0]"
    assert check(None, store=None, v2_error=error) == [("auth-enabled", name(0))]
    assert check(PASSWORD, store=None, v2_error=error) == [("auth-refused", name(0))]
    assert check(PASSWORD, v2_error=error) == []


@pytest.mark.parametrize("refused", ["--limit=1", STATUS_COMMAND], ids=["count", "status"])
@pytest.mark.parametrize("has_record", [True, False])
def test_a_learner_that_refuses_the_login_is_judged_by_its_database(
    monkeypatch: pytest.MonkeyPatch, refused: str, has_record: bool
) -> None:
    class Refusing(Etcd):
        def run(self, script: str, *, seconds: float) -> Said:
            if refused in script:
                return Said(1, "", "Error: etcdserver: rpc not supported for learner")
            return super().run(script, seconds=seconds)

    monkeypatch.setattr(join, "have_common_record", lambda own, revision, other: has_record)
    expected = "" if has_record else "The learner's database lacks the survivor's newest record up to revision 7."
    assert lacks(Refusing(1)) == expected


def test_v2_keys_are_left_uncompared_only_if_every_member_refuses(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    def read(_: V2Store, etcd: EtcdMember) -> None:
        raise RemoteError(etcd.name, expected="keys", found="Insufficient credentials", advice="")

    run = Run("recovery", inventory(), tmp_path, "r1", "eve@desk", 1, ())
    run.survey = survey(*(replace(healthy(n), conf=conf(n, ETCD_ENABLE_V2="true"), processes=()) for n in range(3)))
    run.diagnosis = diagnose(run.inventory, run.survey)
    refusing, store = {name(0), name(1), name(2)}, V2Store(run)
    monkeypatch.setattr(EtcdMember, "is_healthy", lambda _: True)
    monkeypatch.setattr(V2Store, "_read", read)
    monkeypatch.setattr(V2Store, "_is_denied", lambda _, etcd: etcd.name in refusing)
    assert (store.differing(), "were not compared" in store.comparison_note) == ([], True)
    refusing.pop()
    with pytest.raises(RemoteError):
        store.differing()
