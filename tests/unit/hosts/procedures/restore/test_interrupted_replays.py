"""A salvage, a rescue or a return to a revision is aborted, resumed or repeated. The replayer is a fake."""

from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace

import pytest

from requorum.common.request import Request
from requorum.common.rescued import Rescued
from requorum.etcd.snapshot import RESCUE, Replayed
from requorum.etcd.storage.data_dir import unreadable
from requorum.hosts.changes.data_dir import MoveBack
from requorum.hosts.diagnosis.restores import RestorePlan, as_record
from requorum.hosts.diagnosis.verdict.diagnose import diagnose
from requorum.hosts.facts.restore import STAGING_PREFIX, Stage
from requorum.hosts.operations.marker import marker_for
from requorum.hosts.procedures.abort.rules import plan_rollback
from requorum.hosts.procedures.restore import operations
from requorum.hosts.procedures.restore.changes import DiscardRestored
from requorum.hosts.procedures.restore.salvage.procedure import SalvageProcedure
from requorum.hosts.recovery.run import Run
from requorum.run.verdict import Verdict
from tests.unit.builders import (
    THREE,
    data,
    healthy,
    inventory,
    machine,
    names,
    stopped,
    survey,
)
from tests.unit.hosts.procedures.restore.restores import ALL, RECOVERY, SNAPSHOT, marker_of

SALVAGED = Replayed(wal="a:/wal", last_index=100)
RESCUED = replace(SALVAGED, to_revision=RESCUE, rescued=Rescued())
REWOUND = replace(SALVAGED, to_revision="40")
each_replay = pytest.mark.parametrize("replayed", [SALVAGED, RESCUED, REWOUND], ids=["salvage", "rescue", "revision"])


def damaged(number):
    return stopped(number, unreadable("crc mismatch"))


def interrupted(replayed, stage=Stage.INSTALLED, before=damaged):
    """Return fenced hosts whose data is moved aside, and replaced with the result of a replay."""
    marker = marker_of(replace(ALL, replayed=replayed))
    entries = ("member", f"{STAGING_PREFIX}{RECOVERY}.{stage.value}")
    hosts = []
    for number in THREE:
        marked = marker_for(before(number), marker)
        fenced = stopped(number, data(number, cluster=ALL.cluster_id), fenced=True, marker=marked)
        disk = machine(number, data_entries=entries, data_aside=frozenset({RECOVERY}))
        hosts.append(replace(fenced, machine=disk))
    return hosts


@pytest.fixture
def decide(monkeypatch):
    """Return a function that gives the verdict. It fails the test if a new replay begins."""
    monkeypatch.setattr(SalvageProcedure, "_begin", lambda *_: pytest.fail("a new replay has begun"))
    monkeypatch.setattr("requorum.hosts.procedures.restore.procedure.requires_login", lambda *_: False)
    monkeypatch.setattr("requorum.hosts.procedures.restore.procedure.compare_hosts", lambda _, hosts, __: hosts)

    def give_verdict(hosts, to_revision="", mode="recovery", has_upload=True):
        def fetch(restore):
            return replace(SNAPSHOT, replayed=restore.replayed) if has_upload else None

        monkeypatch.setattr(SalvageProcedure, "_replayer", SimpleNamespace(fetch=fetch))
        run = Run(mode, inventory(), Path("unused"), "r1", "eve@desk", 1, ())
        run.request = Request(to_revision=to_revision)
        run.survey = survey(*hosts)
        return SalvageProcedure(run).give_own_verdict(lambda: diagnose(run.inventory, run.survey))

    return give_verdict


def codes(plan):
    return [problem.code for problem in plan.problems]


@each_replay
@pytest.mark.parametrize(("before", "is_started"), [(damaged, False), (healthy, True)])
def test_an_abort_moves_the_old_data_back_and_starts_only_members_that_served(replayed, before, is_started):
    hosts = interrupted(replayed, before=before)
    plan = plan_rollback(inventory(), survey(*hosts))
    assert (plan.acts, plan.hosts) == (True, names(*THREE)), plan.problems
    for host in hosts:
        assert list(map(type, operations.roll_back(host))) == [DiscardRestored, MoveBack]
        assert host.baseline.starts is is_started


@each_replay
def test_an_abort_is_refused_once_one_host_may_have_started_on_the_result(replayed):
    hosts = [*interrupted(replayed)[:2], interrupted(replayed, Stage.STARTED)[2]]
    assert codes(plan_rollback(inventory(), survey(*hosts))) == ["abort-too-late"]


@pytest.mark.parametrize("mode", ["abort", "checks"])
@pytest.mark.parametrize("hosts", [interrupted(SALVAGED), list(map(damaged, THREE))], ids=["interrupted", "damaged"])
def test_an_abort_or_a_check_neither_begins_nor_resumes_a_salvage(decide, hosts, mode):
    diagnosis = decide(hosts, mode=mode)
    assert (diagnosis.verdict, diagnosis.restore) == (Verdict.UNPROVEN, None)


@each_replay
@pytest.mark.parametrize("is_typed_again", [True, False])
def test_a_resumed_run_continues_with_the_result_that_the_hosts_have(decide, replayed, is_typed_again):
    diagnosis = decide(interrupted(replayed), replayed.to_revision if is_typed_again else "")
    assert (diagnosis.verdict, diagnosis.acts) == (Verdict.RESTORE, True)
    assert diagnosis.restore == replace(ALL, replayed=replayed)


@pytest.mark.parametrize(("replayed", "asked"), [(SALVAGED, "5"), (SALVAGED, RESCUE), (RESCUED, "5"), (REWOUND, "41")])
def test_another_request_is_refused_while_a_replay_is_unfinished(decide, replayed, asked):
    assert codes(decide(interrupted(replayed), asked)) == ["restore-other-snapshot"]


def test_a_replay_whose_result_is_gone_is_not_made_again(decide):
    assert codes(decide(interrupted(SALVAGED), has_upload=False)) == ["restore-unfinished"]


@pytest.mark.parametrize("replayed", [RESCUED, REWOUND], ids=["rescue", "revision"])
def test_a_repeated_request_leaves_the_serving_cluster_alone(decide, replayed):
    record = as_record(marker_of(replace(ALL, replayed=replayed)))
    hosts = [replace(healthy(number, cluster=ALL.cluster_id), restored_by=record) for number in THREE]
    diagnosis = decide(hosts, replayed.to_revision)
    assert (diagnosis.verdict, diagnosis.plan(RestorePlan).is_already_restored) == (Verdict.HEALTHY, True)
