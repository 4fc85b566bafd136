"""The confirmation lists what is still to happen, and nothing else."""

import hashlib
import re
from dataclasses import replace
from pathlib import Path

import pytest

from requorum.audit.journal.records import VerdictGiven
from requorum.hosts.clients.ansible.facts import RECORD_NAME, Original, read
from requorum.hosts.clients.openshift import config as master_config
from requorum.hosts.clients.openshift.facts import Master
from requorum.hosts.clients.registry import platforms_for
from requorum.hosts.diagnosis.marker import member_lines
from requorum.hosts.diagnosis.verdict.diagnose import diagnose
from requorum.hosts.facts.client_host import with_clients
from requorum.hosts.facts.host import HostFacts
from requorum.hosts.facts.marker import Baseline
from requorum.hosts.procedures import inspection
from requorum.hosts.recovery.run import Run
from requorum.inventory import Inventory, PlainHost
from requorum.plugin.output import confirm
from requorum.plugin.output.confirm import NotConfirmedError, confirmation_text, resurvey_if_stale
from requorum.plugin.output.layout import flatten
from requorum.remote.lock import HostLock
from requorum.run.unknown import UnreachableHost
from tests.unit.builders import (
    THREE,
    data,
    emptied,
    facts,
    healthy,
    healthy_api,
    inventory,
    leaderless,
    member,
    members,
    name,
    recovery_marker,
    stopped,
    survey,
    unreachable,
)


@pytest.mark.parametrize(("before", "passed"), [((0, 1, 2), True), ((0,), False)], ids=["passed", "ahead"])
def test_the_point_of_no_return_of_an_unfinished_recovery(
    tmp_path: Path, before: tuple[int, ...], passed: bool
) -> None:
    """It has passed if the member list differs from the one in the recovery marker."""
    found = replace(recovery_marker(), members=member_lines(healthy(0, members(*before))))
    alone = replace(healthy(0, members(0)), marker=found)
    run = Run("recovery", inventory(), tmp_path, "20261125T000000Z", "ada@desk", 1, ())
    run.survey = survey(alone, emptied(1, marker=recovery_marker()), emptied(2, marker=recovery_marker()))
    run.diagnosis = diagnose(run.inventory, run.survey)
    text = flatten(confirmation_text(run))
    assert ("The point of no return has passed" in text) == passed, text
    assert ("--abort rolls back" in text) != passed, text


def test_correcting_a_peer_url_is_a_point_of_no_return(tmp_path: Path) -> None:
    """A member that was forced by hand can be listed at localhost. An abort cannot undo the correction."""
    forced = replace(member(0), peer_urls=("http://localhost:2380",))
    text = confirmation(tmp_path, healthy(0, (forced,)), emptied(1), emptied(2))
    assert f"The point of no return is correcting the peer URL of {name(0)} in the member list" in flatten(text)


def test_only_new_members_have_their_data_moved_aside(tmp_path: Path) -> None:
    """A stopped member of a cluster with quorum is started with its data."""
    all_ = members(*THREE)
    text = confirmation(
        tmp_path, replace(healthy(0, all_), marker=recovery_marker()), stopped(1, data(1, all_)), emptied(2)
    )
    assert f"Rejoin: {name(2)}. Old data there will be moved aside, never deleted." in flatten(text)
    assert f"Rejoin: {name(1)}. Already in the member list. etcd will start with the data" in flatten(text)


def confirmation(folder: Path, *hosts: HostFacts | UnreachableHost, chosen: Inventory | None = None) -> str:
    chosen = chosen or inventory()
    run = Run("recovery", chosen, folder, "20261125T000000Z", "ada@desk", 1, (), platforms=platforms_for(chosen))
    run.survey = survey(*hosts)
    run.diagnosis = diagnose(run.inventory, run.survey)
    if run.inventory.ansible_inventory:
        run.local_state.put(read(run.inventory.ansible_inventory, folder))
    return confirmation_text(run)


LOST = (leaderless(0), emptied(1), emptied(2))
DEAD = HostLock("aaa 7 9 2026-11-05T03:00:00Z r1 ada@desk", alive=False, busy=False)


class FakeRun(Run):
    """A run whose surveys are given in advance."""

    later: tuple[HostFacts | UnreachableHost, ...]
    surveys = 0

    def examine(self) -> None:
        self.surveys += 1
        self.set_survey(*self.later)

    def set_survey(self, *hosts: HostFacts | UnreachableHost) -> None:
        self.survey = survey(*hosts)
        self.diagnosis = diagnose(self.inventory, self.survey)
        self.adopt_recovery()


@pytest.fixture(autouse=True)
def _fake_surveys(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(inspection, "examine", lambda run, may_go_ahead: FakeRun.examine(run))


def confirmed_run(
    tmp_path: Path, *hosts: HostFacts | UnreachableHost, later: tuple[HostFacts | UnreachableHost, ...]
) -> FakeRun:
    run = FakeRun("recovery", inventory(), tmp_path, "r2", "bob@desk", 1, ())
    run.set_survey(*hosts)
    run.later = later
    return run


def test_a_fresh_survey_is_not_repeated(tmp_path: Path) -> None:
    run = confirmed_run(tmp_path, *LOST, later=LOST)
    resurvey_if_stale(run)
    assert run.surveys == 0


def test_a_stale_survey_is_repeated_after_the_confirmation(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """The name may be typed an hour later. If members have come back, fencing them could cost the quorum."""
    monkeypatch.setattr(confirm, "FRESH_SECONDS", -1.0)
    run = confirmed_run(tmp_path, *LOST, later=LOST)
    resurvey_if_stale(run)
    assert run.surveys == 1
    assert [one.verdict for one in verdicts(run)] == ["lost"]
    both = members(*THREE)
    run = confirmed_run(tmp_path, *LOST, later=(healthy(0, both), healthy(1, both), emptied(2)))
    with pytest.raises(
        NotConfirmedError, match=r"has changed since you confirmed\.\nThe verdict is now degraded\."
    ) as refused:
        resurvey_if_stale(run)
    assert refused.value.advice == "Run the same command again. It will survey the hosts and ask again."


def verdicts(run: Run) -> list[VerdictGiven]:
    return [e.record for e in run.journal.entries() if isinstance(e.record, VerdictGiven)]


def test_an_abandoned_lock_causes_another_survey(tmp_path: Path) -> None:
    """Its run may have continued without a connection. Here it forced the cluster, and one host joined."""
    seen = tuple(replace(facts, lock=DEAD) for facts in LOST)
    two = members(0, 1)
    joined = (
        healthy(0, two, marker=recovery_marker()),
        healthy(1, two, marker=recovery_marker()),
        emptied(2, marker=recovery_marker()),
    )
    with pytest.raises(NotConfirmedError, match="now unfinished.\nRecovery 20261105-0300 is now in progress"):
        resurvey_if_stale(confirmed_run(tmp_path, *seen, later=joined))
    run = confirmed_run(tmp_path, *seen, later=seen)
    resurvey_if_stale(run)
    assert run.surveys == 1


def test_a_different_ssh_error_does_not_void_the_confirmation(tmp_path: Path) -> None:
    """A host without power first times out, and a moment later has no route."""
    baseline = Baseline("active", "enabled", fenced=False, data=True, written=True, conf=LOST[0].conf.sha256)
    found = replace(recovery_marker(), members=member_lines(LOST[0]), found=baseline)
    marked = [replace(facts, marker=found, lock=DEAD) for facts in LOST[:2]]
    run = FakeRun("abort", inventory(lost=(2,)), tmp_path, "r2", "bob@desk", 1, ())
    run.set_survey(*marked, unreachable(2))
    assert run.acts
    run.later = (*marked, replace(unreachable(2), reason="no answer from 10.0.0.12 port 22 in 10 s"))
    resurvey_if_stale(run)
    assert run.surveys == 1


def test_a_recovery_that_started_meanwhile_voids_the_confirmation(tmp_path: Path) -> None:
    seen = tuple(replace(facts, lock=DEAD) for facts in LOST)
    marked = tuple(replace(facts, marker=recovery_marker()) for facts in LOST)
    with pytest.raises(NotConfirmedError, match="Recovery 20261105-0300 is now in progress"):
        resurvey_if_stale(confirmed_run(tmp_path, *seen, later=marked))


def item(text: str, label: str) -> str:
    """Return the unwrapped text of the first item with this label; empty if there is none."""
    found = re.search(rf"^{label}(.*(?:\n +.*)*)", text, re.MULTILINE)
    return flatten(found[1]) if found else ""


@pytest.mark.parametrize(
    ("hosts", "keep_tail", "is_none"),
    [(LOST, True, False), (LOST, False, False), ((healthy(0), healthy(1), emptied(2)), True, True)],
    ids=["lost", "lost, and uncommitted entries are dropped", "quorum"],
)
def test_the_confirmation_shows_the_possible_data_loss(
    tmp_path: Path, hosts: tuple[HostFacts, ...], keep_tail: bool, is_none: bool
) -> None:
    """After a loss of quorum it is never "none": writes that only the lost members had cannot be counted."""
    chosen = inventory()
    chosen = replace(chosen, etcd=replace(chosen.etcd, keep_tail=keep_tail))
    shown = item(confirmation(tmp_path, *hosts, chosen=chosen), "Data loss:")
    assert shown == flatten(diagnose(chosen, survey(*hosts)).loss)
    assert shown.lower().startswith("none") == is_none
    assert shown.startswith("Possible") != is_none
    assert ("keep_tail: false" in shown) != keep_tail


def test_the_confirmation_is_in_short_sentences_and_fits_80_columns(tmp_path: Path) -> None:
    text = confirmation(tmp_path, *LOST)
    assert max(map(len, text.splitlines())) <= 80
    assert max(len(sentence.split()) for sentence in flatten(text).split(". ")) <= 30


@pytest.mark.parametrize(
    ("fenced", "text"),
    [((), "etcd-1.example.com, etcd-2.example.com. etcd will stay stopped"), ((1,), "etcd-2.example.com. etcd will stay stopped"),
     ((1, 2), "No further host")],
    ids=["none", "one", "both"],
)  # fmt: skip
def test_a_fenced_host_is_not_listed_for_fencing_again(tmp_path: Path, fenced: tuple[int, ...], text: str) -> None:
    others = [emptied(n, "inactive/dead" if n in fenced else "failed/failed", fenced=n in fenced) for n in (1, 2)]
    assert item(confirmation(tmp_path, leaderless(0), *others), "Fence:").startswith(text)


def test_stale_members_and_emptied_hosts_are_listed_separately(tmp_path: Path) -> None:
    bootstrapped = leaderless(2, data(2, last=(1, 3), commit=3, revision=1, unwritten=True))
    text = confirmation(tmp_path, healthy(0, members(0)), stopped(1), bootstrapped)
    assert item(text, "Stale:").startswith("etcd-1.example.com. Removed earlier")
    assert item(text, "Stale:").endswith("Fencing will come first.")
    assert item(text, "Emptied:").startswith("etcd-2.example.com. etcd started there by itself and contains no data.")
    fenced = confirmation(tmp_path, healthy(0, members(0)), stopped(1, fenced=True), unreachable(2))
    assert item(fenced, "Stale:").endswith("Writes found only there will be reported, not merged.")
    assert item(fenced, "Emptied:") == ""


@pytest.mark.parametrize("out", [False, True], ids=["before", "resumed"])
def test_hosts_already_removed_from_the_ansible_group_are_only_listed_as_returning(tmp_path: Path, out: bool) -> None:
    whole, alone = "[etcd]\netcd-[0:2].example.com\n", "[etcd]\netcd-0.example.com\n"
    hosts, copy = tmp_path / "hosts", tmp_path / "copy"
    hosts.write_text(alone if out else whole)
    if out:
        copy.write_text(whole)
        digest = hashlib.sha256(whole.encode()).hexdigest()
        kept = Original(str(hosts), "r1", "copy", digest, "0644", "0:0", (name(1), name(2)))
        (tmp_path / RECORD_NAME).write_text(kept.text())
    chosen = replace(inventory(), ansible_inventory=hosts)
    text = item(confirmation(tmp_path, leaderless(0), emptied(1), emptied(2), chosen=chosen), "Ansible:")
    both = "etcd-1.example.com, etcd-2.example.com"
    assert text.startswith(f"{both} will be added back to [etcd]" if out else f"{both} will be removed from [etcd]"), (
        text
    )


@pytest.mark.parametrize(("pending_restarts", "is_listed"), [((), False), (("api",), True)], ids=["done", "pending"])
def test_masters_are_listed_only_if_they_need_a_change(
    tmp_path: Path, pending_restarts: tuple[str, ...], is_listed: bool
) -> None:
    """Promoting a learner does not concern the masters."""
    text = "".join(f"  - https://{name(n)}:2379\n" for n in range(3))
    config = master_config.parse(f"etcdClientInfo:\n  urls:\n{text}")
    listed = (*members(0, 1), member(2, learner=True))
    both = [facts(n, api=healthy_api(n, listed), marker=recovery_marker()) for n in range(3)]
    hosts = [with_clients(one, Master(config, pending_restarts=pending_restarts)) for one in both]
    chosen = inventory()
    chosen = replace(chosen, masters=tuple(PlainHost(h.name, h.address, h.ssh) for h in chosen.etcd.hosts))
    assert ("Masters:" in confirmation(tmp_path, *hosts, chosen=chosen)) == is_listed
