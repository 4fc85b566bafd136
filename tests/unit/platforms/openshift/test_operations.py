"""OpenShift masters: what is to be edited and restarted, what is owed, and how a restart is proven."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace
from pathlib import Path
from typing import ClassVar

import pytest

from requorum.changes import Change, ChangeSequence, ClientChange, EditFile, RemoveFile, WriteFile
from requorum.diagnosis import endpoints
from requorum.diagnosis.health import check_no_leftovers
from requorum.diagnosis.rollback import rollback_actions
from requorum.diagnosis.start_failures import start_command
from requorum.diagnosis.verdict import Verdict, diagnose
from requorum.engine.client_host import ClientHost
from requorum.engine.run import Run
from requorum.facts.host import HostFacts, MissingFactError, UnreachableHost, commands
from requorum.facts.runtime import ASIDE, MANIFEST
from requorum.inventory import Inventory, MasterHost, Masters
from requorum.operations.marker import marker_for
from requorum.platforms.openshift import api as master_api
from requorum.platforms.openshift import config as master_config
from requorum.platforms.openshift import facts as openshift_facts
from requorum.platforms.openshift import fixture as live
from requorum.platforms.openshift import operations as openshift_operations
from requorum.platforms.openshift.changes import RestartMaster, SaveOriginal
from requorum.platforms.openshift.facts import Master
from requorum.platforms.openshift.operations import remove_original, roll_back, set_endpoints, was_edited_externally
from tests.unit.builders import answers, deaf, emptied, healthy, inventory, mark, members, name, names, silent, survey
from tests.unit.pods import pod_unit

URLS = {name(n): f"https://10.0.0.{10 + n}:2379" for n in range(3)}


def config(*order: int, by: str = "name") -> str:
    """master-config.yaml that lists these hosts, in this order."""
    lines = [f"  - https://{name(n) if by == 'name' else f'10.0.0.{10 + n}'}:2379  # host {n}\n" for n in order]
    return f"# mine\netcdClientInfo:\n  urls:\n{''.join(lines)}kind: MasterConfig\n"


def on(n: int, text: str, *, found: str = "", **more: object) -> HostFacts:
    """A healthy member on a master with this configuration."""
    was = master_config.parse(found) if found else None
    return replace(healthy(n), master=Master(master_config.parse(text), was, **more))  # type: ignore[arg-type]


def masters(*lost: int) -> Inventory:
    said = inventory(lost=lost)
    return replace(said, masters=Masters(tuple(MasterHost(h.name, h.address, h.ssh) for h in said.etcd.hosts)))


KNOWN = endpoints.host_addresses(masters(), survey(*(on(n, config(0, 1, 2)) for n in range(3))))


def believed(facts: HostFacts, changes: Sequence[Change]) -> HostFacts:
    for change in changes:
        facts = change.after(facts)
    return facts


def parts(changes: list[Change]) -> list[ClientChange]:
    """What is made in one round trip, in its order."""
    (together,) = changes
    assert isinstance(together, ChangeSequence)
    return list(together.changes)


def restarted(changes: Sequence[Change]) -> set[str]:
    return {change.component for change in changes if isinstance(change, RestartMaster)}


def test_it_is_edited_and_later_put_together_again_byte_for_byte() -> None:
    """Comments at the lines that go are not lost: the file as it was found is kept, and edited anew."""
    text = config(1, 0, 2)
    before = on(1, text)
    changes = set_endpoints(before, names(0), URLS, KNOWN, restart=True)
    assert [type(c) for c in parts(changes)] == [WriteFile, WriteFile, SaveOriginal, EditFile]
    alone = believed(before, changes)
    assert alone.master is not None
    assert alone.master.config.text == config(0)
    assert alone.master.pending_restarts == ("api", "controllers")
    assert set_endpoints(alone, names(0), URLS, KNOWN) == []
    whole = believed(alone, set_endpoints(alone, names(0, 1, 2), URLS, KNOWN))
    assert whole.master is not None
    assert whole.master.config.text == text
    assert believed(whole, remove_original(whole, whole=True)).master == replace(whole.master, found=None)
    assert remove_original(whole, whole=False) == []


@pytest.mark.parametrize(
    ("old", "new"),
    [
        ("kind: MasterConfig\n", "kind: MasterConfig\n# ticket 4711\n"),
        ("# mine\n", "# ours\n"),
        ("etcdClientInfo:\n", "etcdClientInfo:\n  certFile: mended.crt\n"),
    ],
    ids=["below", "above", "beside"],
)
def test_what_somebody_else_wrote_meanwhile_stays_and_the_lists_are_as_they_were(old: str, new: str) -> None:
    facts = on(0, config(0).replace(old, new), found=config(1, 0, 2))
    whole = believed(facts, set_endpoints(facts, names(0, 1, 2), URLS, KNOWN)).master
    assert whole is not None
    assert whole.config.text == config(1, 0, 2).replace(old, new)


def test_where_somebody_edited_the_list_itself_its_hosts_have_the_names_that_they_had() -> None:
    facts = on(0, config(0).replace("# host 0", "# mine").replace("urls:", "urls:  # mine"), found=config(1, 0, 2))
    edited = believed(facts, set_endpoints(facts, names(0, 1), URLS, KNOWN)).master
    assert edited is not None
    assert "2379  # mine\n" in edited.config.text
    assert edited.config.urls == ("https://etcd-0.example.com:2379", "https://etcd-1.example.com:2379")


def test_an_abort_knows_whether_somebody_else_has_edited_it() -> None:
    facts = on(0, config(0) + "new: true\n", found=config(0, 1, 2))
    assert was_edited_externally(facts, URLS, KNOWN)
    assert not was_edited_externally(on(0, config(0), found=config(0, 1, 2)), URLS, KNOWN)
    assert not was_edited_externally(on(0, config(0)), URLS, KNOWN)


def test_a_restart_is_owed_also_where_nothing_is_to_be_edited() -> None:
    facts = on(0, config(0))
    changes = set_endpoints(facts, names(0), URLS, KNOWN, restart=True)
    assert [c.path for c in parts(changes) if isinstance(c, WriteFile)] == list(openshift_facts.RESTART_PENDING)
    assert set_endpoints(facts, names(0), URLS, KNOWN) == []


def test_the_abort_puts_it_back() -> None:
    facts = on(0, config(0), found=config(0, 1, 2), pending_restarts=("api", "controllers"))
    changes = roll_back(facts, restarts=False)
    assert believed(facts, changes).master == Master(master_config.parse(config(0, 1, 2)))
    assert [c.path for c in changes if isinstance(c, RemoveFile)] == [
        *openshift_facts.RESTART_PENDING,
        openshift_facts.ORIGINAL,
    ]
    with_quorum = on(0, config(0), found=config(0, 1, 2))  # before the first member was added
    assert restarted(roll_back(with_quorum, restarts=True)) == {"api", "controllers"}
    assert restarted(roll_back(facts, restarts=True)) == set()  # killed between the edit and the restart
    began = replace(facts, master=replace(facts.master, began=("api",)))  # type: ignore[type-var]
    assert restarted(roll_back(began, restarts=True)) == {
        "api"
    }  # killed in the restart: it may run with the edited one
    assert roll_back(on(0, config(0)), restarts=True) == []
    assert roll_back(healthy(0), restarts=True) == []


def test_an_abort_restarts_nothing_that_a_killed_run_had_not_edited() -> None:
    """Without a quorum an API that is restarted stays away."""
    before = on(0, config(0, 1, 2))
    changes = parts(set_endpoints(before, names(0), URLS, KNOWN))
    for killed_after in range(1, len(changes) + 1):
        undone = roll_back(believed(before, changes[:killed_after]), restarts=False)
        assert restarted(undone) == set(), killed_after
        assert believed(believed(before, changes[:killed_after]), undone).master == before.master


@pytest.mark.parametrize("pending_restarts", [("api", "controllers"), ()], ids=["cut off", "of an earlier recovery"])
def test_without_a_quorum_an_abort_restarts_nothing_wherever_it_is_cut_off(pending_restarts: tuple[str, ...]) -> None:
    """It has removed some notes by then; and one that ended without a host has left the file's, which owes nothing."""
    facts = on(0, config(0), found=config(0, 1, 2), pending_restarts=pending_restarts)
    changes = roll_back(facts, restarts=False)
    for cut_after in range(len(changes) + 1):
        now = believed(facts, changes[:cut_after])
        again = roll_back(now, restarts=False)
        assert restarted(again) == set(), cut_after
        assert believed(now, again) == on(0, config(0, 1, 2))


def test_a_restart_in_which_an_abort_was_cut_off_is_made_again() -> None:
    facts = on(0, config(0), found=config(0, 1, 2))
    changes = roll_back(facts, restarts=True)
    for cut_after in range(len(changes)):
        now = believed(facts, changes[:cut_after])
        again = roll_back(now, restarts=True)
        assert restarted(changes[cut_after:]) <= restarted(again), cut_after
        assert believed(now, again) == on(0, config(0, 1, 2))


def test_restarts_only_what_is_owed() -> None:
    facts = on(2, config(0), pending_restarts=("controllers",))
    assert openshift_operations.restart(facts, "api") == []
    assert openshift_operations.restart(facts, "controllers") == [
        RestartMaster(name(2), "controllers", "https://etcd-2.example.com:8443", 8443, "master-restart controllers")
    ]
    with pytest.raises(MissingFactError):
        openshift_operations.restart(healthy(2), "api")


def test_hosts_are_known_by_name_address_and_as_this_one() -> None:
    facts = on(0, config(0, 1, by="address"))
    assert facts.master is not None
    assert endpoints.unknown_urls(name(0), facts.master, KNOWN) == []
    local = replace(facts.master, config=master_config.parse(config(0).replace(name(0), "localhost")))
    assert endpoints.disagreements(name(0), local, frozenset(names(0)), KNOWN) == []
    foreign = replace(facts.master, config=master_config.parse(config(0).replace(name(0), "vip.example.com")))
    assert endpoints.unknown_urls(name(0), foreign, KNOWN) == ["https://vip.example.com:2379"]
    assert endpoints.disagreements(name(0), foreign, frozenset(names(0)), KNOWN) == [
        f"{name(0)}: etcdClientInfo.urls names https://vip.example.com:2379, which is no member",
        f"{name(0)}: etcdClientInfo.urls does not name the member on {name(0)}",
    ]


def test_by_which_names_masters_call_a_host() -> None:
    """As the file was found: a recovery has taken out those that are to join."""
    edited = on(0, config(0), found=config(0, 2, by="address"))
    local = on(1, config(1, 2).replace(name(1), "localhost"))
    assert endpoints.names_used_by_clients(KNOWN, [edited, local, healthy(2)]) == {
        name(0): {"10.0.0.10"}, name(1): set(), name(2): {"10.0.0.12", name(2)},
    }  # fmt: skip


def test_masters_that_agree_owe_nothing() -> None:
    found = diagnose(masters(), survey(*(on(n, config(n, *({0, 1, 2} - {n}))) for n in range(3))))
    assert found.verdict is Verdict.HEALTHY


@pytest.mark.parametrize(
    ("last", "owed"),
    [
        (on(2, config(2)), f"{name(2)}: etcdClientInfo.urls does not name the member on {name(0)}"),
        (on(2, config(0, 1, 2), pending_restarts=("api",)), f"a restart of the api on the master {name(2)}"),
        (on(2, config(0, 1, 2), found=config(2, 0, 1)), f"the master {name(2)} remembers how"),
    ],
)
def test_what_a_killed_run_left_on_a_master_is_owed(last: HostFacts, owed: str) -> None:
    found = diagnose(masters(), survey(on(0, config(0, 1, 2)), on(1, config(0, 1, 2)), last))
    assert found.verdict is Verdict.UNFINISHED
    assert any(owed in line for line in found.proof)
    assert found.path


def test_while_hosts_are_missing_the_found_file_is_no_debt() -> None:
    alone = on(0, config(0), found=config(0, 1, 2))
    api = healthy(0, members(0)).api
    found = diagnose(masters(1, 2), survey(replace(alone, api=api), silent(1), silent(2)))
    assert found.verdict is Verdict.HEALTHY


def test_an_abort_says_so_and_checks_see_an_owed_restart() -> None:

    facts = on(0, config(0), found=config(0, 1, 2), pending_restarts=("api",))
    bears = replace(facts, marker=marker_for(healthy(0), mark()))
    assert "master-config.yaml is put back" in rollback_actions(bears)
    assert any(openshift_facts.pending_path("api") in line for line in check_no_leftovers(facts))


def test_a_host_that_is_no_master_is_not_asked_about_one() -> None:
    assert "master" not in commands("/backup")
    assert "master" not in commands("/backup", again=True)
    assert commands("/backup", is_master=True)["master"] == openshift_facts.COMMAND


def test_what_an_api_lists() -> None:
    listed = '{"items": [{"metadata": {"name": "a", "resourceVersion": "7"}}]}'
    assert master_api.parse_list(listed) == {"a": 7}
    with pytest.raises(ValueError, match="expected a list of ConfigMaps"):
        master_api.parse_list("Unauthorized")


# What a step asks


def run_on(tmp_path: Path, *hosts: HostFacts | UnreachableHost, lost: tuple[int, ...] = ()) -> Run:
    found = Run("checks", masters(*lost), tmp_path, "20261125T000000Z", "ada@desk", 1, ())
    found.survey = survey(*hosts)
    found.diagnosis = diagnose(found.inventory, found.survey)
    return found


def test_what_names_members_and_is_not_edited_is_told(tmp_path: Path) -> None:
    arguments = "kubernetesMasterConfig: {apiServerArguments: {etcd-servers-overrides: ['/events#https://e:2379']}}\n"
    alone = on(0, config(0, 1, 2) + arguments, no_proxy=(".svc", name(1), "10.0.0.12"), missing=("oc",))
    alone = replace(alone, api=healthy(0, members(0)).api)
    asked = live.Masters(run_on(tmp_path, alone, silent(1), silent(2), lost=(1, 2)))
    overrides, proxy = asked.notes(name(0))
    assert "etcd-servers-overrides says /events#https://e:2379" in overrides
    assert "by hand" in overrides
    assert f"NO_PROXY ({' or '.join(openshift_facts.ENVIRONMENT)}) names {name(1)}, 10.0.0.12" in proxy
    assert asked.problems(name(0)) == ["oc is not there: a master needs it"]
    assert [line.partition(" is silent")[0] for line in asked.silence] == [f"the master {name(n)}" for n in (1, 2)]
    assert asked.remaining == names(0)
    assert asked.urls == {name(0): "http://10.0.0.10:2379"}


def test_manifests_that_were_moved_out_with_etcds_are_to_return(tmp_path: Path) -> None:
    """Etcd's alone was named. It is made whole without the others, which a recovery tells of."""
    back = "mv /etc/origin/node/pods-stopped/apiserver.yaml /etc/origin/node/pods/"
    down = replace(on(0, config(0, 1, 2), moved=(back,)), unit=pod_unit(ASIDE))
    assert start_command(down).startswith(f"mv {ASIDE} {MANIFEST} && {back} (")
    asked = live.Masters(run_on(tmp_path, down, healthy(1), healthy(2)))
    (told,) = asked.notes(name(0))
    assert told.endswith(f"before it is moved back: {back}")
    assert asked.problems(name(0)) == []


def test_an_api_that_serves_is_not_restarted_with_certificates_that_have_ended(tmp_path: Path) -> None:
    """With a quorum lost none serves, and etcd comes first."""
    old = "/etc/origin/master/master.etcd-client.crt ended on Dec 19 2026"
    serves, follows = on(0, config(0, 1, 2), ended=(old,)), on(1, config(0, 1, 2))
    (problem,) = live.Masters(run_on(tmp_path, serves, follows, emptied(2))).problems(name(0))
    assert problem.startswith(f"{old}: the API of this master is to be restarted")
    alone = replace(serves, api=deaf(0).api, unit=deaf(0).unit)
    asked = live.Masters(run_on(tmp_path, alone, emptied(1), emptied(2)))
    assert asked.problems(name(0)) == []


def test_nor_is_one_where_a_host_is_only_to_join(tmp_path: Path) -> None:
    """Its member was removed by hand: unfinished. Beside a restart that a force has left owed, etcd comes first again."""
    old = "/etc/origin/master/master.etcd-client.crt ended on Dec 19 2026"
    serves, follows = (replace(on(n, config(0, 1, 2), ended=(old,)), api=answers(n, members(0, 1))) for n in (0, 1))
    run = run_on(tmp_path, serves, follows, emptied(2))
    assert run.diagnosis is not None
    assert (run.diagnosis.verdict, run.diagnosis.joiners) == (Verdict.UNFINISHED, names(2))
    assert len(live.Masters(run).problems(name(0))) == 1
    assert serves.master is not None
    with_pending_restart = replace(serves, master=serves.master.with_pending_restart("api"))
    assert live.Masters(run_on(tmp_path, with_pending_restart, follows, emptied(2))).problems(name(0)) == []


def test_nor_do_ended_certificates_hold_up_a_recovery_that_has_forced(tmp_path: Path) -> None:
    """A master was silent at the force, and is back: nobody could join before its certificates were renewed."""
    old = "/etc/origin/master/admin.kubeconfig ended on Dec 19 2026"
    survivor = replace(on(0, config(0)), api=answers(0, members(0)), marker=mark())
    back = replace(on(2, config(0, 1, 2), ended=(old,)), api=emptied(2).api, unit=emptied(2).unit)
    forced = run_on(tmp_path, replace(survivor, forced_by=mark()), emptied(1), back)
    assert forced.diagnosis is not None
    assert (forced.diagnosis.verdict, forced.diagnosis.joiners) == (Verdict.UNFINISHED, names(1, 2))
    asked = live.Masters(forced)
    assert asked.problems(name(2)) == []
    assert [line.partition(":")[0] for line in asked.notes(name(2))] == [old]
    assert len(live.Masters(run_on(tmp_path, survivor, emptied(1), back)).problems(name(2))) == 1, (
        "marked, and not forced"
    )


def test_a_url_of_nobody_is_a_problem(tmp_path: Path) -> None:
    strange = on(0, config(0).replace(name(0), "vip.example.com"))
    asked = live.Masters(run_on(tmp_path, strange, healthy(1), healthy(2)))
    (problem,) = asked.problems(name(0))
    assert "line 4: it names https://vip.example.com:2379, which is no host of the inventory" in problem
    assert problem.endswith("if it is no member any more, take the url out of that file")
    with pytest.raises(MissingFactError, match="a master"):
        asked.surveyed(name(1))


def test_a_list_that_is_not_edited_is_a_problem(tmp_path: Path) -> None:
    strange = on(0, config(0, 1).replace("- ", "-\n    ", 1))
    (problem,) = live.Masters(run_on(tmp_path, strange, healthy(1), healthy(2))).problems(name(0))
    assert "line 5: expected the urls of etcdClientInfo.urls each behind its dash" in problem
    with pytest.raises(
        MissingFactError, match=r"a configuration that can be edited, found .*, line 5: expected the urls"
    ):
        openshift_operations.set_endpoints(strange, names(1), URLS, KNOWN)


def test_a_master_that_the_inventory_does_not_name_is_told(tmp_path: Path) -> None:
    """It was left with an API that lists from its memory, and nobody said so."""
    found = [replace(facts, machine=replace(facts.machine, is_master=True)) for facts in (healthy(0), healthy(1))]
    run = run_on(tmp_path, *found, healthy(2))
    assert live.Masters(run).unnamed == []
    run.inventory = inventory()
    (told,) = live.Masters(run).unnamed
    assert f"does not name: {name(0)}, {name(1)}. " in told
    assert live.Masters(run).manual_tasks() == [told]


class Asked(live.Masters):
    """Masters whose facts are what they were, and the API and etcd of one with these answers."""

    listed: ClassVar[dict[str, int]] = {"a": 3, "b": 5, "c": 9}
    held: ClassVar[dict[str, int]] = {"a": 3, "b": 7, "d": 8}

    def now(self, client: ClientHost) -> Master:
        return self.surveyed(client.name)

    def _from_memory(self, _: ClientHost) -> dict[str, int]:
        return self.listed

    def _in_etcd(self, _: ClientHost) -> dict[str, int]:
        return self.held


def test_what_an_api_lists_from_its_memory_is_held_against_etcd(tmp_path: Path) -> None:
    run = run_on(tmp_path, *(on(n, config(0, 1, 2)) for n in range(3)))
    assert Asked(run).stale(ClientHost(run, name(0))) == [
        "b: the API lists revision 5, etcd holds 7",
        "c: the API lists revision 9, etcd holds none",
        "d: the API lists revision none, etcd holds 8",
    ]


def test_of_the_masters_before_one_each_component_is_proven_first(tmp_path: Path) -> None:
    """Else what keeps the controllers of one from starting could end those of all, one after the other."""
    run = run_on(tmp_path, on(0, config(0), pending_restarts=("controllers",)), *(on(n, config(0)) for n in (1, 2)))
    last = ClientHost(run, name(2))
    assert Asked(run).unverified_before(last, "controllers") == [name(0)]
    assert Asked(run).unverified_before(last, "api") == []
    assert Asked(run).unverified_before(ClientHost(run, name(0)), "controllers") == [], "its own come now"
