"""What is said of a member that runs and does not serve."""

from __future__ import annotations

from dataclasses import replace

import pytest

from requorum.diagnosis.preflight.running import check_process, unknown_cause_problem
from requorum.facts.machine.process import OpenFile, Process
from requorum.facts.machine.running import FailedUrl, RunningEtcd
from requorum.facts.network.peers import Link, Outcome
from requorum.facts.state.service_log import parse_errors
from tests.unit import builders


@pytest.mark.parametrize(
    ("host", "environment", "is_blamed"),
    [
        ("192.0.2.1", {"HTTPS_PROXY": "proxy:3128"}, True),
        ("192.0.2.1", {"https_proxy": "proxy:3128", "no_proxy": "localhost,192.0.2.10"}, True),
        ("192.0.2.1", {"HTTP_PROXY": "proxy:3128"}, False),
        ("192.0.2.1", {"HTTPS_PROXY": "proxy:3128", "NO_PROXY": "localhost, 192.0.2.0/24"}, False),
        ("a.example.com", {"HTTPS_PROXY": "proxy:3128", "NO_PROXY": ".example.com"}, False),
        ("a.example.com", {"HTTPS_PROXY": "proxy:3128", "NO_PROXY": "ample.com"}, True),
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


@pytest.mark.parametrize("address", ["http://ada:hunter2@proxy", "ada:hunter2@proxy", "http://ada:hunter2/x@proxy"])
def test_quoted_errors_have_no_password(address):
    (error,) = parse_errors(logged((10, f'invalid proxy address "{address}"')))
    assert "hunter2" not in error
