"""A master's API server is queried, on its own host, by a name that its serving certificate covers."""

import subprocess
from dataclasses import replace
from pathlib import Path

import pytest

from requorum.hosts.clients.openshift import config
from requorum.hosts.clients.openshift import facts as openshift_facts
from requorum.hosts.clients.openshift import operations as openshift_operations
from requorum.hosts.clients.openshift.changes import RestartMaster
from requorum.hosts.clients.openshift.facts import Master
from requorum.hosts.clients.openshift.fixture import Masters
from requorum.hosts.diagnosis.verdict.diagnose import diagnose
from requorum.hosts.facts.client_host import with_clients
from requorum.hosts.facts.host import HostFacts
from requorum.hosts.recovery.run import Run
from requorum.inventory import PlainHost
from tests.unit.builders import healthy, inventory, name, survey
from tests.unit.made_certificates import certificate, encoded

CONFIG = "etcdClientInfo:\n  urls:\n  - https://etcd-0.example.com:2379\n"


def on(n: int, **more: object) -> HostFacts:
    return with_clients(healthy(n), Master(config.parse(CONFIG), **more))  # type: ignore[arg-type]


@pytest.mark.parametrize(
    ("serving", "names"),
    [
        ("  bindAddress: 0.0.0.0:8443\n  certFile: 'own.crt'\n", {"m1.example.com", "192.0.2.1"}),
        ("  namedCertificates:\n  - names: [a]\n    certFile: gone.crt\n  certFile: own.crt\n", {"m1.example.com", "192.0.2.1"}),
        ("  certFile: bare.crt\n", {"leaf"}),
        ("  certFile: &own own.crt\r\n", {"m1.example.com", "192.0.2.1"}),
        ("  bindAddress: 0.0.0.0:8443\n", set()),
    ],
    ids=["own", "with named certificates", "a name in the subject alone", "anchor and CRLF", "none"],
)  # fmt: skip
def test_names_of_the_serving_certificate(tmp_path: Path, serving: str, names: set[str]) -> None:
    (tmp_path / "own.crt").write_bytes(certificate("leaf", "ca", ["M1.example.com", "192.0.2.1"]))
    (tmp_path / "bare.crt").write_bytes(certificate("leaf"))
    (tmp_path / "master-config.yaml").write_text(
        f"{CONFIG}servingInfo:\n{serving}volumeConfig:\n  certFile: other.crt\n"
    )
    script = openshift_facts.COMMAND.replace("/etc/origin/master", str(tmp_path))
    output = subprocess.run(["bash", "-c", script], capture_output=True, check=True).stdout.decode()
    read = openshift_facts.parse(output)
    assert read.serving == names
    assert [one for one in read.missing if ".crt" in one] == []
    here = subprocess.run(["hostname", "-I"], capture_output=True, text=True, check=True).stdout.split()
    assert list(read.addresses) == here
    if names and "leaf" not in names:
        (told,) = openshift_facts.parse(
            output.replace(encoded((tmp_path / "own.crt").read_bytes()), encoded(b"none"))
        ).missing[-1:]
        assert told.startswith("a certificate in the file that servingInfo.certFile of")


SHORT = "etcd-2"
"""A kernel host name without the domain. The installer uses `hostname -f`, which has it."""


@pytest.mark.parametrize(
    ("serving", "server"),
    [
        ((), "https://etcd-2:8443"),
        ((SHORT, name(2)), "https://etcd-2:8443"),
        ((name(2), "10.0.0.12"), "https://etcd-2.example.com:8443"),
        (("*.example.com",), "https://etcd-2.example.com:8443"),
        (("kubernetes", "10.0.0.12"), "https://10.0.0.12:8443"),
        (("kubernetes", "fd00::12"), "https://[fd00::12]:8443"),
    ],
)
def test_api_is_queried_by_a_name_in_its_certificate(serving: tuple[str, ...], server: str) -> None:
    facts = on(2, pending_restarts=("api",), serving=frozenset(serving), addresses=("10.0.0.12", "fd00::12"))
    facts = replace(facts, machine=replace(facts.machine, hostname=SHORT))
    assert openshift_operations.restart(facts, "api") == [
        RestartMaster(name(2), "api", server, 8443, "master-restart api")
    ]


def test_an_api_whose_certificate_has_no_name_of_its_host_is_a_problem(tmp_path: Path) -> None:
    """This must be found before any change, because oc is first used after the forced start."""
    foreign = frozenset({"kubernetes", "*.other.example.com"})
    ours = inventory()
    ours = replace(ours, masters=tuple(PlainHost(h.name, h.address, h.ssh) for h in ours.etcd.hosts))
    run = Run("checks", ours, tmp_path, "20261125T000000Z", "ada@desk", 1, ())
    run.survey = survey(on(0, serving=foreign, addresses=("10.0.0.10",)), healthy(1), healthy(2))
    run.diagnosis = diagnose(ours, run.survey)
    (problem,) = Masters(run).problems(name(0))
    assert problem.code == "master-certificate-names"
    assert "is for *.other.example.com, kubernetes." in problem.summary
    assert f"({name(0)}, 10.0.0.10)" in problem.summary
