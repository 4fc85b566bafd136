"""Client-only hosts: their roles, the work pending on them, and that they do not influence the verdict."""

from dataclasses import replace
from pathlib import Path

import pytest

from requorum.audit.journal.file import Journal
from requorum.hosts.changes.base import ClientChange
from requorum.hosts.changes.model import HostModel
from requorum.hosts.changes.service import StartEtcd
from requorum.hosts.clients.endpoint_list import remove_saved_original
from requorum.hosts.clients.flannel import operations as flannel_operations
from requorum.hosts.clients.flannel.facts import SERVED, UNKNOWN, Flannel
from requorum.hosts.clients.flannel.fixture import FlannelHosts
from requorum.hosts.clients.openshift import config as master_config
from requorum.hosts.clients.openshift import operations as master_operations
from requorum.hosts.clients.openshift.facts import Master, master_of
from requorum.hosts.clients.openshift.fixture import Masters as MastersFixture
from requorum.hosts.diagnosis.client_hosts import add_client_hosts
from requorum.hosts.diagnosis.endpoints import host_addresses
from requorum.hosts.diagnosis.health import check_no_pending_restarts
from requorum.hosts.diagnosis.marker import member_lines
from requorum.hosts.diagnosis.preflight.hosts import not_root
from requorum.hosts.diagnosis.verdict.diagnose import diagnose
from requorum.hosts.facts import marker as markers
from requorum.hosts.facts.client_host import ClientHostFacts, ClientMachine, with_clients
from requorum.hosts.facts.host import HostFacts
from requorum.hosts.facts.marker import Marker
from requorum.hosts.operations.marker import remove_marker, write_force_marker
from requorum.hosts.procedures.abort.rules import plan_rollback
from requorum.hosts.recovery.fixtures.client_host import ClientHost
from requorum.hosts.recovery.locks import refuse_if_locked
from requorum.hosts.survey.clients import ClientHostSurveyor
from requorum.hosts.survey.describe import describe_host
from requorum.remote import Output
from requorum.remote.control_lock import LockedError
from requorum.remote.lock import HostLock
from requorum.run.change import Change
from requorum.run.executor import Executor
from requorum.run.unknown import MissingFactError, UnreachableHost
from requorum.run.verdict import Verdict
from tests.unit.builders import (
    emptied,
    facts,
    healthy,
    inventory,
    leaderless,
    name,
    names,
    recovery_marker,
    survey,
    unreachable,
)
from tests.unit.hosts.clients.flannel.flannel_hosts import MINE, keys
from tests.unit.hosts.clients.openshift.master_configs import URLS, config
from tests.unit.hosts.diagnosis.masters_and_nodes import (
    LOST,
    M0,
    M1,
    NODE,
    NUMBERS,
    SILENT,
    THREE,
    a_master,
    a_node,
    apart,
    at_rest,
    client_machine,
    forced,
    run_on,
    seen,
)

KNOWN = host_addresses(apart(), THREE)


# The verdict


@pytest.mark.parametrize(
    "hosts",
    [
        THREE,
        LOST,
        survey(healthy(0), unreachable(1), healthy(2)),
        survey(leaderless(0), unreachable(1), unreachable(2)),
        survey(leaderless(0), leaderless(1), emptied(2)),
        survey(unreachable(0), unreachable(1), unreachable(2)),
    ],
    ids=["healthy", "lost", "degraded", "unproven", "restartable", "all unreachable"],
)
@pytest.mark.parametrize("client_hosts", [at_rest(), SILENT], ids=["reached", "unreachable"])
def test_client_hosts_do_not_influence_verdict_or_membership(
    hosts: dict[str, HostFacts | UnreachableHost], client_hosts: dict[str, ClientHostFacts | UnreachableHost]
) -> None:
    alone = diagnose(inventory(), hosts)
    found = add_client_hosts(apart(), hosts, client_hosts, diagnose(apart(), hosts))
    assert replace(found, proof=()) == replace(alone, proof=())
    assert found.proof[: len(alone.proof)] == alone.proof
    assert not set(NUMBERS) & {*found.members, *found.others, *found.joiners, *found.missing, found.survivor}


def test_unreachable_client_hosts_are_reported() -> None:
    proof = seen(THREE, at_rest() | {M1: SILENT[M1], NODE: SILENT[NODE]}).proof
    for host, entry in zip((M1, NODE), proof[-2:], strict=True):
        assert entry.splitlines() == [
            f"The client-only host {host} is unreachable: no route to host.",
            "is it switched on?",
            "Rerun this command when the host is back, to update its etcd endpoints.",
        ]


# Pending work


@pytest.mark.parametrize(
    ("host", "pending"),
    [
        (a_master(M1, 1, 2), f"{M1}: etcdClientInfo.urls does not list the member on {name(0)}"),
        (a_master(M1, 1, 2, 0, pending_restarts=("api",)), f"{M1}: A restart of the API server is pending."),
        (a_master(M1, 1, 2, 0, found=(0, 1, 2)), f"{M1}: A recovery saved {Master.original_path}"),
        (a_node(0, 1), f"{NODE}: FLANNEL_ETCD_ENDPOINTS does not list the member on {name(2)}"),
        (a_node(0, 1, 2, pending_restarts=("flanneld",)), f"{NODE}: A restart of flanneld is pending."),
    ],
)
def test_pending_work_makes_a_healthy_cluster_unfinished_but_not_a_lost_one(
    host: ClientHostFacts, pending: str
) -> None:
    found = seen(THREE, at_rest() | {host.name: host})
    assert found.verdict is Verdict.UNFINISHED
    assert found.acts
    assert any(pending in line for line in found.proof)
    assert seen(LOST, at_rest() | {host.name: host}).verdict is Verdict.LOST


def test_saved_original_is_not_pending_while_etcd_hosts_are_missing() -> None:
    alone = survey(healthy(0, healthy(0).members[:1]), unreachable(1), unreachable(2))
    found = seen(alone, {M0: a_master(M0, 0, found=(0, 1, 2)), NODE: a_node(0, found=(2, 0, 1))}, lost=(1, 2))
    assert found.verdict is Verdict.HEALTHY


@pytest.mark.parametrize(
    ("machine", "other"),
    [
        ({"machine_id": "machine-1", "boot_id": "boot-1"}, name(1)),
        ({"hostname": M1}, M1),
        ({"hostname": "etcd-2"}, "etcd-2"),
    ],
)
def test_two_names_for_one_machine_are_refused(machine: dict[str, object], other: str) -> None:
    found = seen(THREE, at_rest() | {M0: replace(a_master(M0, 0, 1, 2), machine=client_machine(M0, **machine))})
    assert (found.verdict, found.may_continue) == (Verdict.UNPROVEN, False)
    assert M0 in found.proof[-1]
    assert other in found.proof[-1]
    assert M0 in found.advice[-1]


def test_login_without_root_is_refused_before_confirmation() -> None:
    """This applies only if there is work to do. Any user may inspect a healthy cluster."""
    client_hosts = at_rest() | {M1: replace(a_master(M1, 1, 2, 0), machine=ClientMachine(1000, M1, "m1", "b1"))}
    found = seen(LOST, client_hosts)
    assert (found.verdict, found.may_continue, found.acts) == (Verdict.LOST, False, False)
    assert found.problems == (not_root(M1),)
    assert "`sudo: true`" in found.advice[-1]
    assert seen(THREE, client_hosts).verdict is Verdict.HEALTHY
    assert seen(THREE, client_hosts).may_continue


# Hosts that were unreachable at the forced start


def test_host_unreachable_at_the_force_needs_a_restart_once_it_is_back() -> None:
    """Its endpoints are correct, but its API server may have cached objects that the survivor never had."""
    hosts = forced(M1)
    assert seen(hosts, at_rest() | {M1: SILENT[M1]}).verdict is Verdict.HEALTHY
    back = seen(hosts, at_rest())
    assert back.verdict is Verdict.UNFINISHED
    assert f"{M1} was unreachable when a new cluster was forced on {name(0)}" in back.proof[-1]
    gone = add_client_hosts(inventory(), hosts, {}, diagnose(inventory(), hosts))  # dropped from the inventory
    assert gone.verdict is Verdict.HEALTHY
    assert "is not in this inventory. Restart its etcd clients by hand" in gone.proof[-1]


def test_survivor_records_unreachable_hosts_until_each_is_reached() -> None:
    def left(facts: HostFacts, *reached: str, whole: bool = True) -> HostFacts:
        for change in remove_marker(facts, whole=whole, reached=reached):
            facts = change.after(facts)
        return facts

    facts = healthy(0)
    marker = replace(recovery_marker(), members=member_lines(facts), unseen=(M1, NODE))
    for change in write_force_marker(facts, marker):
        facts = change.after(facts)
    assert facts.forced_by == marker
    assert not facts.has_removable_force_marker
    assert left(facts) == facts  # still unreachable, or dropped from the inventory
    assert left(facts, M1).forced_by == replace(marker, unseen=(NODE,))
    assert left(facts, M1, NODE).forced_by is None
    assert left(facts, M1, NODE, whole=False).forced_by == replace(marker, unseen=())


def test_older_marker_has_no_unreachable_hosts() -> None:
    text = recovery_marker().text().replace(',\n  "unseen": []', "")
    assert "unseen" not in text
    assert markers.parse(text) == recovery_marker()


# Roles, locks and descriptions


def test_roles(tmp_path: Path) -> None:
    with_flannel = with_clients(a_master(M0, 0, 1, 2), *a_node(0).clients.values())
    run = run_on(tmp_path, LOST, {M0: with_flannel, M1: SILENT[M1], NODE: a_node(0, 1, 2)})
    assert run.hosts("masters") == (M0,)
    assert run.hosts("flannel") == (M0, NODE)
    assert run.hosts("client hosts") == (M0, NODE)
    assert run.hosts("inventory") == (*names(0, 1, 2), M0, M1, NODE)
    for role in (
        "reached",
        "affected",
        "others",
        "joiners",
        "members",
        "final members",
        "marked",
        "ca hosts",
        "has certificate requests",
    ):
        assert not set(run.hosts(role)) & set(NUMBERS), role
    assert run.unreachable_client_hosts == (M1,)
    assert run.marker.unseen == (M1,)


def test_lock_on_a_client_host_blocks_a_second_run(tmp_path: Path) -> None:
    held = HostLock("aaa 7 9 2026-11-05T03:00:00Z r1 ada@desk", alive=True, busy=False)
    run = run_on(tmp_path, THREE, at_rest() | {NODE: replace(a_node(0, 1, 2), lock=held)})
    with pytest.raises(LockedError, match=f"in progress on {NODE}: run r1 by ada@desk"):
        refuse_if_locked(run, "")
    refuse_if_locked(run, "r1")
    run.client_hosts = {NODE: replace(a_node(0, 1, 2), lock=replace(held, alive=False, busy=True))}
    with pytest.raises(LockedError, match=f"still running on {NODE}"):
        refuse_if_locked(run, "")


def test_survey_is_described() -> None:
    assert ("etcd", "none (client-only host)") in describe_host(a_node(0))
    assert ("Flannel", f"flanneld is active and lists https://{name(0)}:2379") in describe_host(a_node(0))
    assert describe_host(SILENT[M0]) == (("unreachable", "no route to host"), ("next", "is it switched on?"))
    assert (
        "was forced",
        f"by recovery {recovery_marker().recovery}; unreachable then and not restarted since: {M1}",
    ) in describe_host(forced(M1)[name(0)])
    assert len(check_no_pending_restarts(a_master(M0, 0, pending_restarts=("api", "controllers")))) == 2
    [pending] = check_no_pending_restarts(a_node(0, pending_restarts=("flanneld",)))
    assert pending.code == "client-restart-pending"


# Changes


def simulated(facts: ClientHostFacts, changes: list[Change]) -> ClientHostFacts:
    for change in changes:
        assert isinstance(change, ClientChange)
        facts = change.after(facts)
    return facts


def test_master_is_edited_restarted_and_restored_as_on_an_etcd_host() -> None:
    before = a_master(M1, 1, 2, 0)
    alone = simulated(before, master_operations.set_endpoints(before, names(0), URLS, KNOWN, restart=True))
    assert alone.clients == a_master(M1, 0, found=(1, 2, 0), pending_restarts=("api", "controllers")).clients
    (restart,) = master_operations.restart(alone, "api")
    assert "master-restart api" in restart.describe()
    assert f"--server=https://{M1}:8443" in restart.script()
    back = simulated(alone, master_operations.set_endpoints(alone, names(0, 1, 2), URLS, KNOWN))
    for component in ("api", "controllers"):
        back = simulated(back, master_operations.restart(back, component))  # type: ignore[arg-type]
    assert simulated(back, remove_saved_original(back.name, master_of(back))) == before
    assert simulated(alone, master_operations.roll_back(alone, restarts=False)) == before


def test_flannel_is_edited_and_restored_as_on_an_etcd_host() -> None:
    before = a_node(2, 0, 1, keys=SERVED, leases=(MINE,))
    alone = simulated(before, flannel_operations.set_endpoints(before, names(0), URLS, KNOWN, restart=True))
    assert (
        alone.clients
        == a_node(
            0, found=(2, 0, 1), keys=SERVED, leases=(MINE,), saved_leases=(MINE,), pending_restarts=("flanneld",)
        ).clients
    )
    assert simulated(alone, flannel_operations.roll_back(alone, restarts=False)) == before


def test_every_client_on_a_host_is_rolled_back_masters_first(tmp_path: Path) -> None:
    edited = with_clients(a_master(M0, 0, found=(0, 1, 2)), *a_node(0, found=(2, 0, 1)).clients.values())
    changes = ClientHost(run_on(tmp_path, LOST, {M0: edited}), M0).roll_back()
    assert [change.writes for change in changes if change.writes] == [Master.path, Flannel.path]
    assert simulated(edited, changes) == with_clients(a_master(M0, 0, 1, 2), *a_node(2, 0, 1).clients.values())


def test_plan_rejects_an_etcd_change_on_a_client_host(tmp_path: Path) -> None:
    model = HostModel({}, client_hosts={M0: a_master(M0, 0, 1, 2, pending_restarts=("api",))})
    executor = Executor({}, Journal(tmp_path / "journal.jsonl"), "s", model=model, alive=lambda: True)
    executor.apply(master_operations.restart(model.client_hosts[M0], "api"))
    assert check_no_pending_restarts(model.client_hosts[M0]) == []
    with pytest.raises(RuntimeError, match=f"{M0} does not run etcd"):
        executor.apply([StartEtcd(M0, facts(0).unit.runtime)])


# The fixtures


def test_localhost_is_not_a_member_on_a_client_host(tmp_path: Path) -> None:
    local = config(0, 1, 2).replace(name(1), "localhost")
    here = with_clients(a_master(M0, 0), Master(master_config.parse(local), missing=("oc",)))
    masters = MastersFixture(run_on(tmp_path, LOST, {M0: replace(here, machine=client_machine(M0, uid=1000))}))
    missing, root, unknown = masters.problems(M0)
    assert (missing.code, missing.summary) == ("master-missing-file", "The master lacks oc.")
    assert root == not_root(M0)
    assert unknown.code == "client-unknown-endpoint"
    assert "lists https://localhost:2379," in unknown.summary


def test_leases_of_a_client_host_come_from_the_survivor(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    class Survivor:
        def run(self, script: str, **_: object) -> Output:
            assert "prefix=/net\n" in script
            return Output(0, keys(MINE), "")

    run = run_on(tmp_path, LOST, {NODE: a_node(0, 1, 2, keys=UNKNOWN, saved_leases=(MINE,))})
    flannel, node = FlannelHosts(run), ClientHost(run, NODE)
    monkeypatch.setattr(ClientHostSurveyor, "again", lambda self, facts, *names: facts)
    run.remotes[name(0)] = Survivor()  # type: ignore[assignment]
    found = Flannel.of(flannel.facts(node))
    assert found is not None
    assert (found.keys, found.leases) == (SERVED, (MINE,))
    assert flannel.lost_leases(node) == []
    assert flannel.problems(node) == []


def test_host_unreachable_in_the_survey_is_not_queried(tmp_path: Path) -> None:
    run = run_on(tmp_path, forced(M1), {M0: a_master(M0, 0, 1, 2), M1: SILENT[M1]})
    with pytest.raises(MissingFactError, match="unreachable during the survey"):
        _ = ClientHost(run, M1).surveyed
    assert ClientHost(run, M1).was_unreachable
    assert not ClientHost(run, M0).was_unreachable


# Abort


def test_abort_lists_client_files_and_is_refused_for_an_unreachable_host() -> None:
    found = markers.Baseline("active", "enabled", fenced=False, data=True, written=True, conf=leaderless(0).conf.sha256)
    here: Marker = replace(recovery_marker(), found=found, members=())
    hosts = survey(leaderless(0, marker=here), emptied(1), emptied(2))
    there = at_rest() | {M0: a_master(M0, 0, found=(0, 1, 2)), NODE: a_node(0, found=(2, 0, 1))}
    rollback_plan = plan_rollback(apart(), hosts, there)
    assert rollback_plan.actions[-2:] == (
        f"{M0}: Restore /etc/origin/master/master-config.yaml.",
        f"{NODE}: Restore /etc/sysconfig/flanneld.",
    )
    assert rollback_plan.hosts == (name(0),)
    assert [one.code for one in rollback_plan.problems] == ["abort-member-list-unknown"], "the marker has no members"
    refused = plan_rollback(apart(), hosts, there | {M1: SILENT[M1]})
    assert (refused.problems[-1].code, refused.problems[-1].host) == ("abort-client-unreachable", M1)
    assert "no route to host" in refused.problems[-1].summary
    assert f"Bring up {M1}, then abort again" in refused.advice[-1]
    assert not refused.acts
    exchanged = plan_rollback(
        apart(), hosts, there | {M0: replace(a_master(M0, 0), machine=client_machine(M0, hostname=M1))}
    )
    assert any(M0 in problem.headline and M1 in problem.headline for problem in exchanged.problems)
    assert not exchanged.acts


def test_read_only_file_system_of_a_client_host(tmp_path: Path) -> None:
    read_only = replace(a_master(M0, 0, 1, 2), machine=client_machine(M0, unwritable=("/etc/origin/master",)))
    run = run_on(tmp_path, LOST, at_rest() | {M0: read_only})
    [problem] = ClientHost(run, M0).problems
    assert (problem.code, problem.headline) == ("client-read-only", f"{M0}: /etc/origin/master is not writable.")
    assert ClientHost(run, M1).problems == []
