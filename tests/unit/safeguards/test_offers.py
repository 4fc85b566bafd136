"""The last command of each screen leads to a recovery, every other offer works, and the recommended one keeps the most data.

The members have files that etcd has written, so the salvage makes its own decisions too. A state is the last change of
the cluster, a fault for each member, any circumstances, and any flags that the operator has given:

    user no-wal off lagging-stopped BACKUP --lost etcd-1

REQUORUM_EXAMPLES sets the number of drawn states, and REQUORUM_SEED draws other ones. To keep a state that has failed,
paste it into EXAMPLES.
"""

import os
import random
from dataclasses import replace
from pathlib import Path

import pytest

from tests.unit.safeguards.deployments import FAKES
from tests.unit.safeguards.hazards import (
    BOOTSTRAPPED_BESIDE_DATABASE,
    EMPTIED,
    OTHER_CLUSTER,
    OTHER_HISTORY,
    PURGED,
    UNWRITTEN,
    failing,
    leaderless,
    serving,
    stopped,
)
from tests.unit.safeguards.offers import Operator, find_lost_entries, find_violations
from tests.unit.safeguards.situation import DAMAGE, NAMES, Data, Member, Situation, State
from tests.unit.safeguards.terminal import INVENTORY, SNAPSHOT, Terminal

LAST_CHANGES = {
    "keys": (Data("purged-behind"), Data("purged")),
    "lease": (Data("purged"), Data("purged-with-lease")),
    "user": (Data("purged-lease-ended"), Data("purged-with-user")),
    "early-keys": (Data("behind"), Data("current")),
    "early-user": (Data("lease-ended"), Data("with-user")),
}
"""The data before and after the last change. In an early cluster, the WAL still begins with the first entry."""
FAULTS = ("stopped", "emptied", "bootstrapped", "off", *DAMAGE)
"""With the prefix `lagging-`, a member also lacks the last change."""
FURTHER_FAULTS = ("leaderless", "wiped", "off", "other-history", "alone", "copied", "renamed", "unreadable")
QUORUMS = ("serving", "lagging-serving", "serving-bootstrapped", "serving-other-history")
"""What two members can have while the third is down."""
ALARMS = ("NOSPACE", "CORRUPT")
FLAGS = (
    "--lost {host}",
    "--survivor {host}",
    "--replace {host}",
    "--accept-loss",
    "--survivor {host} --accept-loss",
    f"--restore {SNAPSHOT}",
    "--to-revision latest",
)
OUTSIDE = {
    "off": ("node-unreachable",),
    "unreadable": ("data-inaccessible", "data-not-read"),
}
"""For each fault that the operator may have to remove by hand, the codes that name it."""
WITHOUT_DATABASE = ("db", "empty-db")
DEPLOYMENTS = ("service", "statefulset", "k3s")
"""All runtimes on hosts share their diagnosis."""

EXAMPLES = {
    "user no-wal no-wal lagging-stopped": DEPLOYMENTS,
    "lease no-wal lagging-serving lagging-serving": DEPLOYMENTS,
    "keys empty-db lagging-serving lagging-serving": DEPLOYMENTS,
    "early-user new-wal db db": DEPLOYMENTS,
    "keys stopped stopped other-history": ("statefulset",),
    "early-keys lagging-emptied lagging-off off": ("statefulset",),
    "early-keys off wal lagging-off --to-revision latest": ("statefulset",),
    "keys lagging-copied stopped off --lost etcd-1": ("service",),
    "keys bootstrapped renamed renamed": ("service",),
    "early-user lagging-renamed no-wal lagging-emptied BACKUP": ("service",),
    "keys serving-bootstrapped serving-bootstrapped emptied CORRUPT --replace etcd-0": ("k3s",),
    "keys serving-bootstrapped lagging-bootstrapped serving-bootstrapped CORRUPT --replace etcd-0": ("statefulset",),
    "early-keys off bootstrapped lagging-no-wal BACKUP": ("service",),
    "early-keys lagging-bootstrapped off other-history BACKUP": ("k3s",),
    "early-user serving lagging-off serving --replace etcd-2": ("k3s",),
    "user alone bootstrapped lagging-db --to-revision latest": ("statefulset",),
}
"""The states that have failed, each with the deployments on which it is tried."""


def draw_state(rng: random.Random) -> str:
    faults = []
    for _ in NAMES:
        fault = rng.choice(rng.choice((FAULTS, FAULTS, FURTHER_FAULTS)))
        faults.append(rng.choice(("", "", "lagging-")) + fault)
    circumstances = ["BACKUP"] if rng.random() < 0.3 else []
    if rng.random() < 0.3:
        faults[1:] = [rng.choice(QUORUMS)] * 2
        rng.shuffle(faults)
        circumstances += [rng.choice(ALARMS)] if rng.random() < 0.3 else []
    flags = [rng.choice(FLAGS).format(host=rng.choice(NAMES))] if rng.random() < 0.35 else []
    return " ".join([rng.choice(list(LAST_CHANGES)), *faults, *circumstances, *flags])


def can_arise(state: str, deployment: str) -> bool:
    if state.startswith("early") and "empty-db" in state:
        return False  # etcd replays the whole WAL by itself.
    if state.count("leaderless") + state.count("serving") > 1 and "leaderless" in state:
        return False  # They elect a leader.
    return not (deployment == "k3s" and "--to-revision" in state)


def draw_cases() -> list[tuple[str, str]]:
    """Return states, each with a deployment."""
    rng = random.Random(os.environ.get("REQUORUM_SEED", "1"))
    cases = []
    while len(cases) < int(os.environ.get("REQUORUM_EXAMPLES", "3")):
        case = draw_state(rng), DEPLOYMENTS[len(cases) % len(DEPLOYMENTS)]
        if can_arise(*case):
            cases.append(case)
    return cases


def build(state: str) -> Situation:
    change, *words = state.split()
    before, after = LAST_CHANGES[change]
    members = []
    for name, fault in zip(NAMES, words, strict=False):
        data = before if fault.startswith("lagging-") else after
        members.append(build_member(name, fault.removeprefix("lagging-"), data))
    alarm = next((word for word in words if word in ALARMS), "")
    return Situation(tuple(members), backup=before if "BACKUP" in words else None, alarm=alarm)


def build_member(name: str, fault: str, data: Data) -> Member:
    if fault in DAMAGE:
        return failing(replace(data, damaged=fault))
    members = {
        "stopped": stopped(data),
        "serving": serving(data),
        "leaderless": leaderless(data),
        "off": Member(State.UNREACHABLE, data),
        "emptied": EMPTIED,
        "wiped": stopped(None),
        "bootstrapped": stopped(UNWRITTEN),
        "serving-bootstrapped": serving(UNWRITTEN),
        "other-history": stopped(OTHER_HISTORY),
        "serving-other-history": serving(OTHER_HISTORY),
        "alone": stopped(replace(OTHER_CLUSTER, owner=NAMES[2])),
        "copied": stopped(replace(data, owner=NAMES[NAMES.index(name) - 1])),
        "renamed": failing(None, renamed=data),
        "unreadable": failing(data, is_unreadable=True),
    }
    return members[fault]


def find_index_to_keep(situation: Situation) -> int:
    """Return the last entry that the files can give back: a whole WAL continues any database. It is 0 if there is no data."""
    reached = [member for member in situation.members if member.state is not State.UNREACHABLE]
    all_data = [member.data for member in reached if member.data not in (None, UNWRITTEN)]
    if all(data.moment.startswith("purged") and data.damaged in WITHOUT_DATABASE for data in all_data):
        return 0
    # The WAL does not mark its last entry as committed. An intact majority that lacks it shows that it never was.
    has_majority = sum(not data.damaged for data in all_data) > 1
    indexes = []
    for data in all_data:
        is_unconfirmed = has_majority and data.damaged in WITHOUT_DATABASE
        indexes.append(data.index() - is_unconfirmed)
    return max(indexes)


def check(state: str, deployment: str, directory: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    situation = build(state)
    terminal = Terminal(FAKES[deployment](situation, directory, monkeypatch), LAST_CHANGES[state.split()[0]][0])
    outside = [code for fault, codes in OUTSIDE.items() if fault in state for code in codes]
    if "renamed" in state and deployment == "statefulset":
        outside.append("misplaced-data")  # Only the operator can rename a directory on a volume.
    operator = Operator(terminal, has_snapshot="BACKUP" in state or SNAPSHOT in state, outside=outside)
    _, dashes, flags = state.partition(" --")
    first = f"requorum plan -i {INVENTORY}{dashes}{flags}"
    index = find_index_to_keep(situation)
    violations = list(find_violations(operator, first, has_data=index > 0))
    # The indexes of two histories cannot be compared, and a flag may give up data.
    if not (flags or "other-history" in state or "alone" in state):
        violations += find_lost_entries(operator, first, index)
    operator.verify(first, violations)


@pytest.mark.parametrize(("state", "deployment"), draw_cases())
def test_drawn_states(state, deployment, tmp_path, monkeypatch):
    check(state, deployment, tmp_path, monkeypatch)


@pytest.mark.slow
@pytest.mark.parametrize(("state", "deployment"), [(state, name) for state in EXAMPLES for name in EXAMPLES[state]])
def test_examples(state, deployment, tmp_path, monkeypatch):
    check(state, deployment, tmp_path, monkeypatch)


@pytest.mark.parametrize("deployment", DEPLOYMENTS)
def test_the_printed_commands_work_after_the_damaged_members_were_started(deployment, tmp_path, monkeypatch):
    cluster = FAKES[deployment](Situation(BOOTSTRAPPED_BESIDE_DATABASE), tmp_path, monkeypatch)
    operator = Operator(Terminal(cluster, PURGED))
    first = f"requorum plan -i {INVENTORY}"
    violations = [*find_violations(operator, first, has_data=True), *find_lost_entries(operator, first, PURGED.index())]
    operator.verify(first, violations)
