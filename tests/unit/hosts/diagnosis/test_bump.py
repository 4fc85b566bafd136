"""Whether a survivor has what a revision bump in its database needs."""

from dataclasses import replace

import pytest

from requorum.hosts.diagnosis.bump import can_bump_in_database, find_absent_quorum
from requorum.hosts.facts.marker import line_of
from tests.unit.builders import FIVE, data, facts, machine, names, node, peer


@pytest.mark.parametrize(("is_enabled", "may_switch"), [(False, False), (True, False), (False, True)])
@pytest.mark.parametrize("has_openssl", [True, False])
def test_openssl_is_needed_if_the_sandbox_may_ask_for_a_login(is_enabled, may_switch, has_openssl):
    stored = replace(data(0), db=replace(data(0).db, auth_enabled=is_enabled), may_switch_auth=may_switch)
    survivor = facts(0, data=stored, machine=machine(0, missing=() if has_openssl else ("openssl",)))
    assert can_bump_in_database(survivor) == (has_openssl or not (is_enabled or may_switch))


@pytest.mark.parametrize(
    ("voters", "learners", "away", "is_quorum"),
    [(3, 2, 2, True), (3, 2, 1, False), (0, 0, 2, False), (0, 0, 3, True), (7, 0, 3, True), (1, 0, 1, True)],
)
def test_absent_hosts_are_counted_against_the_old_voters_or_else_all_hosts(voters, learners, away, is_quorum):
    listed = [line_of(node(n), (peer(n),), learner=n >= voters) for n in range(voters + learners)]
    hosts = list(names(*FIVE))
    assert find_absent_quorum(listed, hosts, hosts[away:]) == (hosts[:away] if is_quorum else [])
