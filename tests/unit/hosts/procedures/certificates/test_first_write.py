"""Only the certificates that the first write needs are issued before it."""

from dataclasses import replace

import pytest

from requorum.hosts.diagnosis.unfinished_repairs import PostponedRepairs
from requorum.hosts.diagnosis.verdict.postponed import PostponedWork, with_postponed
from requorum.hosts.facts.host import HostFacts
from requorum.hosts.facts.pki.ca import Ca
from requorum.hosts.facts.pki.certificate_requests import CertificateRequests
from requorum.hosts.operations.marker import marker_for
from requorum.hosts.plugin.postponing import JOIN, find_subject
from requorum.hosts.procedures.quota.procedure import FreeSpace
from requorum.plugin.steps.definition import ATTRIBUTE
from requorum.plugin.steps.failure import Failure
from runbook.certificates import test_certificates, test_expiring_certificates, test_wrong_certificates
from tests.unit.builders import emptied, healthy, leaderless, name, names, stopped
from tests.unit.hosts.procedures.certificates.renewals import ALL_EXPIRING, renewal
from tests.unit.hosts.procedures.certificates.tls_runs import KEY, run_for, use_tls, valid  # noqa: F401
from tests.unit.hosts.procedures.quota.full_members import full
from tests.unit.made_certificates import files

REQUESTED = CertificateRequests(True, (("peer", "x"),), untouched=True)


def after_renewal(*hosts: HostFacts) -> list[HostFacts]:
    """Return these hosts with the marker of a renewal that began while they served."""
    marker = renewal().marker
    return [replace(facts, marker=marker_for(healthy(n), marker)) for n, facts in enumerate(hosts)]


@pytest.mark.parametrize(
    ("states", "ca"),
    [
        ((leaderless, emptied, emptied), KEY),
        ((healthy, healthy, emptied), KEY),
        ((full, full, full), KEY),
        ((stopped, stopped, stopped), Ca()),
    ],
    ids=["lost quorum", "a member to replace", "a full quota", "stopped members, and the CA's key is gone"],
)
def test_a_failed_renewal_is_not_repeated_in_an_outage(states, ca: Ca, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(FreeSpace, "details", lambda _: {})  # It reads the databases.
    hosts = [replace(state(n), issuing=REQUESTED) for n, state in enumerate(states)]
    run = run_for(*after_renewal(*hosts), faulty=ALL_EXPIRING, ca=ca)
    assert (run.acts, run.orders(), len(run.current_diagnosis.plan(PostponedRepairs).tasks)) == (True, [], 1)
    assert run.hosts(test_wrong_certificates.faulty_certificates) == ()
    assert run.hosts(test_expiring_certificates.expiring_certificates) == ()


def test_a_certificate_that_the_renewal_has_broken_is_still_replaced() -> None:
    hosts = after_renewal(leaderless(0), emptied(1), emptied(2))
    run = run_for(*hosts, faulty={**ALL_EXPIRING, 0: files(valid(0), key="other")})
    assert (run.acts, run.hosts(test_wrong_certificates.faulty_certificates)) == (True, names(0))


def test_only_the_survivor_gets_certificates_before_the_forced_start() -> None:
    faulty = {0: files(valid(1)), 1: files(valid(0)), 2: files(None)}
    roles = (
        test_wrong_certificates.faulty_certificates,
        test_certificates.certified_early,
        test_certificates.certified_late,
    )
    run = run_for(leaderless(0), emptied(1), emptied(2), faulty=faulty)
    assert [run.hosts(role) for role in roles] == [names(0), (), names(1, 2)]


@pytest.mark.parametrize("states", [(leaderless, emptied, emptied), (healthy, healthy, emptied)])
def test_a_failure_to_certify_a_joiner_leaves_only_that_host_out(states) -> None:
    run = run_for(*(state(n) for n, state in enumerate(states)), faulty={2: files(None)})
    failure = Failure("action", "rolled back", name(2), "a signature", ("openssl failed",), ())
    late = getattr(test_certificates.test_issue_joiner_certificates, ATTRIBUTE)
    early = getattr(test_wrong_certificates.test_replace_certificates, ATTRIBUTE)
    assert (find_subject(run, late, name(2), failure), find_subject(run, early, name(0), failure)) == (JOIN, "")


@pytest.mark.parametrize("faulty", [0, 2])
def test_stopped_members_start_without_one_that_cannot_be_certified(faulty: int) -> None:
    run = run_for(stopped(0), stopped(1), stopped(2), faulty={1: files(valid(0)), faulty: files(valid(1))})
    step = getattr(test_wrong_certificates.test_replace_certificates, ATTRIBUTE)
    failure = Failure("action", "state unknown", name(faulty), "a signature", ("openssl failed",), ())
    assert find_subject(run, step, name(faulty), failure) == JOIN

    run.diagnosis = with_postponed(run.current_diagnosis, PostponedWork(name(faulty), JOIN, ""), run.inventory)
    assert set(run.diagnosis.to_start) == set(names(0, 1, 2)) - {name(faulty)}
    assert run.diagnosis.survivor in run.diagnosis.to_start
    assert find_subject(run, step, name(1), failure) == "", "one member is no majority"


def test_a_member_is_needed_if_another_voter_has_lost_its_data() -> None:
    run = run_for(stopped(0), stopped(1), emptied(2), faulty={1: files(valid(0))})
    step = getattr(test_wrong_certificates.test_replace_certificates, ATTRIBUTE)
    failure = Failure("action", "state unknown", name(1), "a signature", ("openssl failed",), ())
    assert (name(1) in run.current_diagnosis.to_start, find_subject(run, step, name(1), failure)) == (True, "")
