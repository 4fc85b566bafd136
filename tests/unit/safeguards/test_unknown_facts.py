"""What a run on hosts says and leaves out when a fact is unknown."""

from dataclasses import replace

import pytest

from requorum.run.unknown import Needed
from tests.unit.safeguards.deployments import FAKES
from tests.unit.safeguards.fake_tls import Tls, TlsHosts
from tests.unit.safeguards.hazards import HEALTHY, LOST_QUORUM
from tests.unit.safeguards.outcome import Result
from tests.unit.safeguards.situation import Situation
from tests.unit.safeguards.spoiling import Spoiler


@pytest.fixture
def spoiler(monkeypatch):
    return Spoiler(monkeypatch)


@pytest.mark.parametrize("fact", ["certificates", "ca", "issuing", "v2", "flannel"])
def test_an_unknown_fact_is_in_the_evidence_and_fails_a_check(fact, spoiler, tmp_path, monkeypatch):
    spoiler.spoil("etcd-0", fact, "error")
    cluster = FAKES["service"](Situation(LOST_QUORUM), tmp_path, monkeypatch)
    with cluster._examine("recovery", cluster.situation.flags, Result()) as examined:
        assert list(examined.run.reached["etcd-0"].unknown) == [fact]
        assert any("could not read" in line for line in examined.run.current_diagnosis.proof)
    [error] = FAKES["service"](Situation(HEALTHY), tmp_path, monkeypatch).check().errors
    assert "fact-unknown" in error


def test_the_v2_keys_of_a_running_member_are_needed(spoiler, tmp_path, monkeypatch):
    cluster = FAKES["service"](Situation(LOST_QUORUM, settings={"enable-v2": "true"}), tmp_path, monkeypatch)
    spoiler.spoil("etcd-0", "v2", "garbage")
    assert Needed.V2_KEYS.value in cluster.recover().errors[0]


@pytest.mark.parametrize("way", ["error", "garbage"])
@pytest.mark.parametrize("fact", ["certificates", "ca", "issuing"])
@pytest.mark.parametrize("host", ["etcd-0", "etcd-1"])
def test_unknown_certificates_at_most_postpone_a_join(host, fact, way, spoiler, tmp_path, monkeypatch):
    cluster = TlsHosts("service", Situation(LOST_QUORUM), tmp_path, monkeypatch).use(Tls())
    intact = cluster.recover().plan
    spoiler.spoil(host, fact, way)
    is_postponed = (host, fact) == ("etcd-1", "certificates")
    assert cluster.recover().plan == (replace(intact, replaces=("etcd-2",)) if is_postponed else intact)


def test_a_renewal_needs_every_certificate(spoiler, tmp_path, monkeypatch):
    cluster = TlsHosts("service", Situation(HEALTHY), tmp_path, monkeypatch).use(Tls(renews=True))
    spoiler.spoil("etcd-1", "certificates", "garbage")
    assert any("fact-unknown" in error for error in cluster.recover().errors)
