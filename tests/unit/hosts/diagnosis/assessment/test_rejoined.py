"""A quorum that emptied members have restored is given up only if the survivor has all that it acknowledged."""

from dataclasses import replace
from unittest.mock import Mock

import pytest

from requorum.hosts.diagnosis.assessment.rejoined import find_rejoined_voters, is_about_to_serve
from requorum.hosts.diagnosis.verdict.diagnose import diagnose
from requorum.hosts.recovery.joins.stale_members import check_no_data_returned
from tests.unit.builders import (
    CRASHED,
    FIVE,
    STARTING,
    data,
    emptied,
    inventory,
    machine,
    members,
    name,
    names,
    recovery_marker,
    stopped,
    survey,
)
from tests.unit.hosts.diagnosis.assessment.kubeadm_nodes import kubeadm

SAMPLES = {80: (2, 7)}


def survivor(listed=None, marker=None, **more):
    return kubeadm(stopped(0, data(0, listed, last=(3, 100), samples=SAMPLES, **more), marker=marker))


def voter(n=2, listed=None, **more):
    """Return a member that has voted with an empty WAL in term 3."""
    on_disk = data(n, listed, **{"last": (3, 100), "samples": SAMPLES, **more})
    return stopped(n, replace(on_disk, log=replace(on_disk.log, empty_vote_term=3)))


@pytest.mark.parametrize(
    ("hosts", "rejoined"),
    [
        ([survivor(), voter()], names(2)),
        ([survivor(), voter(commit=100)], names(2)),
        ([survivor(marker=recovery_marker()), voter()], names(2)),
        ([survivor(members(*FIVE)), voter(1, members(*FIVE)), voter(2, members(*FIVE))], names(1, 2)),
        ([survivor(), voter(1), voter(2)], names(1, 2)),
        ([stopped(0, survivor().data), voter()], names(2)),
    ],
    ids=["one of three", "all committed", "resumed recovery", "two of five", "two of three", "without Kubernetes"],
)
def test_voters_whose_writes_the_survivor_has_are_found(hosts, rejoined):
    found = find_rejoined_voters(hosts)
    assert (found.survivor.name, tuple(facts.name for facts in found.hosts)) == (name(0), rejoined)


@pytest.mark.parametrize(
    "hosts",
    [
        pytest.param([survivor(), voter(1), voter(2, last=(3, 101), commit=101)], id="they have committed alone"),
        pytest.param([survivor(members(0, 2)), voter(2, members(0, 2))], id="second member of a new cluster"),
        pytest.param([survivor(members(0, 1, 2, 3, learners=[2])), voter()], id="learner"),
        pytest.param([survivor(), voter(cluster=7)], id="other cluster"),
        pytest.param([survivor(), voter(samples={80: (2, 8)})], id="different committed entry"),
        pytest.param([survivor(), voter(last=(3, 101), commit=101)], id="later commit"),
        pytest.param([survivor(), voter(last=(4, 100))], id="commit of a later leader"),
        pytest.param([survivor(members(*FIVE)), voter(1), voter(2, cluster=7)], id="only one of two qualifies"),
        pytest.param([survivor(), stopped(1), voter()], id="two members have kept their data"),
        pytest.param([survivor(error="bad"), voter()], id="damaged survivor"),
        pytest.param([survivor(marker=replace(recovery_marker(), forces=False)), voter()], id="recovery with quorum"),
    ],
)
def test_any_other_quorum_is_not_given_up(hosts):
    assert find_rejoined_voters(hosts) is None


@pytest.mark.parametrize(("last", "codes"), [(100, []), (101, ["verdict-changed"])])
def test_two_rejoined_voters_are_compared_again_before_the_forced_start(last, codes):
    def diagnosed(commit):
        return diagnose(
            inventory(), survey(survivor(), kubeadm(voter(1)), kubeadm(voter(2, last=(3, commit), commit=commit)))
        )

    cluster = Mock(reached=[], diagnosis=diagnosed(100), diagnose_again=lambda: diagnosed(last))
    assert [problem.code for problem in check_no_data_returned(cluster)] == codes


@pytest.mark.parametrize(("state", "expected"), [(STARTING, True), (CRASHED, False)])
def test_node_that_has_created_its_directory_is_about_to_serve_only_while_etcd_runs(state, expected):
    facts = replace(emptied(2, state), machine=machine(2, has_wal=False, data_entries=("member",)))
    assert is_about_to_serve(kubeadm(facts), voters=3) is expected


@pytest.mark.parametrize(
    "facts",
    [
        pytest.param(emptied(2, STARTING), id="not a control plane"),
        pytest.param(kubeadm(emptied(2, STARTING, marker=recovery_marker())), id="part of a recovery"),
    ],
)
def test_no_other_emptied_host_is_awaited(facts):
    assert not is_about_to_serve(facts, voters=3)
