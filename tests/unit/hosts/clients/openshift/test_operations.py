"""OpenShift masters: editing, restarting and rolling them back, the work left pending, and the `masters` fixture."""

from collections.abc import Sequence
from dataclasses import replace
from pathlib import Path
from typing import ClassVar

import pytest

from requorum.hosts.changes.base import ChangeSequence, ClientChange
from requorum.hosts.changes.files import RemoveFile, WriteFile
from requorum.hosts.clients.endpoint_list import SaveOriginal, remove_saved_original
from requorum.hosts.clients.openshift import api as master_api
from requorum.hosts.clients.openshift import config as master_config
from requorum.hosts.clients.openshift import facts as openshift_facts
from requorum.hosts.clients.openshift import fixture as live
from requorum.hosts.clients.openshift import operations as openshift_operations
from requorum.hosts.clients.openshift.changes import RestartMaster
from requorum.hosts.clients.openshift.facts import Master, master_of
from requorum.hosts.clients.openshift.operations import roll_back, set_endpoints
from requorum.hosts.clients.registry import platforms_for
from requorum.hosts.diagnosis import endpoints
from requorum.hosts.diagnosis.client_hosts import check_not_edited_externally
from requorum.hosts.diagnosis.health import check_no_leftovers
from requorum.hosts.diagnosis.verdict.diagnose import diagnose
from requorum.hosts.facts.client_host import with_clients
from requorum.hosts.facts.host import HostFacts
from requorum.hosts.launchers.facts.runtime import ASIDE
from requorum.hosts.operations.marker import marker_for
from requorum.hosts.procedures.abort.rules import rollback_actions
from requorum.hosts.recovery.fixtures.client_host import ClientHost
from requorum.hosts.recovery.run import Run
from requorum.inventory import Inventory, PlainHost
from requorum.run.change import Change
from requorum.run.unknown import MissingFactError, UnreachableHost
from requorum.run.verdict import Verdict
from tests.unit.builders import (
    emptied,
    healthy,
    healthy_api,
    inventory,
    leaderless,
    members,
    name,
    names,
    recovery_marker,
    survey,
    unreachable,
)
from tests.unit.hosts.clients.openshift.master_configs import URLS, config
from tests.unit.local_shell import LocalShell, stand_in
from tests.unit.pods import pod_unit


def on(n: int, text: str, *, found: str = "", **more: object) -> HostFacts:
    """Return a healthy member on a master with this configuration."""
    original = master_config.parse(found) if found else None
    return with_clients(healthy(n), Master(master_config.parse(text), original, **more))  # type: ignore[arg-type]


def masters(*lost: int) -> Inventory:
    declared = inventory(lost=lost)
    return replace(declared, masters=tuple(PlainHost(h.name, h.address, h.ssh) for h in declared.etcd.hosts))


KNOWN = endpoints.host_addresses(masters(), survey(*(on(n, config(0, 1, 2)) for n in range(3))))


def simulated(facts: HostFacts, changes: Sequence[Change]) -> HostFacts:
    for change in changes:
        facts = change.after(facts)
    return facts


def parts(changes: list[Change]) -> list[ClientChange]:
    """Return the changes of a single ChangeSequence, in order."""
    (together,) = changes
    assert isinstance(together, ChangeSequence)
    return list(together.changes)


def restarted(changes: Sequence[Change]) -> set[str]:
    return {change.component for change in changes if isinstance(change, RestartMaster)}


def test_config_is_edited_and_later_restored_byte_for_byte() -> None:
    """Comments on removed lines come back, because later edits start from the saved original."""
    text = config(1, 0, 2)
    before = on(1, text)
    changes = set_endpoints(before, names(0), URLS, KNOWN, restart=True)
    assert [type(c) for c in parts(changes)] == [WriteFile, WriteFile, SaveOriginal, WriteFile]
    alone = simulated(before, changes)
    assert master_of(alone).config.text == config(0)
    assert master_of(alone).pending_restarts == ("api", "controllers")
    assert set_endpoints(alone, names(0), URLS, KNOWN) == []
    whole = simulated(alone, set_endpoints(alone, names(0, 1, 2), URLS, KNOWN))
    assert master_of(whole).config.text == text
    assert master_of(simulated(whole, remove_saved_original(whole.name, master_of(whole)))) == replace(
        master_of(whole), original=None
    )


@pytest.mark.parametrize(
    ("old", "new"),
    [
        ("kind: MasterConfig\n", "kind: MasterConfig\n# ticket 4711\n"),
        ("# mine\n", "# ours\n"),
        ("etcdClientInfo:\n", "etcdClientInfo:\n  certFile: renewed.crt\n"),
    ],
    ids=["below", "above", "next to"],
)
def test_external_edits_are_kept_and_the_lists_restored(old: str, new: str) -> None:
    facts = on(0, config(0).replace(old, new), found=config(1, 0, 2))
    whole = master_of(simulated(facts, set_endpoints(facts, names(0, 1, 2), URLS, KNOWN)))
    assert whole.config.text == config(1, 0, 2).replace(old, new)


def test_hosts_keep_their_original_urls_if_the_list_was_edited_externally() -> None:
    facts = on(0, config(0).replace("# host 0", "# mine").replace("urls:", "urls:  # mine"), found=config(1, 0, 2))
    edited = master_of(simulated(facts, set_endpoints(facts, names(0, 1), URLS, KNOWN)))
    assert "2379  # mine\n" in edited.config.text
    assert edited.config.urls == ("https://etcd-0.example.com:2379", "https://etcd-1.example.com:2379")


def test_external_edit_is_detected() -> None:
    facts = on(0, config(0) + "new: true\n", found=config(0, 1, 2))
    assert [one.code for one in check_not_edited_externally(facts, URLS, KNOWN)] == ["abort-client-edited"]
    assert not check_not_edited_externally(on(0, config(0), found=config(0, 1, 2)), URLS, KNOWN)
    assert not check_not_edited_externally(on(0, config(0)), URLS, KNOWN)


def test_restart_can_be_recorded_without_an_edit() -> None:
    facts = on(0, config(0))
    changes = set_endpoints(facts, names(0), URLS, KNOWN, restart=True)
    assert [c.path for c in parts(changes) if isinstance(c, WriteFile)] == list(Master.restart_files.values())
    assert set_endpoints(facts, names(0), URLS, KNOWN) == []


def test_abort_restores_the_master() -> None:
    facts = on(0, config(0), found=config(0, 1, 2), pending_restarts=("api", "controllers"))
    changes = roll_back(facts, restarts=False)
    assert master_of(simulated(facts, changes)) == Master(master_config.parse(config(0, 1, 2)))
    assert [c.path for c in changes if isinstance(c, RemoveFile)] == [
        *Master.restart_files.values(),
        openshift_facts.ORIGINAL,
    ]
    with_quorum = on(0, config(0), found=config(0, 1, 2))  # before the first member was added
    assert restarted(roll_back(with_quorum, restarts=True)) == {"api", "controllers"}
    assert restarted(roll_back(facts, restarts=True)) == set()  # killed between the edit and the restart
    began = with_clients(facts, replace(master_of(facts), began=("api",)))
    assert restarted(roll_back(began, restarts=True)) == {"api"}  # killed during the restart
    assert roll_back(on(0, config(0)), restarts=True) == []
    assert roll_back(healthy(0), restarts=True) == []


def test_abort_restarts_nothing_that_a_killed_run_had_not_edited() -> None:
    """An API server does not start again without quorum."""
    before = on(0, config(0, 1, 2))
    changes = parts(set_endpoints(before, names(0), URLS, KNOWN))
    for killed_after in range(1, len(changes) + 1):
        undone = roll_back(simulated(before, changes[:killed_after]), restarts=False)
        assert restarted(undone) == set(), killed_after
        assert master_of(simulated(simulated(before, changes[:killed_after]), undone)) == master_of(before)


@pytest.mark.parametrize(
    "pending_restarts", [("api", "controllers"), ()], ids=["interrupted", "from an earlier recovery"]
)
def test_interrupted_abort_without_quorum_restarts_nothing(pending_restarts: tuple[str, ...]) -> None:
    """It may have removed some pending restarts already. And an earlier recovery may have left a saved original without any."""
    facts = on(0, config(0), found=config(0, 1, 2), pending_restarts=pending_restarts)
    changes = roll_back(facts, restarts=False)
    for interrupted_after in range(len(changes) + 1):
        now = simulated(facts, changes[:interrupted_after])
        again = roll_back(now, restarts=False)
        assert restarted(again) == set(), interrupted_after
        assert simulated(now, again) == on(0, config(0, 1, 2))


def test_resumed_abort_repeats_an_interrupted_restart() -> None:
    facts = on(0, config(0), found=config(0, 1, 2))
    changes = roll_back(facts, restarts=True)
    for interrupted_after in range(len(changes)):
        now = simulated(facts, changes[:interrupted_after])
        again = roll_back(now, restarts=True)
        assert restarted(changes[interrupted_after:]) <= restarted(again), interrupted_after
        assert simulated(now, again) == on(0, config(0, 1, 2))


def test_restart_only_if_pending() -> None:
    facts = on(2, config(0), pending_restarts=("controllers",))
    assert openshift_operations.restart(facts, "api") == []
    assert openshift_operations.restart(facts, "controllers") == [
        RestartMaster(name(2), "controllers", "https://etcd-2.example.com:8443", 8443, "master-restart controllers")
    ]
    with pytest.raises(MissingFactError):
        openshift_operations.restart(healthy(2), "api")


def test_hosts_are_recognised_by_name_address_or_localhost() -> None:
    facts = on(0, config(0, 1, by="address"))
    assert endpoints.unknown_urls(name(0), master_of(facts), KNOWN) == []
    local = replace(master_of(facts), config=master_config.parse(config(0).replace(name(0), "localhost")))
    assert endpoints.disagreements(name(0), local, frozenset(names(0)), KNOWN) == []
    foreign = replace(master_of(facts), config=master_config.parse(config(0).replace(name(0), "vip.example.com")))
    assert endpoints.unknown_urls(name(0), foreign, KNOWN) == ["https://vip.example.com:2379"]
    problems = endpoints.disagreements(name(0), foreign, frozenset(names(0)), KNOWN)
    assert {one.code for one in problems} == {"client-endpoints-differ"}
    assert [one.headline for one in problems] == [
        f"{name(0)}: etcdClientInfo.urls lists https://vip.example.com:2379, which is not a member.",
        f"{name(0)}: etcdClientInfo.urls does not list the member on {name(0)}.",
    ]


def test_names_that_masters_use_for_a_host() -> None:
    """They come from the original file, because the recovery has removed the hosts that will join."""
    edited = on(0, config(0), found=config(0, 2, by="address"))
    local = on(1, config(1, 2).replace(name(1), "localhost"))
    assert endpoints.names_used_by_clients(KNOWN, [edited, local, healthy(2)]) == {
        name(0): {"10.0.0.10"}, name(1): set(), name(2): {"10.0.0.12", name(2)},
    }  # fmt: skip


def test_correct_endpoints_leave_nothing_pending() -> None:
    found = diagnose(masters(), survey(*(on(n, config(n, *({0, 1, 2} - {n}))) for n in range(3))))
    assert found.verdict is Verdict.HEALTHY


@pytest.mark.parametrize(
    ("last", "pending"),
    [
        (on(2, config(2)), f"{name(2)}: etcdClientInfo.urls does not list the member on {name(0)}."),
        (on(2, config(0, 1, 2), pending_restarts=("api",)), f"{name(2)}: A restart of the API server is pending."),
        (on(2, config(0, 1, 2), found=config(2, 0, 1)), f"{name(2)}: A recovery saved {Master.original_path}"),
    ],
)
def test_leftovers_of_a_killed_run_are_pending(last: HostFacts, pending: str) -> None:
    found = diagnose(masters(), survey(on(0, config(0, 1, 2)), on(1, config(0, 1, 2)), last))
    assert found.verdict is Verdict.UNFINISHED
    assert any(pending in line for line in found.proof)
    assert found.may_continue


def test_saved_original_is_not_pending_while_hosts_are_missing() -> None:
    alone = on(0, config(0), found=config(0, 1, 2))
    api = healthy(0, members(0)).api
    found = diagnose(masters(1, 2), survey(replace(alone, api=api), unreachable(1), unreachable(2)))
    assert found.verdict is Verdict.HEALTHY


def test_abort_lists_the_file_and_checks_report_the_pending_restart() -> None:
    facts = on(0, config(0), found=config(0, 1, 2), pending_restarts=("api",))
    marked = replace(facts, marker=marker_for(healthy(0), recovery_marker()))
    assert f"Restore {master_config.PATH}." in rollback_actions(marked)
    assert any(openshift_facts.pending_path("api") in problem.summary for problem in check_no_leftovers(facts))


def test_only_listed_masters_are_surveyed_as_masters() -> None:
    without, with_masters = platforms_for(inventory())[0], platforms_for(masters())[0]
    assert without.command(name(0), again=False) == without.command(name(0), again=True) == ""
    assert with_masters.command(name(0), again=False) == openshift_facts.COMMAND
    assert with_masters.command(name(0), again=True) == openshift_facts.AGAIN


def test_service_list_is_parsed() -> None:
    listed = '{"items": [{"metadata": {"name": "a", "resourceVersion": "7"}}]}'
    assert master_api.parse_list(listed) == {"a": 7}
    with pytest.raises(ValueError, match="expected a list of Services"):
        master_api.parse_list("Unauthorized")


# The fixture


def run_on(
    tmp_path: Path, *hosts: HostFacts | UnreachableHost, lost: tuple[int, ...] = (), mode: str = "checks"
) -> Run:
    found = Run(mode, masters(*lost), tmp_path, "20261125T000000Z", "ada@desk", 1, ())
    found.survey = survey(*hosts)
    found.diagnosis = diagnose(found.inventory, found.survey)
    return found


def test_settings_that_list_members_and_are_not_edited_are_noted(tmp_path: Path) -> None:
    arguments = "kubernetesMasterConfig: {apiServerArguments: {etcd-servers-overrides: ['/events#https://e:2379']}}\n"
    alone = on(0, config(0, 1, 2) + arguments, no_proxy=(".svc", name(1), "10.0.0.12"), missing=("oc",))
    alone = replace(alone, api=healthy(0, members(0)).api)
    fixture = live.Masters(run_on(tmp_path, alone, unreachable(1), unreachable(2), lost=(1, 2)))
    overrides, proxy = fixture.notes(name(0))
    assert "etcd-servers-overrides is set to /events#https://e:2379" in overrides
    assert "by hand" in overrides
    assert f"NO_PROXY in {' or '.join(openshift_facts.ENVIRONMENT)} lists {name(1)}, 10.0.0.12" in proxy
    assert [problem.summary for problem in fixture.problems(name(0))] == ["The master lacks oc."]
    assert [line.partition(" is unreachable")[0] for line in fixture.unreachable_notes] == [
        f"The master {name(n)}" for n in (1, 2)
    ]
    assert fixture.remaining == names(0)
    assert fixture.urls == {name(0): "http://10.0.0.10:2379"}


def test_moved_master_manifests_are_reported_with_etcds(tmp_path: Path) -> None:
    """etcd can be recovered without them, so they get a note instead of a problem."""
    back = "mv /etc/origin/node/pods-stopped/apiserver.yaml /etc/origin/node/pods/"
    down = replace(on(0, config(0, 1, 2), moved=(back,)), unit=pod_unit(ASIDE))
    fixture = live.Masters(run_on(tmp_path, down, healthy(1), healthy(2)))
    (note,) = fixture.notes(name(0))
    assert note.endswith(f"Move it back:\n  {back}")
    assert fixture.problems(name(0)) == []


def test_serving_api_is_not_restarted_with_expired_certificates(tmp_path: Path) -> None:
    """Without quorum no API server is serving, and recovering etcd comes first."""
    old = "/etc/origin/master/master.etcd-client.crt expired on Dec 19 2026"
    serves, follows = on(0, config(0, 1, 2), expired=(old,)), on(1, config(0, 1, 2))
    (problem,) = live.Masters(run_on(tmp_path, serves, follows, emptied(2))).problems(name(0))
    assert problem.code == "master-certificate-expired"
    assert problem.summary.startswith(old)
    alone = replace(serves, api=leaderless(0).api, unit=leaderless(0).unit)
    fixture = live.Masters(run_on(tmp_path, alone, emptied(1), emptied(2)))
    assert fixture.problems(name(0)) == []


def test_expired_certificates_also_block_a_plain_join(tmp_path: Path) -> None:
    """The member was removed by hand. But if a forced start has left a restart pending, etcd comes first again."""
    old = "/etc/origin/master/master.etcd-client.crt expired on Dec 19 2026"
    serves, follows = (
        replace(on(n, config(0, 1, 2), expired=(old,)), api=healthy_api(n, members(0, 1))) for n in (0, 1)
    )
    run = run_on(tmp_path, serves, follows, emptied(2))
    assert run.diagnosis is not None
    assert (run.diagnosis.verdict, run.diagnosis.joiners) == (Verdict.UNFINISHED, names(2))
    assert len(live.Masters(run).problems(name(0))) == 1
    with_pending_restart = with_clients(serves, master_of(serves).with_pending_restart("api"))
    assert live.Masters(run_on(tmp_path, with_pending_restart, follows, emptied(2))).problems(name(0)) == []


def test_expired_certificates_do_not_block_a_recovery_that_has_forced(tmp_path: Path) -> None:
    """A master that was unreachable at the forced start is back. Its certificates must not keep every host from joining."""
    old = "/etc/origin/master/admin.kubeconfig expired on Dec 19 2026"
    survivor = replace(on(0, config(0)), api=healthy_api(0, members(0)), marker=recovery_marker())
    back = replace(on(2, config(0, 1, 2), expired=(old,)), api=emptied(2).api, unit=emptied(2).unit)
    forced = run_on(tmp_path, replace(survivor, forced_by=recovery_marker()), emptied(1), back)
    assert forced.diagnosis is not None
    assert (forced.diagnosis.verdict, forced.diagnosis.joiners) == (Verdict.UNFINISHED, names(1, 2))
    fixture = live.Masters(forced)
    assert fixture.problems(name(2)) == []
    assert [line.partition(". ")[0] for line in fixture.notes(name(2))] == [old]
    assert len(live.Masters(run_on(tmp_path, survivor, emptied(1), back)).problems(name(2))) == 1, (
        "it has a marker, but was not forced"
    )


def test_unknown_endpoint_is_a_problem(tmp_path: Path) -> None:
    strange = on(0, config(0).replace(name(0), "vip.example.com"))
    fixture = live.Masters(run_on(tmp_path, strange, healthy(1), healthy(2)))
    (problem,) = fixture.problems(name(0))
    assert "line 4, lists https://vip.example.com:2379, which is not a host of the inventory" in problem.summary
    assert problem.remedy.endswith("If it is no longer a member, remove the URL from the file.")
    with pytest.raises(MissingFactError, match="a master"):
        fixture.surveyed(name(1))


def test_list_that_cannot_be_edited_is_a_problem(tmp_path: Path) -> None:
    strange = on(0, config(0, 1).replace("- ", "-\n    ", 1))
    (problem,) = live.Masters(run_on(tmp_path, strange, healthy(1), healthy(2))).problems(name(0))
    assert problem.code == "master-config-not-editable"
    assert "line 5: expected" in problem.summary
    assert "etcdClientInfo.urls" in problem.summary
    with pytest.raises(MissingFactError, match=r"a configuration that can be edited, found .*, line 5: expected"):
        openshift_operations.set_endpoints(strange, names(1), URLS, KNOWN)


def test_master_missing_from_the_inventory_is_noted(tmp_path: Path) -> None:
    """Otherwise its API server would keep serving a stale cache unnoticed."""
    found = [replace(facts, machine=replace(facts.machine, is_master=True)) for facts in (healthy(0), healthy(1))]
    run = run_on(tmp_path, *found, healthy(2))
    assert live.Masters(run).unlisted_notes == []
    run.inventory = inventory()
    (note,) = live.Masters(run).unlisted_notes
    assert f"in the inventory: {name(0)}, {name(1)}. " in note
    assert live.Masters(run).manual_tasks() == [note]


class FakeMasters(live.Masters):
    """Masters whose facts never change, with fixed revisions in the watch cache and in etcd."""

    cached: ClassVar[dict[str, int]] = {"a": 3, "b": 5, "c": 9}
    stored: ClassVar[dict[str, int]] = {"a": 3, "b": 7, "d": 8}

    def now(self, client: ClientHost) -> Master:
        return self.surveyed(client.name)

    def _cached_revisions(self, _: ClientHost) -> dict[str, int]:
        return self.cached

    def _stored_revisions(self, _: ClientHost) -> dict[str, int]:
        return self.stored


def test_watch_cache_is_compared_with_etcd(tmp_path: Path) -> None:
    run = run_on(tmp_path, *(on(n, config(0, 1, 2)) for n in range(3)))
    [problem] = FakeMasters(run).check_watch_cache(ClientHost(run, name(0)))
    assert problem.code == "master-cache-stale"
    assert problem.remedy.endswith("\n  master-restart api")
    assert problem.summary.splitlines()[1:] == [
        "b: revision 5 in the cache, 7 in etcd",
        "c: revision 9 in the cache, none in etcd",
        "d: revision none in the cache, 8 in etcd",
    ]


def test_each_component_is_verified_on_earlier_masters_first(tmp_path: Path) -> None:
    """Otherwise a fault that keeps one master's controllers from starting could take them down on every master in turn."""
    run = run_on(tmp_path, on(0, config(0), pending_restarts=("controllers",)), *(on(n, config(0)) for n in (1, 2)))
    last = ClientHost(run, name(2))
    assert FakeMasters(run).unverified_before(last, "controllers") == [name(0)]
    assert FakeMasters(run).unverified_before(last, "api") == []
    [problem] = FakeMasters(run).check_restart_order(last, "controllers")
    assert (problem.code, problem.host) == ("master-not-restarted", name(0))
    assert FakeMasters(run).unverified_before(ClientHost(run, name(0)), "controllers") == [], "its own restart is next"


def test_moved_manifest_is_reported_with_the_command_that_restores_it(tmp_path: Path) -> None:
    command = "mv /root/apiserver.yaml /etc/origin/node/pods/"
    fixture = live.Masters(
        run_on(tmp_path, on(0, config(0, 1, 2), moved=(command,)), on(1, config(0, 1, 2)), healthy(2))
    )
    [problem] = fixture.check_manifests(name(0))
    assert (problem.code, problem.remedy) == ("master-manifest-moved", f"Move it back:\n  {command}")
    assert fixture.check_manifests(name(1)) == []


def test_refused_write_is_reported_with_the_reason(tmp_path: Path) -> None:
    run = run_on(tmp_path, *(on(n, config(0, 1, 2)) for n in range(3)), mode="recovery")
    run.remotes = {name(0): LocalShell(stand_in(tmp_path / "bin", "oc", "echo 'exceeded quota' >&2; exit 1"))}
    [problem] = live.Masters(run).check_writes(ClientHost(run, name(0)))
    assert (problem.code, problem.host) == ("master-write-failed", name(0))
    assert problem.summary.endswith("cannot write with quorum: exceeded quota")
