"""Why a member does not start or cannot reach its peers. Its data is blamed only if there is evidence against it."""

from dataclasses import replace

import pytest

from requorum.etcd.storage.data_dir import Crash, Trial, unreadable
from requorum.etcd.tls.certificates import Certificates
from requorum.hosts.diagnosis.preflight.links import check_links
from requorum.hosts.diagnosis.preflight.start_failures import check_peer_urls, describe_unusable_data
from requorum.hosts.diagnosis.preflight.stopped import exit_problem
from requorum.hosts.facts.network.addresses import Move
from requorum.hosts.facts.network.peers import Outcome
from tests.unit.builders import conf, data, healthy, leaderless, name, names, peer, stopped
from tests.unit.hosts.diagnosis.preflight.certified_hosts import host, leaf
from tests.unit.hosts.diagnosis.verdict.leaderless_members import running
from tests.unit.hosts.runtimes.data_only_hosts import in_container
from tests.unit.made_certificates import OTHER

ON_LOOPBACK = conf(0, ETCD_LISTEN_PEER_URLS="http://127.0.0.1:2380")


@pytest.mark.parametrize(
    ("member", "is_refused"),
    [
        (healthy(0), False),
        (replace(healthy(0), move=Move(("10.0.9.10",), "10.0.0.10", ON_LOOPBACK)), True),
        (leaderless(0), True),
        (stopped(0), True),
    ],
    ids=["serving", "serving at a new address", "leaderless", "stopped"],
)
def test_a_member_must_listen_at_its_peer_url_unless_it_already_serves_there(member, is_refused):
    problems = check_peer_urls(replace(member, conf=ON_LOOPBACK))
    assert [(problem.code, problem.host) for problem in problems] == [("peer-url-mismatch", name(0))] * is_refused


@pytest.mark.parametrize(("member", "is_refused"), [(stopped(0), False), (leaderless(0), True)])
def test_another_peer_port_is_blamed_only_after_a_start(member, is_refused):
    """A proxy may translate the port."""
    behind_proxy = replace(member, conf=conf(0, ETCD_LISTEN_PEER_URLS="http://0.0.0.0:12380"))
    assert [problem.code for problem in check_peer_urls(behind_proxy)] == ["peer-url-mismatch"] * is_refused


def test_the_operator_is_given_the_listed_peer_url_for_settings_that_requorum_cannot_edit():
    listed = data(0).members
    elsewhere = data(0, (replace(listed[0], peer_urls=(peer(7),)), *listed[1:]))
    [problem] = check_peer_urls(in_container(stopped(0, elsewhere)))
    assert problem.code == "peer-url-mismatch"
    assert peer(7) in problem.remedy


def test_members_with_different_cas_are_named_instead_of_the_network():
    hosts = []
    for n, tls in enumerate((host(0, leaf(0)), host(1, leaf(1, "other"), OTHER))):
        hosts.append(
            replace(running(n, outcome=Outcome.REJECTED), conf=tls.conf, certificates=tls.certificates, data=None)
        )
    assert [problem.code for problem in check_links(names(0, 1), hosts)] == ["peer-certificate-untrusted"] * 2


def test_tls_files_that_a_peer_has_not_loaded_are_named_instead_of_the_network():
    target = replace(running(1), certificates=Certificates((), rejected=("peer",)))
    problems = check_links(names(0), [running(0, outcome=Outcome.REJECTED), target])
    assert [(problem.code, problem.host) for problem in problems] == [("certificate-not-loaded", name(1))]


@pytest.mark.parametrize(
    ("stored", "finding"),
    [
        (replace(data(0), crash=Crash("panic: freepages")), "Its data is at fault: panic: freepages"),
        (data(0, error="the WAL is damaged"), "Its data is at fault: the WAL is damaged"),
        (unreadable("the connection dropped", unread=True), "Nothing shows that its data is at fault."),
        (replace(data(0, error="it keeps changing"), busy=True), "Nothing shows that its data is at fault."),
        (data(0), "Nothing shows that its data is at fault."),
        (replace(data(0), trial=Trial(obstacle="no sandbox")), "A copy could not be tested: no sandbox."),
        (replace(data(0), trial=Trial(has_started=True)), "the cause is outside the data."),
    ],
    ids=["crash", "damaged", "unread", "busy", "intact", "untested", "copy starts"],
)
def test_a_replacement_is_advised_only_if_the_data_is_at_fault(stored, finding):
    problem = exit_problem(stopped(0, stored), "etcd exited with status 2.")
    assert (problem.code, problem.host) == ("member-exits", name(0))
    assert problem.summary.startswith("etcd exited with status 2.")
    assert problem.summary.endswith(finding)
    assert ("replaced" in problem.remedy) == finding.startswith("Its data is at fault")


@pytest.mark.parametrize(("is_predicted", "claim"), [(True, "etcd cannot start"), (False, "etcd crashes")])
def test_a_predicted_crash_is_not_stated_as_an_observed_one(is_predicted, claim):
    stored = replace(data(0), crash=Crash("a snapshot is missing", is_predicted=is_predicted))
    assert describe_unusable_data(stopped(0, stored)).startswith(claim)
