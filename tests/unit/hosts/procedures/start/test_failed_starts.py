"""What follows when etcd has failed to start: the data is blamed only on evidence, and a cause that has gone blocks nothing."""

from dataclasses import replace

import pytest

from requorum.common.decisions import UNDECIDED, Decisions
from requorum.etcd.storage.data_dir import Crash, Trial
from requorum.hosts.diagnosis.verdict.diagnose import diagnose
from requorum.hosts.facts.state.ending import Ending
from requorum.hosts.survey.surveyor import Surveyor
from requorum.inventory.decisions import with_decisions
from requorum.run.verdict import Verdict
from tests.unit.builders import conf, data, emptied, healthy, inventory, name, names, stopped, survey
from tests.unit.hosts.diagnosis.messages import with_starts
from tests.unit.hosts.diagnosis.verdict.leaderless_members import after_start, running, with_survivor
from tests.unit.hosts.diagnosis.verdict.stopped_members import codes, diagnosed, with_machine

STARTS, UNTESTED = Trial(has_started=True), Trial(obstacle="too little disk space for a sandbox")
KILLED = {"status": None, "signal": "KILL", "result": "oom-kill", "has_loaded": True}


def failing(host, trial=STARTS, ago=2, **ending):
    ended = Ending(host.machine.clock - ago, **{"status": 1, "times": 3, **ending})
    surveyor = Surveyor({}, "/backup", trials={(host.name, host.data.node_id): trial})
    return replace(host, ending=ended, data=surveyor.with_trial(host.name, host.data))


@pytest.mark.parametrize(
    "ending",
    [{}, KILLED, {**KILLED, "times": 1, "is_restarted": True}, {**KILLED, "result": "signal", "seconds": 3}],
    ids=["silent", "out of memory", "one end on record", "killed by something"],
)
@pytest.mark.parametrize("state", [stopped, running])
def test_crash_loop_is_refused_and_no_data_is_given_up(state, ending):
    hosts = [failing(state(n), **ending) for n in range(3)]
    for found in (diagnosed(*hosts), diagnosed(healthy(0), hosts[1], healthy(2))):
        assert set(codes(found)) == {"member-exits"}
        assert found.settling
        for problem in found.problems:
            assert problem.decisions == UNDECIDED
            assert "the cause is outside the data" in problem.summary
            assert "--survivor" not in problem.remedy


@pytest.mark.parametrize(
    "host",
    [
        failing(stopped(1), ago=60),
        failing(stopped(1), times=1),
        failing(stopped(1), changed=("/usr/bin/etcd",)),
        failing(stopped(1), result="timeout", has_loaded=True),
        failing(stopped(1), UNTESTED),
        with_machine(failing(stopped(1)), wrong_owner="/var/lib/etcd/member"),
        after_start(stopped(1)),
    ],
    ids=["long ago", "once", "changed since", "no quorum", "untested", "repaired by the run", "marker only"],
)
def test_member_is_started_unless_its_cause_is_known_to_remain(host):
    for found in (diagnosed(healthy(0), host, healthy(2)), diagnosed(running(0), host, emptied(2))):
        assert (found.acts, found.to_start) == (True, names(1))


@pytest.mark.parametrize(
    "error",
    [
        "flag provided but not defined: -snapshot-count",
        'invalid value "many" for flag -snapshot-count: parse error',
        'error verifying flags, invalid value "many" for ETCD_SNAPSHOT_COUNT: parse error',
    ],
)
def test_old_failure_counts_while_the_rejected_setting_is_there(error):
    host = failing(stopped(1), ago=3600, times=1, errors=(error,))
    assert diagnosed(healthy(0), host, healthy(2)).acts
    (problem,) = diagnosed(healthy(0), replace(host, conf=conf(1, ETCD_SNAPSHOT_COUNT="many")), healthy(2)).problems
    assert error in problem.summary


def test_old_failure_counts_while_the_limit_on_open_files_rules_out_a_start():
    error = "file descriptor limit of etcd process is too low; please set higher"
    low, raised = (failing(stopped(1), ago=3600, times=1, errors=(error,), open_files=limit) for limit in (64, 1024))
    (problem,) = diagnosed(healthy(0), low, healthy(2)).problems
    assert "It may open 64 files." in problem.summary
    assert diagnosed(healthy(0), raised, healthy(2)).acts


@pytest.mark.parametrize(
    ("how", "is_started"),
    [({}, False), ({"memory_limit": 8 << 30}, True), ({"changed": ("memory.conf",)}, True), ({"times": 1}, True)],
    ids=["tight", "generous", "edited since", "killed once"],
)
def test_old_kills_count_while_the_memory_limit_is_tight(how, is_started):
    ending = {"ago": 3600, "times": 5, "errors": (), "status": None, "signal": "KILL", "memory_limit": 32 << 20} | how
    killed = failing(stopped(1), **ending)
    killed = replace(killed, data=replace(killed.data, db=replace(killed.data.db, size=50 << 20)))
    found = diagnosed(healthy(0), killed, healthy(2))
    assert (found.acts, codes(found)) == (is_started, [] if is_started else ["member-exits"])


def test_members_that_are_enough_for_a_quorum_are_started():
    assert diagnosed(stopped(0), failing(stopped(1)), stopped(2)).acts
    assert codes(diagnosed(stopped(0), failing(stopped(1)), failing(stopped(2)))) == ["member-exits"] * 2
    assert diagnosed(stopped(0), failing(stopped(1), result="timeout", seconds=90), emptied(2)).acts


def test_member_is_replaced_only_if_its_copy_crashes():
    crashed = failing(stopped(1), Trial(crash=Crash("panic: something new")))
    assert diagnosed(healthy(0), crashed, healthy(2)).joiners == names(1)
    (problem,) = diagnosed(healthy(0), after_start(failing(stopped(1), UNTESTED)), healthy(2)).problems
    assert UNTESTED.obstacle in problem.summary
    assert "outside the data" not in problem.summary


def test_member_that_peers_contradict_is_started_only_once():
    host = stopped(1, replace(data(1, last=(2, 105)), crash=Crash("tocommit", is_damaged=False)))
    assert diagnosed(running(0), host, emptied(2)).to_start == names(1)
    (problem,) = diagnosed(running(0), after_start(host), emptied(2)).problems
    assert problem.decisions == Decisions(survivor=name(0))


def test_last_member_is_not_forced_into_the_same_failure():
    hosts = failing(stopped(0, data(0)), **KILLED), emptied(1), emptied(2)
    (problem,) = diagnosed(*hosts).problems
    assert (problem.code, "--" in problem.remedy) == ("member-exits", False)
    assert with_survivor(*hosts).acts


def test_explicit_flags_still_have_a_path():
    hosts = running(0), failing(stopped(1)), failing(stopped(2))
    assert "--survivor" not in diagnosed(*hosts).problems[0].remedy
    forced = with_survivor(*hosts)
    assert (forced.verdict, forced.acts) == (Verdict.LOST, True)
    given = with_decisions(inventory(), Decisions(replace=names(1)))
    replaced = diagnose(given, with_starts(survey(healthy(0), hosts[1], healthy(2))))
    assert (replaced.acts, replaced.joiners) == (True, names(1))
