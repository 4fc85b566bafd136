"""Unsupported setups: a static pod without its manifest, and a service that starts a container."""

from dataclasses import replace
from pathlib import PurePosixPath

import pytest

from requorum.hosts.diagnosis.health import check_starts_at_boot
from requorum.hosts.diagnosis.preflight.hosts import check_host
from requorum.hosts.diagnosis.preflight.runtime import runtime_conflicts
from requorum.hosts.diagnosis.verdict.diagnose import diagnose
from requorum.hosts.launchers.facts.runtime import ASIDE, MANIFEST, RuntimeFacts
from requorum.run.verdict import Verdict
from tests.unit.builders import STOPPED, data, emptied, facts, inventory, machine, name, process, survey, unit


@pytest.mark.parametrize("load", ["masked", "not-found", "loaded"])
def test_missing_manifest_must_be_found(load: str) -> None:
    """Advice to unmask and start etcd.service would start a second etcd next to the pod."""
    astray = replace(unit(STOPPED, load=load, file_state="disabled"), runtime=RuntimeFacts(manifest_missing=True))
    hosts = [facts(n, unit=astray, data=data(n), processes=()) for n in (0, 1)]
    found = diagnose(inventory(), survey(*hosts, emptied(2)))
    assert found.verdict is Verdict.UNPROVEN
    assert [f"mv FILE {ASIDE}" in problem.remedy for problem in found.problems] == [True, True]
    assert "systemctl" not in "".join(found.advice)
    assert ["--endpoints to this host's" in problem.remedy for problem in found.problems] == [True, True], (
        "a copy has another address"
    )
    assert check_starts_at_boot(replace(hosts[0], unit=replace(astray, file_state="masked"))) == [], (
        "the unit must stay masked"
    )
    gone = facts(0, unit=astray, processes=(), machine=machine(0, has_wal=False, ports=frozenset()))
    assert runtime_conflicts([gone], "auto") == [], "a host without data does not block the verdict"
    [problem] = check_host(gone, PurePosixPath("/backup"), survivor=name(0))
    assert f"mv FILE {ASIDE}" in problem.remedy
    of_pod = replace(process(), group="/kubepods.slice/docker-0123.scope")
    running = facts(
        0, unit=astray, data=data(0), processes=(of_pod,), machine=machine(0, wrong_owner="/var/lib/etcd/member")
    )
    assert runtime_conflicts([running], "auto") == [], "a running pod does not block the verdict"
    refused = check_host(running, PurePosixPath("/backup"), survivor=name(0))
    assert [f"mv FILE {MANIFEST}" in problem.remedy for problem in refused] == [True], (
        "the pod is not reported as a stray process or for its file ownership"
    )


@pytest.mark.parametrize(
    ("exec_start", "of", "refused"),
    [
        ("/bin/runc --systemd-cgroup run etcd", "", True),
        ("/usr/local/bin/start-etcd", "docker-0123.scope", True),
        ("/usr/local/bin/start-etcd", "etcd.service", False),
        ("/usr/bin/etcd", "session-4.scope", False),
    ],
)
def test_service_that_starts_a_container_is_refused(exec_start: str, of: str, refused: bool) -> None:
    """The unit's variable would not reach etcd, and that would only show after the point of no return."""
    running = (replace(process(), group=f"/system.slice/{of}"),) if of else ()
    host = facts(0, unit=replace(unit(), exec_start=exec_start), processes=running)
    assert [problem.code for problem in runtime_obstacles(host)] == ["runtime-unsupported"] * refused


@pytest.mark.parametrize("groups", [["etcd.service", "docker-0123.scope"], ["kubepods.slice/docker-0123.scope"]])
def test_unrelated_containerized_etcd_is_ignored(groups: list[str]) -> None:
    """Its data directory may have the same path inside its container. The member itself starts as usual."""
    running = tuple(replace(process(), group=f"/system.slice/{group}") for group in groups)
    assert runtime_obstacles(facts(0, processes=running)) == []


def runtime_obstacles(host):
    return host.advisor.obstacles(host)


@pytest.mark.parametrize(("declared", "codes"), [("auto", []), ("service", []), ("static-pod", ["runtime-mismatch"])])
def test_a_declared_runtime_must_be_the_one_that_was_found(declared, codes):
    problems = runtime_conflicts([facts(0)], declared)
    assert [(problem.code, problem.host) for problem in problems] == [(code, name(0)) for code in codes]
