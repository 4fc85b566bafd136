"""What is said of a member that runs and does not serve."""

from dataclasses import replace

import pytest

from requorum.etcd.storage.data_dir import Crash
from requorum.etcd.tls.certificates import Certificates
from requorum.hosts.diagnosis.preflight.running import check_process, unknown_cause_problem, would_restart_unchanged
from requorum.hosts.facts.machine.activity import Activity
from requorum.hosts.facts.machine.running import FailedUrl, RunningEtcd
from requorum.hosts.facts.network.addresses import Move
from requorum.hosts.facts.network.peers import Link, Outcome
from requorum.hosts.facts.state.service_log import ERRORS_COMMAND, parse_causes, parse_errors
from requorum.hosts.launchers.facts.process import OpenFile, Process
from tests.unit import builders
from tests.unit.local_shell import LocalShell, stand_in


@pytest.mark.parametrize(
    ("host", "environment", "is_blamed"),
    [
        ("192.0.2.1", {"HTTPS_PROXY": "proxy:3128"}, True),
        ("192.0.2.1", {"https_proxy": "proxy:3128", "no_proxy": "localhost,192.0.2.10"}, True),
        ("192.0.2.1", {"HTTP_PROXY": "proxy:3128"}, False),
        ("192.0.2.1", {"HTTPS_PROXY": "proxy:3128", "NO_PROXY": "localhost, 192.0.2.0/24"}, False),
        ("a.example.com", {"HTTPS_PROXY": "proxy:3128", "NO_PROXY": ".example.com"}, False),
        ("a.example.com", {"HTTPS_PROXY": "proxy:3128", "NO_PROXY": "ample.com"}, True),
        ("a.example.com", {"HTTPS_PROXY": "proxy:3128", "NO_PROXY": "*"}, False),
        ("a.example.com", {"HTTPS_PROXY": "proxy:3128", "no_proxy": "A.example.com:2380"}, False),
        ("a.example.com", {"HTTPS_PROXY": "proxy:3128", "NO_PROXY": "a.example.com:2379"}, True),
        ("localhost", {"HTTPS_PROXY": "proxy:3128"}, False),
    ],
)
def test_a_proxy_is_named_only_if_it_applies_to_a_peer(host, environment, is_blamed):
    link = Link("a", "b", f"https://{host}:2380", Outcome.ANSWERED)
    facts = replace(builders.leaderless(0), links=(link,), running=RunningEtcd(environment=environment))
    assert [problem.code for problem in check_process(facts, may_restart=True)] == ["peer-proxy"] * is_blamed


@pytest.mark.parametrize(
    ("process", "is_offered"),
    [
        (builders.process(), True),
        (builders.process(forced=True), False),
        (replace(builders.process(), only_open=(OpenFile(7, "/var/lib/etcd/member/snap/db (deleted)"),)), False),
        (replace(builders.process(), argv=("etcd", "--data-dir=/elsewhere")), False),
    ],
)
def test_a_restart_is_offered_only_if_it_keeps_the_member(process, is_offered):
    facts = replace(builders.leaderless(0), processes=(process,))
    assert (
        "systemctl restart" in unknown_cause_problem([facts], has_quorum=True, may_restart=True).remedy
    ) == is_offered


@pytest.mark.parametrize(
    ("outcome", "ports", "is_named"),
    [(Outcome.UNREACHABLE, {2379}, True), (Outcome.SILENT, {2379}, False), (Outcome.REFUSED, set(), False)],
)
def test_a_closed_client_port_is_named_even_without_a_known_quorum(outcome, ports, is_named):
    running = RunningEtcd(failed_urls=(FailedUrl(builders.client(0), outcome),), file_limit=1024)
    machine = builders.machine(0, ports=frozenset(ports))
    problems = check_process(replace(builders.leaderless(0), running=running, machine=machine), may_restart=True)
    assert [problem.code for problem in problems] == ["client-url-not-serving"] * is_named


def logged(*lines: tuple[int, str]) -> str:
    """Return the output for lines at these seconds, on a host that booted at the epoch."""
    return "\n".join(["50.0 50.00", *(f"1970-01-01T00:00:{second}+0000 {text}" for second, text in lines)])


@pytest.mark.parametrize(("earlier", "own"), [("host etcd[7]: ", "host etcd[8]: "), ("", "")])
def test_only_the_errors_of_the_running_process_are_quoted(earlier, own):
    output = logged((20, f"{earlier}old error"), (21, f"{own}new error"), (22, "host systemd[1]: failed"))
    assert parse_errors(output, Process(8, 2050, ("etcd",), {})) == ("new error",)


def test_repeated_errors_are_quoted_once():
    output = logged(
        (10, "cluster ID mismatch"), *((11, f'{{"level":"warn","msg":"failed after {n}ms"}}') for n in range(9))
    )
    assert parse_errors(output) == ("cluster ID mismatch", "failed after 8ms")


def test_long_error_is_cut_in_the_middle():
    (error,) = parse_errors(logged((10, "failed: " * 40 + "the cause")))
    assert (len(error), error.count(" ... ")) == (240, 1)
    assert error.endswith("the cause")


@pytest.mark.parametrize("address", ["http://ada:hunter2@proxy", "ada:hunter2@proxy", "http://ada:hunter2/x@proxy"])
def test_quoted_errors_have_no_password(address):
    (error,) = parse_errors(logged((10, f'invalid proxy address "{address}"')))
    assert "hunter2" not in error


MEMBER = builders.leaderless(0)


@pytest.mark.parametrize(
    "changes",
    [
        {"unit": builders.unit(forced=True)},
        {"unit": builders.unit(fenced=True)},
        {"unit": builders.unit(load="masked")},
        {"unit": replace(builders.unit(), forces=("/etc/etcd/etcd.conf",))},
        {"data": replace(MEMBER.data, crash=Crash("panic: freepages"))},
        {"data": replace(MEMBER.data, error="the WAL is damaged")},
        {"move": Move(("10.0.0.10",), "10.0.1.10", MEMBER.conf)},
        {"machine": builders.machine(0, wrong_owner="/var/lib/etcd/member")},
    ],
    ids=["our force", "fenced", "masked", "manual force", "crash", "damaged", "moved", "wrong owner"],
)
def test_a_member_that_would_not_come_back_unchanged_is_not_restarted(changes):
    member = replace(MEMBER, **changes)
    assert not would_restart_unchanged(member)
    assert (
        "restart"
        not in unknown_cause_problem([builders.leaderless(1), member], has_quorum=False, may_restart=True).remedy
    )


def test_data_that_keeps_changing_does_not_prevent_a_restart():
    assert would_restart_unchanged(replace(MEMBER, data=replace(MEMBER.data, error="it keeps changing", busy=True)))


@pytest.mark.parametrize(("started_with", "is_named"), [("m0", False), ("old", True)])
def test_a_setting_that_a_restart_would_change_is_named(started_with, is_named):
    member = replace(MEMBER, processes=(replace(builders.process(), environ={"ETCD_NAME": started_with}),))
    summary = unknown_cause_problem([member], has_quorum=True, may_restart=True).summary
    assert ("than its configuration has now for: name." in summary) == is_named


def test_the_limits_and_variables_of_the_process_are_shown():
    member = replace(MEMBER, running=RunningEtcd(limits=("cpu.max 1000 100000",), environment={"GOMAXPROCS": "1"}))
    summary = unknown_cause_problem([member], has_quorum=True, may_restart=True).summary
    assert "cpu.max 1000 100000" in summary
    assert "GOMAXPROCS=1" in summary


@pytest.mark.parametrize("shown_by", ["serving_urls", "committing_urls"])
def test_a_member_of_a_quorum_is_not_described_as_leaderless(shown_by):
    member = replace(MEMBER, running=RunningEtcd(**{shown_by: ("http://127.0.0.1:2379",)}))
    summary = unknown_cause_problem([member], has_quorum=True, may_restart=True).summary
    assert "It is part of a quorum" in summary
    assert ("does not serve reliably" in summary) == (shown_by == "serving_urls")
    assert "http://127.0.0.1:2379" in summary


@pytest.mark.parametrize(
    ("outcome", "reason", "expected"),
    [
        (Outcome.ANSWERED, "", "it accepts connections"),
        (Outcome.REJECTED, "bad certificate", "rejected (bad certificate)"),
    ],
)
def test_a_failed_client_url_of_a_quorum_is_named_with_its_result(outcome, reason, expected):
    failed = FailedUrl(builders.client(0), outcome, reason)
    running = RunningEtcd(serving_urls=("http://127.0.0.1:2379",), failed_urls=(failed,))
    [problem] = check_process(replace(MEMBER, running=running), may_restart=True)
    assert problem.code == "client-url-not-serving"
    assert f"{failed.url}: {expected}" in problem.summary


def test_tls_files_that_the_process_has_not_loaded_are_the_cause():
    member = replace(MEMBER, running=RunningEtcd(), certificates=Certificates((), rejected=("peer",)))
    assert [problem.code for problem in check_process(member, may_restart=True)] == ["certificate-not-loaded"]


@pytest.mark.parametrize(
    ("pid", "later", "is_named"),
    [(8, "waiting", True), (7, "waiting", False), (8, "ready to serve client requests", False)],
)
def test_a_cause_is_read_from_a_line_of_any_level_until_it_has_passed(pid, later, is_named, tmp_path):
    locked = '{"level":"info","msg":"db file is flocked by another process, or taking too long"}'
    (tmp_path / "journal").write_text(logged((21, f"host etcd[{pid}]: {locked}"), (22, f"host etcd[8]: {later}")))
    stand_in(tmp_path / "bin", "journalctl", f"cat {tmp_path}/journal")
    _, _, log = LocalShell(tmp_path / "bin", alone=True).run(ERRORS_COMMAND, seconds=30).stdout.partition("\n")
    output = f"{logged()}\n{log}"
    process = Process(8, 2050, ("etcd",), {})
    assert parse_errors(output, process) == ()
    member = replace(MEMBER, activity=Activity(process, logged_causes=parse_causes(output, process)))
    problem = unknown_cause_problem([member], has_quorum=True, may_restart=False)
    assert ("flocked" in problem.summary) is is_named
    assert ("MTU" in problem.remedy) is not is_named
