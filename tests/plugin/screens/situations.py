"""The ordinary situations whose screens are kept in expected/. They follow users' public reports."""

import json
from dataclasses import dataclass

from tests.unit.safeguards.hazards import (
    BAD_DATABASE,
    BAD_WAL,
    BEHIND,
    EMPTIED,
    HEALTHY,
    LOST_QUORUM,
    OTHER_HISTORY,
    UNREACHABLE,
    failing,
    leaderless,
    serving,
    stopped,
)
from tests.unit.safeguards.situation import Data, Situation, Sizes


@dataclass(frozen=True)
class Case:
    situation: Situation
    commands: tuple[str, ...] = ("check", "recover")
    """What the operator runs, without `requorum` and the inventory."""
    deployment: str = "service"


class ForcedData(Data):
    """The data of a member that lists only itself, as after a forced start."""

    def answer(self, name: str, topic: str) -> str:
        recorded = super().answer(name, topic)
        if topic != "members":
            return recorded
        answer = json.loads(recorded)
        answer["members"] = [member for member in answer["members"] if member["name"] == name]
        return json.dumps(answer, separators=(",", ":"))


MB = 10**6
TWO_DEAD = Situation((leaderless(), UNREACHABLE, UNREACHABLE))
TWO_LOST = "--lost etcd-1 --lost etcd-2"
TWO_REMOVED = Situation(
    (serving(ForcedData("current")), UNREACHABLE, UNREACHABLE),
    settings={"initial-cluster": "etcd-0=http://etcd-0.peers:2380"},
    was_forced=True,
)
ONE_EMPTIED = Situation((serving(), serving(), EMPTIED))
ALL_STOPPED = Situation((stopped(), stopped(), stopped()))

CASES = {
    "healthy": Case(Situation(HEALTHY), ("check", "plan")),
    # The fakes cannot simulate changes, so this plan runs only the first step.
    "two-emptied": Case(Situation(LOST_QUORUM), ("check", "plan -- -k test_verdict", "recover")),
    "two-dead": Case(TWO_DEAD, ("check", "plan", f"recover {TWO_LOST}")),
    "two-removed": Case(TWO_REMOVED, ("check",)),
    "one-emptied": Case(ONE_EMPTIED),
    "one-dead": Case(Situation((serving(), serving(), UNREACHABLE)), ("plan",)),
    "one-stopped": Case(Situation((serving(), serving(), stopped()))),
    "all-stopped": Case(ALL_STOPPED),
    "one-damaged": Case(Situation((serving(), serving(), failing(BAD_DATABASE)))),
    "all-emptied": Case(Situation((stopped(None),) * 3)),
    "snapshot-only": Case(Situation((stopped(None),) * 3, restore=BEHIND), ("recover --restore snapshot.db",)),
    "snapshot-mistyped": Case(Situation((stopped(None),) * 3, restore=BEHIND), ("plan --restore snapshto.db",)),
    "restore-beside-dead-hosts": Case(
        Situation(TWO_DEAD.members, restore=BEHIND),
        tuple(
            f"{words} --restore snapshot.db"
            for words in ("plan", f"plan {TWO_LOST}", f"recover {TWO_LOST} --accept-loss")
        ),
    ),
    "restore-beside-serving": Case(Situation(HEALTHY, restore=BEHIND), ("plan --restore snapshot.db",)),
    "damaged-member-ahead": Case(Situation((leaderless(BEHIND), failing(BAD_WAL), EMPTIED)), ("plan",)),
    "data-dir-moved": Case(Situation((leaderless(BEHIND), failing(None, renamed=serving().data), EMPTIED)), ("plan",)),
    "empty-majority": Case(Situation((stopped(), serving(OTHER_HISTORY), serving(OTHER_HISTORY))), ("check", "plan")),
    "two-histories-one-dead": Case(
        Situation((stopped(), leaderless(OTHER_HISTORY), UNREACHABLE)), ("check", "plan --lost etcd-2")
    ),
    "quota-full": Case(Situation(HEALTHY, alarm="NOSPACE"), ("check", "recover")),
    "nearly-full": Case(Situation(HEALTHY, sizes=Sizes(850 * MB, 300 * MB, 1000 * MB)), ("recover --defragment",)),
    "nearly-full-of-history": Case(Situation(HEALTHY, sizes=Sizes(960 * MB, 950 * MB, 1000 * MB))),
    "defragment-too-long": Case(
        Situation(HEALTHY, sizes=Sizes(1500 * MB, 800 * MB, 2000 * MB)), ("recover --defragment",)
    ),
    "defragment-needless": Case(Situation(HEALTHY), ("plan --defragment",)),
    "defragment-without-quorum": Case(Situation(LOST_QUORUM), ("recover --defragment",)),
    "statefulset-nearly-full": Case(
        Situation(HEALTHY, sizes=Sizes(850 * MB, 300 * MB, 1000 * MB)), ("check", "recover --defragment"), "statefulset"
    ),
    "statefulset-nearly-full-of-history": Case(
        Situation(HEALTHY, sizes=Sizes(960 * MB, 950 * MB, 1000 * MB)), ("recover",), "statefulset"
    ),
    "slow-disks": Case(Situation((serving(sync_seconds=2),) * 3), ("check",)),
    "resumed": Case(Situation(LOST_QUORUM, is_unfinished=True), ("recover",)),
    "kubeadm-two-emptied": Case(Situation(LOST_QUORUM), ("recover",), "kubeadm"),
    "compose-two-emptied": Case(Situation(LOST_QUORUM), ("recover",), "compose"),
    "statefulset-two-emptied": Case(Situation(LOST_QUORUM), ("check", "recover"), "statefulset"),
    "statefulset-two-dead": Case(TWO_DEAD, ("check", "plan", f"recover {TWO_LOST}"), "statefulset"),
    "statefulset-one-emptied": Case(ONE_EMPTIED, ("check", "recover"), "statefulset"),
    "k3s-two-emptied": Case(Situation(LOST_QUORUM), ("check", "plan"), "k3s"),
    "k3s-one-emptied": Case(ONE_EMPTIED, ("recover",), "k3s"),
    "k3s-two-dead": Case(TWO_DEAD, ("plan",), "k3s"),
}
