"""Which edits `--abort` recognizes as the recovery's own, and what it compares when it has finished."""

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
from requorum.etcd.config.editable import foreign_edits
from requorum.facts.certificate_requests import CertificateRequests
from requorum.facts.client_host import with_clients
from requorum.facts.host import HostFacts
from requorum.facts.runtime import ASIDE, MANIFEST, PARKED
from requorum.operations.marker import marker_for
from requorum.platforms.flannel import config as flanneld_conf
from requorum.platforms.flannel.facts import Flannel
from requorum.platforms.openshift import config as master_config
from requorum.platforms.openshift.facts import Master
from tests.unit.builders import (
    conf,
    data,
    emptied,
    facts,
    healthy,
    inventory,
    leaderless,
    machine,
    members,
    name,
    peer,
    recovery_marker,
    stopped,
    survey,
    unit,
)
from tests.unit.platforms.flannel.test_operations import text as endpoints
from tests.unit.platforms.openshift.test_operations import config
from tests.unit.pods import pod_unit

ORIGINAL = conf(0)


def after(*steps: str) -> HostFacts:
    """Return host 0 after these steps have edited its settings."""
    now, listed = facts(0), healthy(0, (*members(0), *members(2), *members(1)))
    edits = {
        "32": lambda: operations.etcd.list_only_itself(now),
        "51": lambda: operations.etcd.list_members_for_joiner(now, listed),
        "60": lambda: operations.etcd.list_members(now, listed),
    }
    for step in steps:
        for change in edits[step]():
            now = change.after(now)
    return now


@pytest.mark.parametrize("steps", [("32",), ("32", "60"), ("51",), ("32", "51", "60"), ("60",), ()])
def test_own_edits_are_recognized_in_any_order(steps: tuple[str, ...]) -> None:
    """For example: quorum came back by itself, and a rerun listed all members in another order before it was killed."""
    assert foreign_edits(after(*steps).conf, ORIGINAL, ORIGINAL.texts) == []


@pytest.mark.parametrize(("edit", "problems"), [("", 0), ("# mine\n", 1)])
def test_settings_edited_by_a_later_run_can_be_restored(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, edit: str, problems: int
) -> None:
    monkeypatch.setattr(EtcdMember, "conf_in", lambda self, copy: ORIGINAL)
    monkeypatch.setattr(EtcdMember, "damaged_files_in", lambda self, copy: [])
    text = after("32", "60").conf.text + edit
    run = aborting(tmp_path, replace(MARKED, conf=env_file.parse(text)))
    found = HostBaseline(run, name(0)).problems()
    assert len(found) == problems, found
    assert all(problem.code == "abort-file-edited" for problem in found)


def test_a_later_edit_can_change_the_order_of_members() -> None:
    assert after("32", "60").conf.get("initial-cluster") == f"m0={peer(0)},m2={peer(2)},m1={peer(1)}"


@pytest.mark.parametrize("edit", ["# mine\n", "ETCD_DEBUG=true\n", 'ETCD_INITIAL_CLUSTER="m0=http://10.0.0.10:2380"\n'])
def test_other_edits_are_not_taken_for_our_own(edit: str) -> None:
    for steps in ((), ("32",)):
        text = after(*steps).conf.text + edit
        [written] = [WriteFile(name(0), "/etc/etcd/etcd.conf", text)]
        now = written.after(facts(0))
        assert isinstance(now, HostFacts)
        assert foreign_edits(now.conf, ORIGINAL, ORIGINAL.texts) == [env_file.PATH]


def aborting(directory: Path, host: HostFacts) -> Run:
    """Return an abort run whose survey found host 0 in this state."""
    run = Run("abort", inventory(), directory, "r2", "eve@desk", 1, ())
    run.survey = survey(host, emptied(1), emptied(2))
    run.diagnosis = diagnose(run.inventory, run.survey)
    return run


def differences(directory: Path, surveyed: HostFacts, now: HostFacts) -> list[str]:
    """Return the summaries of the differences on host 0, given its surveyed and its current state."""
    run = aborting(directory, surveyed)
    run.model = Model({**run.reached, name(0): now})
    return [problem.summary for problem in HostBaseline(run, name(0)).differences()]


BEFORE = leaderless(0)
MARKED = replace(stopped(0), marker=marker_for(BEFORE, recovery_marker()))
RESTORED = replace(BEFORE, marker=MARKED.marker)


def test_a_restored_host_has_no_differences(tmp_path: Path) -> None:
    assert differences(tmp_path, MARKED, RESTORED) == []
    assert "An etcd process is absent. It should be present." in differences(tmp_path, MARKED, MARKED)


@pytest.mark.parametrize(
    ("left", "at", "expected"),
    [
        (MANIFEST, MANIFEST, []),
        (PARKED, ASIDE, []),
        (PARKED, PARKED, ["A fence is present. It should be absent."]),
        (ASIDE, MANIFEST, []),
    ],
    ids=["not fenced yet", "fenced", "still fenced", "moved back by hand"],
)
def test_an_emptied_pod_counts_as_restored_unless_still_fenced(
    tmp_path: Path, left: str, at: str, expected: list[str]
) -> None:
    """Regression: a run that ended before fencing left the manifest in place, and no abort could finish."""
    before = replace(emptied(0), unit=pod_unit())
    surveyed = replace(before, unit=pod_unit(left), marker=marker_for(before, recovery_marker()))
    assert differences(tmp_path, surveyed, replace(surveyed, unit=pod_unit(at))) == expected


def test_data_that_is_still_aside_is_a_difference(tmp_path: Path) -> None:
    """Regression: a failed join left data there, and the host counted as restored."""
    left = replace(RESTORED, machine=machine(0, data_aside=frozenset({recovery_marker().recovery})))
    assert differences(tmp_path, MARKED, left) == ["Data that was moved aside is present. It should be absent."]


@pytest.mark.parametrize(
    ("before", "now", "expected"),
    [
        (stopped(0, fenced=True), stopped(0, fenced=True), []),
        (stopped(0, fenced=True), stopped(0), ["A fence is absent. It should be present."]),
        (replace(healthy(0), unit=unit(fenced=True)), healthy(0), []),
        (healthy(0), replace(healthy(0), unit=unit(fenced=True)), ["A fence is present. It should be absent."]),
    ],
    ids=["it stays", "it is gone", "it is gone from a running member", "it was not there"],
)
def test_an_original_fence_must_be_back_unless_the_member_is_running(
    tmp_path: Path, before: HostFacts, now: HostFacts, expected: list[str]
) -> None:
    marker = marker_for(before, recovery_marker())
    assert differences(tmp_path, replace(before, marker=marker), replace(now, marker=marker)) == expected


def with_both_clients(
    host: HostFacts, *order: int, found: tuple[int, ...] = (), pending_restarts: bool = False
) -> HostFacts:
    """Return an etcd host that is also an OpenShift master and runs Flannel."""
    was = master_config.parse(config(*found)) if found else None
    original_flannel = flanneld_conf.parse(endpoints(*found)) if found else None
    flannel_config = flanneld_conf.parse(endpoints(*order))
    assert flannel_config is not None
    one = Master(master_config.parse(config(*order)), was, pending_restarts=("api",) if pending_restarts else ())
    return with_clients(
        host, one, Flannel(flannel_config, original_flannel, pending_restarts=("flanneld",) if pending_restarts else ())
    )


def test_client_settings_are_compared_on_an_etcd_host(tmp_path: Path) -> None:
    surveyed = with_both_clients(MARKED, 0, found=(0, 1, 2))
    master, flannel = surveyed.clients["master"], surveyed.clients["flannel"]
    assert differences(tmp_path, surveyed, with_both_clients(RESTORED, 0, 1, 2)) == []
    assert differences(tmp_path, surveyed, with_both_clients(RESTORED, 0, found=(0, 1, 2), pending_restarts=True)) == [
        f"The saved copy {master.original_path} is still there.",
        "/etc/origin/master/master-config.yaml differs from the original.",
        f"A restart of {master.describe_process('api')} is pending.",
        f"The saved copy {flannel.original_path} is still there.",
        "/etc/sysconfig/flanneld differs from the original.",
        f"A restart of {flannel.describe_process('flanneld')} is pending.",
    ]


def test_certificate_requests_and_the_wal_are_compared(tmp_path: Path) -> None:
    kept = f"/var/lib/etcd/openshift-backup-requorum-{recovery_marker().recovery}/wal/0.wal.8"
    issuing = replace(RESTORED, issuing=CertificateRequests(there=True))
    assert differences(tmp_path, MARKED, issuing) == [
        "A directory of certificate requests is present. It should be absent."
    ]
    for here in (machine(0, saved_segment=kept), machine(0, ran_after_commit=(recovery_marker().recovery,))):
        [expected] = differences(tmp_path, MARKED, replace(RESTORED, machine=here))
        assert expected == "A WAL committed by the recovery is present. It should be absent."


def test_a_member_started_since_stays_enabled(tmp_path: Path) -> None:
    """It was stopped and disabled. A lost host came back, and the operator enabled and started both, as advised."""
    was = stopped(0, marker=None)
    before = replace(was, unit=replace(was.unit, file_state="disabled"))
    marker = marker_for(before, recovery_marker(1))
    running = facts(0, marker=marker)
    assert marker.found is not None
    assert (marker.found.enabled, marker.found.runs, running.unit.file_state) == ("disabled", False, "enabled")
    assert operations.etcd.restore_boot_state(running) == []
    assert differences(tmp_path, running, running) == []
    down = replace(running, processes=())  # enabled by a join that was rolled back
    assert len(operations.etcd.restore_boot_state(down)) == 1


def test_data_restored_since_is_not_a_difference(tmp_path: Path) -> None:
    """Regression: an emptied host got its disk back and became a member again, and no abort could finish."""
    marker = marker_for(emptied(0), recovery_marker(1))
    back = facts(0, marker=marker)
    assert differences(tmp_path, back, back) == []
    gone = emptied(0, marker=marker)
    assert differences(tmp_path, gone, back) == ["Member data is present. It should be absent."]
    begun = replace(back, data=data(0, revision=1, unwritten=True))  # etcd started by itself before it was fenced
    assert differences(tmp_path, begun, begun) == []
