"""The observation and the rules, on members whose metrics follow a fake clock."""

import json
from dataclasses import replace
from types import SimpleNamespace

import pytest

from requorum.audit.journal.file import Journal
from requorum.audit.journal.records import Run
from requorum.audit.report.builder import build_report
from requorum.audit.report.html import render_page
from requorum.audit.report.summary import render_summary
from requorum.cli.metrics import check_samples, render_metrics
from requorum.common.consent import Consent
from requorum.common.decisions import UNDECIDED
from requorum.common.problems import Problem
from requorum.common.request import Request
from requorum.etcd.api.metrics import Durations, parse_metrics
from requorum.plugin.fleet.entries import Entry, Findings
from requorum.run.cluster_status import ClusterStatus
from requorum.run.diagnosis import Diagnosis
from requorum.run.performance.assessment import add_performance, measure_performance
from requorum.run.performance.facts import parse_commits
from requorum.run.performance.findings import Finding
from requorum.run.verdict import Verdict
from tests.unit.run.performance.fakes import FakeClock, member, print_metrics

HEALTHY = Diagnosis(Verdict.HEALTHY, ())
BAD_HOUR = (0.002,) * 900 + (3.0,) * 100


@pytest.fixture
def clock(monkeypatch):
    return FakeClock(monkeypatch)


@pytest.fixture
def new_run(tmp_path):
    def create(mode="checks", diagnosis=HEALTHY, name="20270101T000000Z"):
        folder = tmp_path / name
        folder.mkdir(exist_ok=True)
        journal = Journal(folder / "journal.jsonl")
        journal.add(Run(name, name, "prod", mode, "ada@desk", "desk", (), (), "prod.yaml", ""))
        inventory = SimpleNamespace(host_names=("m1", "m2", "m3"), consent=Consent(UNDECIDED))
        return SimpleNamespace(
            mode=mode,
            request=Request(),
            current_diagnosis=diagnosis,
            inventory=inventory,
            folder=folder,
            journal=journal,
        )

    return create


@pytest.fixture
def measure(clock, new_run):
    def measure_three(first=None, second=None, third=None, **everywhere):
        details = enumerate((first, second, third), start=1)
        members = [member(clock, number, **everywhere | (own or {})) for number, own in details]
        return measure_performance(new_run(), members)

    return measure_three


def listed(performance, *severities):
    findings = (*performance.speed.all, *performance.size.all)
    return {(one.problem.code, one.problem.host) for one in findings if one.severity in severities or not severities}


def test_a_fast_cluster_has_no_finding_and_takes_no_time(measure, clock):
    assert listed(measure()) == set()
    assert clock.seconds == 0


def test_a_bad_hour_last_month_is_only_a_note(measure, clock):
    performance = measure(second={"past_syncs": BAD_HOUR})
    assert listed(performance) == listed(performance, "note") == {("disk-below-goal", "m2")}
    assert "10 % of its WAL syncs took over 2.0 s in the 30 days since etcd started" in str(
        performance.speed.having("note")[0]
    )
    assert clock.seconds == 0


def test_the_previous_check_leaves_the_bad_hour_behind(clock, new_run):
    earlier = new_run()
    add_performance(earlier, HEALTHY, measure_performance(earlier, [member(clock, 1, past_syncs=BAD_HOUR)]))
    clock.sleep(3600)
    later = measure_performance(new_run(name="20270101T010000Z"), [member(clock, 1, past_syncs=BAD_HOUR)])
    assert listed(later) == set()
    assert later.members[0].period == "in the 1 h 00 min since the previous check"


def test_one_slow_request_decides_nothing(measure, clock):
    assert listed(measure(second={"first_commit": 4})) == set()
    assert clock.seconds < 3


def test_too_few_samples_are_reported(measure):
    assert listed(measure(past_syncs=(3.0,) * 5)) == {("too-few-samples", "")}


@pytest.mark.parametrize("seconds", [1.2, 3, 9])
def test_one_slow_disk_is_named_with_its_figure(measure, seconds):
    performance = measure(second={"sync": seconds}, commit=seconds)
    assert listed(performance, "failure", "warning") == {("disk-slow", "m2")}
    assert "In the last 12 s" in performance.speed.failures[0].summary
    assert "Every member" not in performance.speed.failures[0].remedy


def test_members_that_are_too_slow_to_serve_get_no_request_without_a_leader(clock, new_run):
    members = [member(clock, number, sync=3, past_syncs=BAD_HOUR, is_serving=False) for number in (1, 2, 3)]
    performance = measure_performance(new_run(diagnosis=Diagnosis(Verdict.RESTARTABLE, ())), members)
    assert performance.on_slow_disks == {"m1", "m2", "m3"}
    assert "Every member is affected" in performance.speed.failures[0].remedy
    assert [one.requests for one in members] == [[], [], []]


def test_a_sync_that_never_ends_is_seen_on_the_host(measure):
    performance = measure(second={"sync": 900, "gauges": {"host_threads_waiting_for_disk": 1}})
    assert listed(performance, "failure") == {("disk-slow", "m2")}


def test_the_counters_of_another_process_are_not_subtracted(measure):
    performance = measure(second={"sync": 3, "restarts_at": 7, "past_syncs": BAD_HOUR})
    assert "disk-slow" not in {code for code, _ in listed(performance)}


ELECTIONS = {"etcd_server_leader_changes_seen_total": 0.5}
CAUSES = {
    "disk-slow": {"sync": 0.6},
    "link-slow": {"round_trips": {"2": 0.4, "3": 0.4}},
    "cpu-short": {"rates": {"host_cpu_wait_seconds": 1}},
    "memory-short": {"rates": {"host_major_faults": 500}},
}


@pytest.mark.parametrize("code", CAUSES)
@pytest.mark.parametrize("election_seconds", [1.0, 3.0])
@pytest.mark.parametrize(
    ("effect", "severity"),
    [
        pytest.param({"commit": 0.7}, "warning", id="in time"),
        pytest.param({"commit": 1.5}, "failure", id="late"),
        pytest.param({"commit": 0.7, "stall": 4}, "failure", id="stalls"),
        pytest.param({"commit": 0.7, "rates": ELECTIONS}, "failure", id="elections"),
    ],
)
def test_a_cause_fails_only_if_clients_suffer(measure, new_run, code, election_seconds, effect, severity):
    rates = CAUSES[code].get("rates", {}) | effect.get("rates", {})
    performance = measure(CAUSES[code] | effect | {"rates": rates}, election_seconds=election_seconds)
    assert listed(performance, "failure", "warning") == listed(performance, severity) == {(code, "m1")}
    diagnosis = add_performance(new_run("recovery"), HEALTHY, performance)
    assert bool(diagnosis.problems) == (severity == "failure")


FAR_APART = {"past_round_trip": 0.167, "commit": 0.17, "round_trips": {"1": 0.167, "2": 0.167, "3": 0.167}}
"""What etcd reports for members that are 80 ms apart."""


@pytest.fixture
def measure_far_apart(measure):
    def measure_three(*details):
        members = []
        for number, own in zip("123", (*details, {}, {}, {}), strict=False):
            round_trips = {peer: seconds for peer, seconds in FAR_APART["round_trips"].items() if peer != number}
            members.append(FAR_APART | {"round_trips": round_trips} | own)
        return measure(*members)

    return measure_three


def test_members_that_are_80_ms_apart_get_a_warning_without_a_wait(measure_far_apart, clock):
    performance = measure_far_apart()
    assert {code for code, _ in listed(performance, "warning")} == {"link-slow"}
    assert listed(performance, "failure") == set()
    assert clock.seconds == 0


def test_a_long_distance_is_not_blamed_for_commits_that_it_cannot_explain(measure_far_apart):
    assert listed(measure_far_apart({"commit": 3}), "failure") == {("commits-slow", "m1")}


def test_a_long_distance_does_not_prevent_replacing_a_member_on_a_slow_disk(measure_far_apart, new_run):
    performance = measure_far_apart({}, {}, {"sync": 3, "commit": 3})
    assert listed(performance, "failure") == {("disk-slow", "m3")}
    assert ("link-slow", "m1") in listed(performance, "warning")
    assert add_performance(new_run("recovery"), Diagnosis(Verdict.DEGRADED, ()), performance, ["m3"]).acts


def test_a_slow_network_is_blamed_on_the_host_that_all_slow_links_have(measure):
    far = {"commit": 1.2, "round_trips": {"1": 0.4, "2": 0.4}}
    performance = measure({"round_trips": {"2": 0.001, "3": 0.4}}, {"round_trips": {"1": 0.001, "3": 0.4}}, far)
    assert listed(performance, "failure", "warning") == {("link-slow", "m3")}
    assert "400 ms to m1 and 400 ms to m2" in performance.speed.failures[0].summary


def test_members_that_are_far_apart_on_purpose_pass(measure, clock):
    assert listed(measure(commit=0.6, past_round_trip=0.3, election_seconds=5.0)) == set()
    assert clock.seconds == 0


def test_a_link_that_was_slow_is_only_a_note(measure):
    performance = measure(past_round_trip=0.3)
    assert {code for code, _ in listed(performance, "note")} == {"link-slow"}
    assert listed(performance, "failure", "warning") == set()


@pytest.mark.parametrize(
    ("shortage", "code"),
    [
        ({"rates": {"process_cpu_seconds_total": 0.1}, "gauges": {"host_cpu_limit": 0.1}}, "cpu-short"),
        ({"rates": {"host_cpu_wait_seconds": 2}}, "cpu-short"),
        ({"rates": {"host_major_faults": 500}}, "memory-short"),
        ({"gauges": {"process_resident_memory_bytes": 99, "host_memory_limit_bytes": 100}}, "memory-short"),
    ],
)
def test_a_shortage_counts_only_while_commits_are_slow(measure, shortage, code):
    assert listed(measure(second=shortage)) == set()
    assert listed(measure(second=shortage | {"commit": 2}), "failure", "warning") == {(code, "m2")}


def test_short_timers_fail_only_while_the_leader_changes(measure):
    short = {"election_seconds": 0.1, "past_round_trip": 0.02}
    assert listed(measure(short)) == listed(measure(short), "note") == {("timers-too-short", "m1")}
    flapping = short | {
        "commit": 5,
        "rates": {"etcd_server_leader_changes_seen_total": 0.5},
        "round_trips": {"2": 0.02},
    }
    assert listed(measure(flapping), "failure") == {("timers-too-short", "m1")}


def test_a_member_that_cannot_commit_fails_even_without_metrics(measure):
    performance = measure(second={"commit": 5, "has_metrics": False})
    assert listed(performance) == {("commits-slow", "m2"), ("metrics-unread", "")}
    assert listed(performance, "failure") == {("commits-slow", "m2")}


@pytest.mark.parametrize(
    ("megabytes", "severities"), [(799, []), (800, ["warning"]), (949, ["warning"]), (950, ["failure"])]
)
def test_the_quota_warns_and_then_fails(measure, megabytes, severities):
    findings = measure(third={"size": megabytes * 10**6}).size.all
    assert [finding.severity for finding in findings] == severities
    assert all((one.problem.code, one.problem.host) == ("quota-nearly-full", "m3") for one in findings)


@pytest.mark.parametrize(
    ("in_use", "live", "commands"),
    [
        (300, 100, ["pytest runbook/ --defragment"]),
        (890, 100, ["compact 42", "pytest runbook/ --defragment"]),
        (890, 880, ["quota 2147483648"]),
    ],
)
def test_the_mildest_remedy_is_printed(measure, in_use, live, commands):
    gauges = {"etcd_mvcc_db_total_size_in_use_in_bytes": in_use * 10**6}
    [problem] = measure(size=900 * 10**6, gauges=gauges, live_bytes=live * 10**6).size.having("warning")
    assert f"would free about {900 - in_use} MB, or {900 - live} MB after a compaction" in problem.summary
    assert [line.strip() for line in problem.remedy.splitlines() if line.startswith(" ")] == commands


def test_pages_that_a_compaction_has_just_freed_are_not_taken_for_used(measure):
    gauges = {"etcd_mvcc_db_total_size_in_use_in_bytes": 890 * 10**6, "etcd_debugging_mvcc_compact_revision": 42}
    [problem] = measure(size=900 * 10**6, gauges=gauges, live_bytes=100 * 10**6).size.having("warning")
    assert "--defragment" in problem.remedy
    assert "compact 42" not in problem.remedy


def test_one_member_that_defragments_unsafely_leaves_only_a_higher_quota(measure):
    gauges = {"etcd_mvcc_db_total_size_in_use_in_bytes": 300 * 10**6}
    [problem] = measure(second={"version": "3.5.5"}, size=900 * 10**6, gauges=gauges).size.having("warning")
    assert [line.strip() for line in problem.remedy.splitlines() if line.startswith(" ")] == ["quota 2147483648"]


@pytest.mark.parametrize(("present", "advised"), [(4, 8), (7, 8), (8, 16)])
def test_a_quota_above_8_gib_is_advised_last_and_with_a_warning(measure, present, advised):
    used = int(0.85 * (present << 30))
    gauges = {"etcd_mvcc_db_total_size_in_use_in_bytes": used}
    [problem] = measure(size=used, quota=present << 30, gauges=gauges, live_bytes=used).size.having("warning")
    assert f"quota {advised << 30}" in problem.remedy
    assert ("8 GiB" in problem.remedy) == (advised > 8)


def test_the_advised_election_timeout_is_long_enough(measure):
    slow = {"past_round_trip": 0.12, "round_trips": {"2": 0.12}}
    [problem] = [finding.problem for finding in measure(slow).speed.all if finding.problem.code == "timers-too-short"]
    assert "at least 2000," in problem.remedy
    assert ("timers-too-short", "m1") not in listed(measure(slow | {"election_seconds": 2.0}))


@pytest.mark.parametrize("sync", [0.7, 3])
def test_no_defragmentation_is_advised_while_a_member_is_slow(measure, sync):
    [problem] = measure(second={"sync": sync}, size=900 * 10**6).size.having("warning")
    assert "--defragment" not in problem.remedy


def test_the_running_quota_overrides_the_settings_and_an_alarm_overrides_both(measure):
    assert listed(measure(size=990 * 10**6, gauges={"etcd_server_quota_backend_bytes": 8e9})) == set()
    assert listed(measure(size=990 * 10**6, errors=("alarm:NOSPACE",))) == set()


def test_a_recovery_that_is_needed_goes_ahead_with_a_warning(measure, new_run):
    needed = Diagnosis(Verdict.DEGRADED, ())
    diagnosis = add_performance(new_run("recovery"), needed, measure(sync=3))
    assert diagnosis.acts
    assert "Its disk is slow" in diagnosis.proof[0]


def test_a_known_outage_is_not_prolonged(clock, new_run):
    run = new_run("recovery", Diagnosis(Verdict.LOST, ()))
    members = [member(clock, number, sync=3, past_syncs=BAD_HOUR, is_serving=False) for number in (1, 2)]
    assert measure_performance(run, members).members == ()


def test_the_cause_replaces_only_its_own_symptoms(measure, new_run):
    problems = [
        Problem("member-stopped", "m2", "The cause is unknown.", "Restart it."),
        Problem("member-stopped", "m3", "It is stopped."),
        Problem("peer-port-blocked", "m2", "A port is blocked."),
    ]
    refused = Diagnosis(Verdict.DEGRADED, ()).refused(problems)
    diagnosis = add_performance(new_run("plan"), refused, measure(second={"sync": 3}))
    assert [(problem.code, problem.host) for problem in diagnosis.problems] == [
        ("member-stopped", "m3"),
        ("peer-port-blocked", "m2"),
        ("disk-slow", "m2"),
    ]
    assert "m2: Restart it." not in diagnosis.advice


@pytest.mark.parametrize(("sync", "codes"), [(3, ["disk-slow"]), (0.002, ["member-stopped"])])
def test_a_warning_explains_a_symptom_only_beside_a_failure(measure, new_run, sync, codes):
    performance = measure(second={"sync": sync})
    warning = Finding("warning", Problem("disk-slow", "m3", "Its disk is slow."))
    performance = replace(performance, speed=replace(performance.speed, all=(*performance.speed.all, warning)))
    refused = Diagnosis(Verdict.DEGRADED, ()).refused([Problem("member-stopped", "m3", "The cause is unknown.")])
    diagnosis = add_performance(new_run("plan"), refused, performance)
    assert [problem.code for problem in diagnosis.problems] == codes


def test_the_findings_reach_the_page_the_summary_and_the_metrics(measure, new_run):
    run = new_run(name="20270102T000000Z")
    performance = measure(second={"sync": 3})
    add_performance(run, HEALTHY, performance)
    report = build_report(run.journal.entries())
    page = render_page(report)
    assert page.count('class="histogram"') == 3
    assert 'title="4 syncs of up to 4.1 s"' in page
    summary = json.loads(render_summary(report))["performance"]
    assert [one["sync_p99_seconds"] for one in summary["members"]] == [0.002, 4.096, 0.002]
    assert summary["findings"][0]["code"] == "disk-slow"
    status = ClusterStatus(performance=performance.as_record())
    metrics = render_metrics([Entry("prod", findings=Findings(status))], 0, check_samples)
    assert 'requorum_finding{cluster="prod",member="m2",code="disk-slow",severity="failure"} 1' in metrics
    assert 'requorum_member_commit_seconds{cluster="prod",member="m2"} 3' in metrics


def test_metrics_that_are_cut_off_or_foreign_are_not_read():
    text = print_metrics(Durations.of([0.0005, 0.6, 20]))
    assert parse_metrics(f"HTTP/1.0 200 OK\r\n\r\n{text}").wal_syncs.count_over(0.512) == 2
    assert parse_metrics(text[:900]) is None
    assert parse_metrics("process_start_time_seconds 1\n") is None
    assert parse_metrics(text.replace('le="0.001"', 'le="x')) is None


def test_a_request_that_has_not_reached_etcd_says_nothing_about_its_speed():
    output = "commit=12 \ncommit=5003 Error: context deadline exceeded\ncommit=9 connection refused\ncommit=-3\n"
    assert parse_commits(output) == [0.012, 5, 0]
