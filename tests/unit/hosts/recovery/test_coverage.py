"""A check is skipped, and does not vanish, on the hosts that it cannot read."""

from dataclasses import replace
from pathlib import Path

import pytest

from requorum.hosts.diagnosis.verdict.diagnose import diagnose
from requorum.hosts.facts.host import HostFacts
from requorum.hosts.recovery.coverage import UNREACHABLE, describe_left_out, missing_quorum, unreadable_hosts
from requorum.hosts.recovery.fixtures.cluster import Cluster
from requorum.hosts.recovery.roles import Role
from requorum.hosts.recovery.run import Run
from requorum.plugin import ALWAYS, ANSWERS, LOST
from requorum.run.unknown import UnreachableHost
from requorum.run.verdict import Verdict
from tests.unit.builders import emptied, healthy, inventory, name, stopped

GONE = UnreachableHost(name(2), "no route", "")


def run(folder: Path, *hosts: HostFacts | UnreachableHost) -> Run:
    survey = {facts.name: facts for facts in hosts}
    return Run("checks", inventory(), folder, "run", "op@here", 1, (), survey, diagnosis=diagnose(inventory(), survey))


@pytest.mark.parametrize("role", [Role.REACHED, Role.MEMBERS])
def test_an_unreachable_host_is_listed(tmp_path: Path, role: Role) -> None:
    assert unreadable_hosts(run(tmp_path, healthy(0), healthy(1), GONE), role) == {name(2): UNREACHABLE}
    assert unreadable_hosts(run(tmp_path, healthy(0), healthy(1), healthy(2)), role) == {}


def test_a_host_that_refuses_the_login_is_not_called_unreachable_or_unhealthy(tmp_path: Path) -> None:
    refusing = [UnreachableHost(name(number), "no key is accepted", "", alive=True) for number in range(3)]
    reasons = unreadable_hosts(run(tmp_path, healthy(0), healthy(1), refusing[2]), Role.REACHED)
    assert reasons == {name(2): "the host responds, but could not be surveyed"}
    assert missing_quorum(run(tmp_path, *refusing), ANSWERS) == "no member is known to be healthy"


def test_a_stopped_member_is_listed_only_for_checks_that_query_it(tmp_path: Path) -> None:
    found = run(tmp_path, healthy(0), healthy(1), stopped(2))
    assert unreadable_hosts(found, Role.MEMBERS) == {name(2): "its member is not healthy"}
    assert unreadable_hosts(found, Role.REACHED) == {}


def test_clients_that_the_cluster_does_not_have_are_not_listed(tmp_path: Path) -> None:
    found = run(tmp_path, healthy(0), healthy(1), GONE)
    assert [unreadable_hosts(found, role) for role in (Role.MASTERS, Role.FLANNEL, Role.CLIENT_HOSTS)] == [{}, {}, {}]


def test_a_master_that_the_inventory_does_not_list_is_listed(tmp_path: Path) -> None:
    master = replace(healthy(0), machine=replace(healthy(0).machine, is_master=True))
    [(host, reason)] = unreadable_hosts(run(tmp_path, master, healthy(1), healthy(2)), Role.MASTERS).items()
    assert (host, "`masters:`" in reason) == (name(0), True)


def test_only_checks_that_need_quorum_are_skipped_without_it(tmp_path: Path) -> None:
    lost = run(tmp_path, stopped(0), emptied(1), emptied(2))
    assert [missing_quorum(lost, when) for when in (ANSWERS, ALWAYS, LOST)] == ["no member is healthy", "", ""]
    lost.diagnosis = replace(lost.current_diagnosis, verdict=Verdict.UNFINISHED, down=True)
    assert [missing_quorum(lost, when) for when in (ANSWERS, ALWAYS)] == ["no member is healthy", ""]
    assert missing_quorum(run(tmp_path, healthy(0), healthy(1), GONE), ANSWERS) == ""


def test_a_comparison_lists_the_hosts_that_it_left_out(tmp_path: Path) -> None:
    cluster = Cluster(run(tmp_path, healthy(0), stopped(1), GONE))
    assert describe_left_out(cluster) == f"{name(2)} could not be included"
    assert describe_left_out(cluster, lambda facts: facts.api.is_healthy).startswith(f"{name(1)}, {name(2)} ")
