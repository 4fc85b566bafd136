"""What `--abort` takes for the recovery's own work on etcd.conf, and what it compares at its end."""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path

import pytest

from requorum import operations
from requorum.changes import WriteFile
from requorum.changes.executor import Model
from requorum.diagnosis.verdict import diagnose
from requorum.engine.baseline import HostBaseline
from requorum.engine.cluster import EtcdMember
from requorum.engine.run import Run
from requorum.etcd.config import env_file
from requorum.facts.certificate_requests import CertificateRequests
from requorum.facts.host import HostFacts
from requorum.facts.runtime import ASIDE, MANIFEST, PARKED
from requorum.operations.etcd import has_only_our_edits
from requorum.operations.marker import marker_for
from requorum.platforms.flannel import config as flanneld_conf
from requorum.platforms.flannel.facts import Flannel
from requorum.platforms.openshift import config as master_config
from requorum.platforms.openshift.facts import Master
from tests.unit.builders import (
    conf,
    data,
    deaf,
    emptied,
    facts,
    healthy,
    inventory,
    machine,
    mark,
    members,
    name,
    peer,
    stopped,
    survey,
    unit,
)
from tests.unit.platforms.flannel.test_operations import text as endpoints
from tests.unit.platforms.openshift.test_operations import config
from tests.unit.pods import pod_unit

FOUND = conf(0)


def after(*steps: str) -> HostFacts:
    """Host 0 once its etcd.conf was edited so, one step after the other."""
    now, listed = facts(0), healthy(0, (*members(0), *members(2), *members(1)))
    made = {
        "32": lambda: operations.etcd.list_only_itself(now),
        "51": lambda: operations.etcd.list_members_for_joiner(now, listed),
        "60": lambda: operations.etcd.list_members(now, listed),
    }
    for step in steps:
        for change in made[step]():
            now = change.after(now)
    return now


@pytest.mark.parametrize("steps", [("32",), ("32", "60"), ("51",), ("32", "51", "60"), ("60",), ()])
def test_whichever_step_came_last_it_is_ours(steps: tuple[str, ...]) -> None:
    """A quorum came back by itself, and the same command named all members in another order before it was killed."""
    assert has_only_our_edits(after(*steps).conf, FOUND)


@pytest.mark.parametrize(("edit", "problems"), [("", 0), ("# mine\n", 1)])
def test_etcd_conf_that_a_later_run_edited_again_is_put_back(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, edit: str, problems: int
) -> None:
    monkeypatch.setattr(EtcdMember, "conf_in", lambda self, copy: FOUND)
    monkeypatch.setattr(EtcdMember, "damaged_files_in", lambda self, copy: [])
    text = after("32", "60").conf.text + edit
    run = aborting(tmp_path, replace(SIGNED, conf=env_file.parse(text)))
    found = HostBaseline(run, name(0)).problems()
    assert len(found) == problems, found
    assert all("somebody else has edited it" in line for line in found)


def test_the_order_of_another_step_is_not_that_of_the_file() -> None:
    assert after("32", "60").conf.get("ETCD_INITIAL_CLUSTER") == f"m0={peer(0)},m2={peer(2)},m1={peer(1)}"


@pytest.mark.parametrize("edit", ["# mine\n", "ETCD_DEBUG=true\n", 'ETCD_INITIAL_CLUSTER="m0=http://10.0.0.10:2380"\n'])
def test_what_somebody_else_wrote_is_not_ours(edit: str) -> None:
    for steps in ((), ("32",)):
        text = after(*steps).conf.text + edit
        [written] = [WriteFile(name(0), "/etc/etcd/etcd.conf", text)]
        now = written.after(facts(0))
        assert isinstance(now, HostFacts)
        assert not has_only_our_edits(now.conf, FOUND)


def aborting(folder: Path, host: HostFacts) -> Run:
    """An abort that has surveyed host 0 so."""
    run = Run("abort", inventory(), folder, "r2", "eve@desk", 1, ())
    run.survey = survey(host, emptied(1), emptied(2))
    run.diagnosis = diagnose(run.inventory, run.survey)
    return run


def differences(folder: Path, surveyed: HostFacts, now: HostFacts) -> list[str]:
    """What step 99 says of host 0, which its abort surveyed so, and which is so now."""
    run = aborting(folder, surveyed)
    run.model = Model({**run.reached, name(0): now})
    return HostBaseline(run, name(0)).differences()


BEFORE = deaf(0)
SIGNED = replace(stopped(0), marker=marker_for(BEFORE, mark()))
UNDONE = replace(BEFORE, marker=SIGNED.marker)


def test_a_host_that_is_as_it_was_found(tmp_path: Path) -> None:
    assert differences(tmp_path, SIGNED, UNDONE) == []
    assert "a process of etcd: found True, now False" in differences(tmp_path, SIGNED, SIGNED)


@pytest.mark.parametrize(
    ("left", "at", "said"),
    [
        (MANIFEST, MANIFEST, []),
        (PARKED, ASIDE, []),
        (PARKED, PARKED, ["a fence: found False, now True"]),
        (ASIDE, MANIFEST, []),
    ],
    ids=["not fenced yet", "fenced", "still fenced", "moved back by hand"],
)
def test_an_emptied_pod_is_as_it_was_found_fenced_or_not(tmp_path: Path, left: str, at: str, said: list[str]) -> None:
    """A run that ended before its fence left the manifest where it was: it was to be gone, and no abort came to its end."""
    before = replace(emptied(0), unit=pod_unit())
    surveyed = replace(before, unit=pod_unit(left), marker=marker_for(before, mark()))
    assert differences(tmp_path, surveyed, replace(surveyed, unit=pod_unit(at))) == said


def test_data_that_is_not_moved_back_is_told(tmp_path: Path) -> None:
    """A join has left data there, and the host was called as it was found."""
    left = replace(UNDONE, machine=machine(0, data_aside=frozenset({mark().recovery})))
    assert differences(tmp_path, SIGNED, left) == ["data that was moved aside: found False, now True"]


@pytest.mark.parametrize(
    ("before", "now", "said"),
    [
        (stopped(0, fenced=True), stopped(0, fenced=True), []),
        (stopped(0, fenced=True), stopped(0), ["a fence: found True, now False"]),
        (replace(healthy(0), unit=unit(fenced=True)), healthy(0), []),
        (healthy(0), replace(healthy(0), unit=unit(fenced=True)), ["a fence: found False, now True"]),
    ],
    ids=["it stays", "it is gone", "it is gone beside a member", "it was not there"],
)
def test_a_fence_is_as_it_was_found_or_gone_beside_a_member(
    tmp_path: Path, before: HostFacts, now: HostFacts, said: list[str]
) -> None:
    sign = marker_for(before, mark())
    assert differences(tmp_path, replace(before, marker=sign), replace(now, marker=sign)) == said


def with_clients(
    host: HostFacts, *order: int, found: tuple[int, ...] = (), pending_restarts: bool = False
) -> HostFacts:
    """A host of etcd that is a master and runs Flannel, too."""
    was = master_config.parse(config(*found)) if found else None
    was_told = flanneld_conf.parse(endpoints(*found)) if found else None
    told = flanneld_conf.parse(endpoints(*order))
    assert told is not None
    one = Master(master_config.parse(config(*order)), was, pending_restarts=("api",) if pending_restarts else ())
    return replace(host, master=one, flannel=Flannel(told, was_told, pending_restarts=pending_restarts))


def test_what_names_members_to_a_master_and_to_flannel_is_compared_on_a_host_of_etcd(tmp_path: Path) -> None:
    surveyed = with_clients(SIGNED, 0, found=(0, 1, 2))
    assert differences(tmp_path, surveyed, with_clients(UNDONE, 0, 1, 2)) == []
    assert differences(tmp_path, surveyed, with_clients(UNDONE, 0, found=(0, 1, 2), pending_restarts=True)) == [
        "how master-config.yaml was found, noted down",
        "/etc/origin/master/master-config.yaml is not as it was found",
        "a restart of the api",
        "how Flannel's configuration was found, noted down",
        "/etc/sysconfig/flanneld is not as it was found",
        "a restart of flanneld",
    ]


def test_certificates_and_the_log_are_compared(tmp_path: Path) -> None:
    kept = f"/var/lib/etcd/openshift-backup-requorum-{mark().recovery}/wal/0.wal.8"
    issuing = replace(UNDONE, issuing=CertificateRequests(there=True))
    assert differences(tmp_path, SIGNED, issuing) == ["certificates that were made for it: found False, now True"]
    for here in (machine(0, kept_log=kept), machine(0, ran_logs=(mark().recovery,))):
        [said] = differences(tmp_path, SIGNED, replace(UNDONE, machine=here))
        assert said == "a log that a recovery has committed: found False, now True"


def test_a_member_that_was_started_since_still_starts_at_boot(tmp_path: Path) -> None:
    """It was stopped and disabled; a lost host came back, the run said to enable and start both, and they are the quorum."""
    was = stopped(0, marker=None)
    before = replace(was, unit=replace(was.unit, file_state="disabled"))
    sign = marker_for(before, mark(1))
    lives = facts(0, marker=sign)
    assert sign.found is not None
    assert (sign.found.enabled, sign.found.runs, lives.unit.file_state) == ("disabled", False, "enabled")
    assert operations.etcd.restore_boot_state(lives) == []
    assert differences(tmp_path, lives, lives) == []
    down = replace(lives, processes=())  # a join that was taken back has enabled it
    assert len(operations.etcd.restore_boot_state(down)) == 1


def test_data_that_was_put_back_since_is_no_difference(tmp_path: Path) -> None:
    """The disk of an emptied host was found, and it is a member again: the abort could never end."""
    sign = marker_for(emptied(0), mark(1))
    back = facts(0, marker=sign)
    assert differences(tmp_path, back, back) == []
    gone = emptied(0, marker=sign)
    assert differences(tmp_path, gone, back) == ["data of a member: found False, now True"]
    begun = replace(back, data=data(0, revision=1, unwritten=True))  # its etcd had started by itself before the fence
    assert differences(tmp_path, begun, begun) == []
