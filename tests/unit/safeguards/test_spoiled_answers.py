"""Spoil each answer of a survey in turn: as an error, as empty, and as garbage.

The run must plan the same recovery, or refuse because `Needed` lists that fact. It must never choose other data.
A new question is tested as soon as a fake answers it, and may stop no recovery unless it is listed here.
"""

import pytest

from requorum.common.decisions import Decisions
from requorum.run.unknown import Needed
from tests.unit.safeguards.deployments import FAKES
from tests.unit.safeguards.hazards import BEHIND, EMPTIED, LOST_QUORUM, UNREACHABLE, serving, stopped
from tests.unit.safeguards.outcome import Plan, Result
from tests.unit.safeguards.situation import Situation
from tests.unit.safeguards.spoiling import SPOILED, Spoiler

SITUATIONS = {
    "two emptied": Situation(LOST_QUORUM),
    "stale and newer": Situation((stopped(BEHIND), stopped(), EMPTIED)),
    "one failed": Situation((serving(), serving(), EMPTIED)),
}
ROLES = {
    "survivor": ("two emptied", "etcd-0"),
    "joiner without quorum": ("two emptied", "etcd-1"),
    "stale member": ("stale and newer", "etcd-0"),
    "newest member": ("stale and newer", "etcd-1"),
    "serving member": ("one failed", "etcd-0"),
    "joiner with quorum": ("one failed", "etcd-2"),
}
QUESTIONS = {
    Needed.SETTINGS: {"conf", "read the server's settings"},
    Needed.SERVICE: {"discovery", "unit", "find the unit"},
    Needed.PROCESSES: {"process"},
    Needed.DISK: {"machine", "describe server"},
    Needed.DATA: {
        *("read the database", "read the WAL", "send member"),
        *("look for programs", "describe.sh", "send.sh", "nearby.sh"),
    },
    Needed.QUORUM: {
        *("api", "member status", "ctl endpoint status -w json", "hash the store", "ask status", "sum keys"),
        *("etcdctl endpoint status", "etcdctl endpoint hashkv", "etcdctl member list", "etcdctl get requorum/probe"),
    },
    Needed.MARKER: {"mark"},
    Needed.LOCK: {"lock"},
    Needed.LOGIN: {"etcdctl.sh"},
}
"""The questions whose answers may stop a recovery, by the fact that they read."""
ALWAYS_NEEDED = {"conf", "unit", "process", "machine", "mark", "lock", "describe server", "describe.sh", "send.sh"}
"""If one of these fails, a plan could only come from taking the failure for "nothing there"."""
QUORUM_IN_DOUBT = ("(member-not-asked)", "(quorum-depends-on-slow-member)", "all healthy members have the same hash")
"""These refusals have their own words for `Needed.QUORUM`."""


@pytest.fixture
def spoiler(monkeypatch):
    monkeypatch.setattr("requorum.plugin.steps.waiting.MAX_PERIODS", 1)
    monkeypatch.setattr("requorum.plugin.steps.waiting.time", ImpatientClock())
    return Spoiler(monkeypatch)


class ImpatientClock:
    """Lets every wait of a step run out at once."""

    now = 0.0

    def monotonic(self) -> float:
        return self.now

    def sleep(self, seconds: float) -> None:
        self.now += 3600


def find_fault(result: Result, intact: Plan, question: str, way: str, *, is_running: bool) -> str:
    """Return what is wrong with the outcome of a spoiled answer; empty if it is right."""
    if result.plan:
        if result.plan != intact or result.plan.index != intact.index:
            return f"it plans {result.plan}"
        return "it takes the failure for an answer" if way == "error" and question in ALWAYS_NEEDED else ""
    refusal = "\n".join(result.errors)
    for needed, questions in QUESTIONS.items():
        if question not in questions or (needed is Needed.QUORUM and not is_running):
            continue
        explanations = (needed.value, *QUORUM_IN_DOUBT) if needed is Needed.QUORUM else (needed.value,)
        if any(explanation in refusal for explanation in explanations):
            return ""
    return f"it refuses: {refusal}"


@pytest.mark.slow
@pytest.mark.parametrize("role", ROLES)
@pytest.mark.parametrize("deployment", ["service", "statefulset", "k3s"])
def test_each_spoiled_answer_keeps_the_plan_or_protects_data(deployment, role, spoiler, tmp_path, monkeypatch):
    situation, host = ROLES[role]
    cluster = FAKES[deployment](SITUATIONS[situation], tmp_path, monkeypatch)
    is_running = cluster.situation.member(host).is_running
    intact = cluster.recover().plan
    questions = sorted(question for asked, question in spoiler.asked if asked == host)
    assert intact
    assert questions

    faults = []
    for question in questions:
        for way in SPOILED:
            spoiler.spoil(host, question, way)
            if fault := find_fault(cluster.recover(), intact, question, way, is_running=is_running):
                faults.append(f"{question} ({way}): {fault}")
    assert not faults, "\n".join(faults)


@pytest.mark.parametrize("deployment", ["service", "k3s"])
def test_a_failed_probe_does_not_show_that_a_lost_member_is_down(deployment, spoiler, tmp_path, monkeypatch):
    situation = Situation((stopped(), UNREACHABLE, UNREACHABLE), flags=Decisions(lost=("etcd-1", "etcd-2")))
    cluster = FAKES[deployment](situation, tmp_path, monkeypatch)
    assert cluster.recover().plan
    spoiler.spoil("etcd-0", "probe the other members", "error")
    assert Needed.QUORUM.value in "".join(cluster.recover().errors)
