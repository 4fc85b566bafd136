"""Which runs continue although the members deny access."""

import os
from dataclasses import replace

import pytest

from requorum.etcd.api.responses import Api
from requorum.hosts.diagnosis.lineage import drop_finished_markers
from requorum.hosts.facts.host import HostFacts
from requorum.hosts.procedures import inspection
from requorum.hosts.recovery.run import Run
from requorum.hosts.survey.authentication import LoginCheck
from requorum.remote import Remote
from requorum.run.diagnosis import RepairWork
from requorum.run.performance.findings import Performance
from requorum.run.verdict import Verdict
from tests.unit.builders import data, emptied, healthy, inventory, names, recovery_marker, stopped, survey

STARTING = replace(recovery_marker(0), forces=False, repairs=(RepairWork("start", names(2)),))


def denying(n: int, *, serves: bool = True, marker=None) -> HostFacts:
    """Return a running member that tells a stranger neither its status nor its member list."""
    api = Api(None, None, linear=False, error="Error: etcdserver: user name is empty")
    return replace(healthy(n, marker=marker), api=api, data=data(n), serves_others=serves)


@pytest.fixture
def examine(tmp_path, monkeypatch):
    monkeypatch.setattr(Remote, "_connected", lambda _: pytest.fail("a made-up host was contacted"))
    monkeypatch.setattr(Run, "inspect_hosts", lambda _: None)
    monkeypatch.setattr(LoginCheck, "run", lambda _: (False, []))
    monkeypatch.setattr(inspection, "measure_members", lambda _: Performance())

    def examined(hosts, mode="plan"):
        run = Run(mode, inventory(), tmp_path, "run", "ada@desk", os.getpid(), (), survey(*hosts))
        inspection.examine(run)
        return run.current_diagnosis

    return examined


@pytest.mark.parametrize(
    ("hosts", "verdict"),
    [
        ([denying(0, serves=False), stopped(1), stopped(2)], Verdict.RESTARTABLE),
        ([denying(0), denying(1), stopped(2)], Verdict.DEGRADED),
        ([denying(n, marker=STARTING) for n in range(3)], Verdict.UNFINISHED),
    ],
)
def test_a_start_needs_no_login(examine, hosts, verdict):
    diagnosis = examine(hosts)
    assert (diagnosis.verdict, diagnosis.acts, diagnosis.lacks_login) == (verdict, True, True)
    assert not examine(hosts, "checks").may_continue


@pytest.mark.parametrize(
    "hosts",
    [
        [denying(0, serves=False), emptied(1), emptied(2)],
        [denying(0, serves=False), stopped(1), emptied(2)],
        [denying(0), denying(1), denying(2)],
        [denying(0, marker=recovery_marker(0)), denying(1), stopped(2)],
    ],
    ids=["force", "replace", "nothing to start", "unfinished recovery"],
)
def test_anything_else_needs_one(examine, hosts):
    assert {problem.code for problem in examine(hosts).problems} == {"auth-enabled"}


def test_an_interrupted_start_is_resumed_after_its_election(examine):
    hosts = survey(*(denying(n, marker=replace(STARTING, term=1)) for n in range(3)))
    assert examine(drop_finished_markers(hosts).values()).acts
