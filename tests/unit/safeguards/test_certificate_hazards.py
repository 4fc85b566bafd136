"""The hazards of certificates and clocks, for every deployment in which they can arise."""

from collections.abc import Mapping
from dataclasses import dataclass, field
from functools import partial

import pytest

from requorum.etcd.tls.pem import certificates_of
from tests.unit.cluster_pki import ROOT
from tests.unit.safeguards.deployments import DEPLOYMENTS, list_marks
from tests.unit.safeguards.expectations import Expectation, check_fails, check_passes, refuses
from tests.unit.safeguards.fake_tls import Tls, TlsHosts, TlsK3s, TlsStatefulSet
from tests.unit.safeguards.hazards import HEALTHY, leaderless, stopped
from tests.unit.safeguards.launchers import LAUNCHERS
from tests.unit.safeguards.situation import NAMES, Member, Situation

FAKES = {runtime: partial(TlsHosts, runtime) for runtime in LAUNCHERS} | {"statefulset": TlsStatefulSet, "k3s": TlsK3s}
STOPPED = (stopped(), stopped(), stopped())
LEADERLESS = (leaderless(), leaderless(), leaderless())
READS_NONE = {"k3s": "k3s makes and renews its own certificates, and Requorum reads none of them."}
ISSUES_NONE = READS_NONE | {"statefulset": "The certificates are in a Secret, which Requorum never changes."}


@dataclass(frozen=True)
class Hazard:
    name: str
    members: tuple[Member, Member, Member]
    tls: Tls
    outcome: Expectation
    cannot_arise: Mapping[str, str] = field(default_factory=dict)


def blames_only_the_clock(command: str) -> Expectation:
    def verify(cluster) -> None:
        result = getattr(cluster, command)()
        errors = "\n".join(result.errors)
        assert "(clock-skew)" in errors, result
        assert "(certificate-" not in errors, result
        assert not result.advised, result

    return verify


def issues_with_the_chain(cluster) -> None:
    result = cluster.recover()
    assert result.plan, result
    assert tuple(order.host for order in cluster.orders) == NAMES
    for order in cluster.orders:
        content = order.content("server")
        assert [ca.subject.rfc4514_string() for ca in certificates_of(content.chain.encode())] == ["CN=issuing"]
        assert (content.root, content.common_name) == (ROOT.pem, "member")


HAZARDS = (
    Hazard("good certificates pass the check", HEALTHY, Tls(), check_passes),
    Hazard("a clock that changes no verdict passes the check", HEALTHY, Tls(clock_days=1), check_passes),
    Hazard("all clocks are ahead in a check", HEALTHY, Tls(clock_days=730), blames_only_the_clock("check")),
    Hazard("all clocks are ahead in an outage", LEADERLESS, Tls(clock_days=730), blames_only_the_clock("recover")),
    Hazard(
        "all clocks are behind, and hide an expiry",
        HEALTHY,
        Tls(leaf_days=10, clock_days=-100),
        blames_only_the_clock("check"),
        READS_NONE,
    ),
    Hazard(
        "a wrong clock would date a renewal",
        HEALTHY,
        Tls(clock_days=290, renews=True),
        blames_only_the_clock("recover"),
        ISSUES_NONE,
    ),
    Hazard(
        "a wrong clock would date a repair",
        STOPPED,
        Tls(leaf_days=-1, clock_days=730),
        refuses("clock-skew"),
        ISSUES_NONE,
    ),
    Hazard(
        "only the intermediate CA expires",
        HEALTHY,
        Tls(intermediate_days=10),
        check_fails("A CA in .* expires"),
        READS_NONE,
    ),
    Hazard(
        "a renewal would end with the intermediate CA",
        HEALTHY,
        Tls(leaf_days=10, intermediate_days=10, renews=True),
        refuses("ca-expiring"),
        ISSUES_NONE,
    ),
    Hazard(
        "only the certificate in client-cert-file expires",
        HEALTHY,
        Tls(outgoing_days=10),
        check_fails("client.crt expires"),
        READS_NONE,
    ),
    Hazard(
        "a renewal meets a chain and a key in one file",
        HEALTHY,
        Tls(leaf_days=10, key_file="server.crt", renews=True),
        issues_with_the_chain,
        ISSUES_NONE,
    ),
    Hazard(
        "a repair meets a chain and a key in one file",
        STOPPED,
        Tls(leaf_days=-1, key_file="server.crt"),
        issues_with_the_chain,
        ISSUES_NONE,
    ),
    Hazard(
        "a renewal would change the trusted CAs",
        HEALTHY,
        Tls(leaf_days=10, trusted_file="server.crt", renews=True),
        refuses("would also change the trusted CAs"),
        ISSUES_NONE,
    ),
    Hazard(
        "a repair would change the trusted CAs",
        STOPPED,
        Tls(leaf_days=-1, trusted_file="server.crt"),
        refuses("would also change the trusted CAs"),
        ISSUES_NONE,
    ),
)
COMBINATIONS = [
    pytest.param(hazard, deployment, marks=list_marks(deployment), id=f"{deployment}: {hazard.name}")
    for hazard in HAZARDS
    for deployment in DEPLOYMENTS
    if deployment not in hazard.cannot_arise
]


@pytest.mark.parametrize(("hazard", "deployment"), COMBINATIONS)
def test_outcome(hazard, deployment, tmp_path, monkeypatch):
    hazard.outcome(FAKES[deployment](Situation(hazard.members), tmp_path, monkeypatch).use(hazard.tls))
