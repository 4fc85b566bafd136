"""What cannot be run as it was found: a static pod without its manifest, and a service that starts a container."""

from __future__ import annotations

from dataclasses import replace
from pathlib import PurePosixPath

import pytest

from requorum.diagnosis.health import check_starts_at_boot
from requorum.diagnosis.preflight import check_host
from requorum.diagnosis.runtime import runtime_conflicts, runtime_obstacles
from requorum.diagnosis.verdict import Verdict, diagnose
from requorum.facts.runtime import ASIDE, MANIFEST, RuntimeFacts
from tests.unit.builders import STOPPED, data, emptied, facts, inventory, machine, name, process, survey, unit


@pytest.mark.parametrize("load", ["masked", "not-found", "loaded"])
def test_a_manifest_that_is_elsewhere_is_to_be_found(load: str) -> None:
    """It was `systemctl unmask etcd && systemctl start etcd`: another etcd than the cluster's, beside the pod that returns."""
    astray = replace(unit(STOPPED, load=load, file_state="disabled"), runtime=RuntimeFacts(astray=True))
    hosts = [facts(n, unit=astray, data=data(n), processes=()) for n in (0, 1)]
    found = diagnose(inventory(), survey(*hosts, emptied(2)))
    assert found.verdict is Verdict.UNPROVEN
    assert [f"mv FILE {ASIDE}" in words for words in found.advice] == [True, True]
    assert "systemctl" not in "".join(found.advice)
    assert ["--endpoints to this host's" in words for words in found.advice] == [True, True], "a copy has the other's"
    assert check_starts_at_boot(replace(hosts[0], unit=replace(astray, file_state="masked"))) == "", (
        "nor is it to be unmasked"
    )
    gone = facts(0, unit=astray, processes=(), machine=machine(0, has_wal=False, ports=frozenset()))
    assert runtime_conflicts([gone], "auto") == ([], []), "what has no data holds nobody up"
    [words] = check_host(gone, PurePosixPath("/backup"), survivor=name(0))
    assert f"mv FILE {ASIDE}" in words
    of_pod = replace(process(), group="/kubepods.slice/docker-0123.scope")
    lives = facts(
        0, unit=astray, data=data(0), processes=(of_pod,), machine=machine(0, data_foreign="/var/lib/etcd/member")
    )
    assert runtime_conflicts([lives], "auto") == ([], []), "a pod that runs holds nobody up"
    refused = check_host(lives, PurePosixPath("/backup"), survivor=name(0))
    assert [f"mv FILE {MANIFEST}" in words for words in refused] == [True], (
        "and is neither to be ended nor to get another user"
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
def test_a_service_that_starts_a_container_is_refused(exec_start: str, of: str, refused: bool) -> None:
    """The force was a variable of its unit: that it does not reach etcd showed after the point of no return."""
    lives = (replace(process(), group=f"/system.slice/{of}"),) if of else ()
    host = facts(0, unit=replace(unit(), exec_start=exec_start), processes=lives)
    assert [("a force could not reach it" in words) for words in runtime_obstacles(host)] == [True] * refused


@pytest.mark.parametrize("groups", [["etcd.service", "docker-0123.scope"], ["kubepods.slice/docker-0123.scope"]])
def test_another_etcd_in_a_container_is_not_the_services(groups: list[str]) -> None:
    """In its container its data directory may have the same name; the member beside it is started as ever."""
    lives = tuple(replace(process(), group=f"/system.slice/{group}") for group in groups)
    assert runtime_obstacles(facts(0, processes=lives)) == []
