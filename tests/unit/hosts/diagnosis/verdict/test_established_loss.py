"""The loss is "None" beside unread hosts only if Raft's rules establish that."""

from dataclasses import replace

import pytest

from requorum.etcd.storage.data_dir import unreadable
from requorum.hosts.diagnosis.verdict.data_loss import with_missing_evidence, with_outvoted_hosts
from requorum.hosts.diagnosis.verdict.diagnose import diagnose
from requorum.run.loss import NO_LOSS
from tests.unit.builders import (
    THREE,
    data,
    facts,
    healthy_api,
    inventory,
    members,
    names,
    node,
    stopped,
    survey,
    unreachable,
)

LISTED = members(*THREE)
UNHEARD = (*LISTED[:2], replace(LISTED[2], client_urls=()))


def serving(n, listed=LISTED):
    return facts(n, api=healthy_api(n, listed))


def voting_blank(disk):
    return replace(disk, log=replace(disk.log, blank_vote_term=2))


@pytest.mark.parametrize(
    ("kept", "extent"),
    [
        ((serving(0), serving(1)), "none"),
        ((stopped(0), stopped(1)), "none"),
        ((stopped(0, replace(data(0, UNHEARD), announced=frozenset({node(2)}))), stopped(1, data(1, UNHEARD))), "none"),
        ((stopped(0, data(0, UNHEARD)), stopped(1, data(1, UNHEARD))), "unknown"),
        ((serving(0, UNHEARD), serving(1, UNHEARD)), "unknown"),
        ((serving(0, LISTED[:2]), serving(1, LISTED[:2])), "unknown"),
        ((serving(0), replace(serving(1), live_data=voting_blank(data(1)))), "unknown"),
        ((serving(0), replace(serving(1), live_data=unreadable("slow", unread=True))), "unknown"),
        ((stopped(0), unreachable(1)), "unknown"),
    ],
)
def test_a_majority_vouches_only_for_a_member_that_has_taken_part_in_it(kept, extent):
    hosts = survey(*kept, unreachable(2))
    loss = with_outvoted_hosts(with_missing_evidence(NO_LOSS, hosts), inventory(), hosts, names(0, 1))
    assert loss.assess(()).extent == extent


def force(size, survivor):
    lost = range(1, size)
    diagnosis = diagnose(inventory(size, lost=lost), survey(stopped(0, survivor), *map(unreachable, lost)))
    assert diagnosis.acts
    return diagnosis.possible_loss.assess(())


def test_one_of_two_voters_has_every_write():
    pair = data(0, members(0, 1))
    assert force(2, pair).extent == "none"
    assert force(2, voting_blank(pair)).extent == "unknown"


def test_a_forced_start_records_what_a_returned_voter_is_compared_with():
    loss = force(3, data(0))
    forced = loss.forced
    assert (loss.extent, forced.term, forced.index, forced.is_only_doubt) == ("unknown", 2, 100, True)
    assert (set(forced.voters), forced.read) == (set(map(node, THREE)), (node(0),))
    assert force(3, voting_blank(data(0))).forced is None
