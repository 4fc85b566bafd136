"""A recovery corrects an API or a request limit that differs, but only if it has nothing else to do."""

from dataclasses import replace

import pytest

from requorum.common import invocation
from requorum.common.problems import Problem
from requorum.etcd.config import yaml_file
from requorum.etcd.config.agreement import SHARED, compare_serving
from requorum.hosts.facts.host import HostFacts
from requorum.hosts.facts.marker import Marker
from requorum.hosts.operations.marker import marker_for
from requorum.hosts.procedures import inspection
from requorum.hosts.procedures.settings import AlignSettings
from requorum.hosts.recovery.fixtures.baseline import HostBaseline
from requorum.run.causes import find_causes_of_check
from requorum.run.performance.findings import Performance, Relief
from requorum.run.verdict import Verdict
from tests.unit.builders import conf, emptied, healthy, leaderless, name, names, stopped, unreachable
from tests.unit.hosts.procedures.quota.full_members import GIB, Examine, codes


def member(n: int, **variables: str) -> HostFacts:
    facts = healthy(n)
    process = replace(facts.processes[0], environ={**facts.processes[0].environ, **variables})
    return replace(facts, conf=conf(n, **variables), processes=(process,))


def marked(marker: Marker, *hosts: HostFacts) -> list[HostFacts]:
    return [replace(facts, marker=marker_for(healthy(n), marker)) for n, facts in enumerate(hosts)]


def raised(n: int) -> HostFacts:
    return member(n, ETCD_MAX_TXN_OPS="1024")


def test_the_member_with_the_lower_limit_gets_the_higher_one(examine: Examine) -> None:
    run = examine(raised(0), raised(1), member(2))
    repair = AlignSettings(run)
    assert (run.acts, repair.work.hosts) == (True, names(2))
    assert (
        repair.describe()
        == "`max-txn-ops` will change from 128 to 1024. etcd will be restarted, on one host at a time."
    )
    assert "ETCD_MAX_TXN_OPS=1024" in repr([vars(change) for change in repair.edit(member(2))])
    assert repair.is_pending_on(replace(member(2), conf=raised(2).conf)), "etcd has not restarted yet"
    assert not repair.is_pending_on(raised(2))


def test_a_check_leads_to_the_recovery_alone(examine: Examine) -> None:
    run = examine(raised(0), raised(1), member(2), mode="checks")
    causes = find_causes_of_check(run.current_diagnosis, compare_serving(run.member_settings()).failures)
    [problem] = causes.first
    assert (problem.code, problem.host, causes.others) == ("settings-differ", name(2), ())
    assert invocation.command("recovery") in problem.remedy


@pytest.mark.parametrize("variables", [{"ETCD_AUTH_TOKEN": "jwt"}, {"ETCD_ELECTION_TIMEOUT": "5000"}])
def test_no_other_setting_is_corrected(examine: Examine, variables: dict[str, str]) -> None:
    assert not examine(member(0, **variables), member(1, **variables), member(2)).acts


def test_a_member_that_would_not_get_the_value_is_left_alone(examine: Examine, monkeypatch) -> None:
    monkeypatch.setattr(AlignSettings, "check_can_restart", lambda *_: [Problem("etcd-missing", name(2), "Gone.")])
    diagnosis = examine(raised(0), raised(1), member(2)).current_diagnosis
    assert (diagnosis.verdict, diagnosis.problems) == (Verdict.HEALTHY, ())


def test_a_flag_that_overrides_the_file_is_left_to_the_operator(examine: Examine) -> None:
    facts = member(2)
    process = replace(facts.processes[0], argv=(*facts.processes[0].argv, "--max-txn-ops=64"))
    facts = replace(facts, conf=replace(facts.conf, launch=None), processes=(process,))
    diagnosis = examine(raised(0), raised(1), facts).current_diagnosis
    assert (diagnosis.verdict, diagnosis.problems) == (Verdict.HEALTHY, ())


def test_other_work_comes_first(examine: Examine, monkeypatch) -> None:
    hosts = (raised(0), raised(1), member(2))
    assert not AlignSettings(examine(*hosts, quota=8 * GIB)).applies()
    monkeypatch.setattr(inspection, "measure_members", lambda _: Performance(relief=Relief()))
    assert not AlignSettings(examine(*hosts)).applies()


@pytest.mark.parametrize("state", [stopped, emptied, unreachable])
def test_nothing_is_corrected_while_a_member_is_down(examine: Examine, state) -> None:
    assert not AlignSettings(examine(raised(0), member(1), state(2))).applies()


def test_an_interrupted_repair_continues_unless_there_is_an_outage(examine: Examine) -> None:
    hosts = (raised(0), member(1), member(2))
    marker = examine(*hosts).marker
    assert AlignSettings(examine(*marked(marker, *hosts))).work.hosts == names(1, 2)
    for outage in ((raised(0), member(1), stopped(2)), (leaderless(0), stopped(1), stopped(2))):
        run = examine(*marked(marker, *outage))
        assert (run.acts, codes(run), AlignSettings(run).applies()) == (True, [], False)


def test_an_abort_is_refused_once_a_setting_is_edited(examine: Examine, monkeypatch) -> None:
    monkeypatch.setattr(HostBaseline, "check_settings", lambda _: [])
    hosts = (raised(0), member(1), member(2))
    marker = examine(*hosts).marker
    assert codes(examine(*marked(marker, *hosts), mode="abort")) == []
    assert codes(examine(*marked(marker, raised(0), raised(1), member(2)), mode="abort")) == ["abort-too-late"]


@pytest.mark.parametrize("setting", [name for name, shared in SHARED.items() if shared.can_be_raised])
def test_a_yaml_file_gets_no_quotes_because_etcd_would_not_start(setting: str) -> None:
    value = SHARED[setting].default
    [splice] = next(yaml_file.changes("/etcd.yml", "name: a\n", setting, value))
    assert splice.text == f"{setting}: {value}\n"
