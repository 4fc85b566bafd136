"""Draw a cluster and its faults from a seed. The files of the reachable voters always have the cluster's keys."""

import random
import re
from collections import Counter
from collections.abc import Mapping
from dataclasses import dataclass, replace
from typing import TypeVar

from lab.errors import LabError
from lab.spec import Spec

T = TypeVar("T")

NOT_STARTING = {
    "bad-flag": "etcd is given a flag that it does not know",
    "no-memory": "etcd is killed at its memory limit",
    "slow-start": "the start takes longer than its timeout",
    "unmounted": "its data disk is not mounted",
    "bad-key": "etcd cannot read its private key",
    "wrapper": "a wrapper script exits without a word",
}
NOT_SERVING = {
    "leak": "a client holds every connection that etcd may open",
    "firewall": "its client port is blocked on the main address",
    "proxy": "systemd gives etcd an HTTP proxy that does not respond",
    "kept-frozen": "etcd is frozen again after every start",
    "small-mtu": "its large packets to peers are dropped",
    "stalled-log": "etcd logs to a pipe that nothing reads",
}
"""Under these faults, etcd keeps running."""
OUTSIDE = NOT_STARTING | NOT_SERVING
"""The faults that leave the data intact, and that only the operator can remove."""
FAULTS = OUTSIDE | {
    "ok": "has no fault of its own",
    "stopped": "etcd is stopped",
    "off": "has no power",
    "lagging": "was down during the last writes",
    "frozen": "etcd hangs",
    "empty": "lost its data",
    "root-owned": "its data belongs to root",
    "no-db": "lost its database",
    "no-wal": "lost its WAL",
    "no-snap": "lost its Raft snapshots",
    "zero-db": "its database has no bytes",
    "short-db": "its database is truncated",
    "no-meta": "its database lost both meta pages",
    "wal-crc": "a WAL record is damaged",
    "forced": "has force-new-cluster in its settings",
    "forced-once": "was forced by hand",
    "forced-written": "was forced by hand, and then took writes",
    "clone": "has a copy of another member's data",
    "swapped": "exchanged its data with another host",
    "restored": "was restored by hand, with the default names",
    "restored-named": "was restored by hand, with the proper names",
    "removed": "was removed from the member list",
    "bootstrapped": "was emptied, and bootstrapped a cluster of its own",
    "reverted": "its disk was reverted to an earlier state",
    "corrupt": "has a wrong value, and the CORRUPT alarm",
    "blocked": "its peer port is blocked",
}
FORCED = ("forced", "forced-once", "forced-written")
RESTORED = ("restored", "restored-named")
INTACT = ("ok", "stopped", "lagging", "frozen", "root-owned", "blocked", *OUTSIDE)
"""After these faults, a host is reachable and its member can continue with its data."""
WITH_KEYS = (*(fault for fault in INTACT if fault != "lagging"), "no-wal", "no-snap", "wal-crc", "swapped", *FORCED)
"""After these faults, a host is reachable and its database has all keys."""

# The values of these tables are weights.
_ORDINARY = {"ok": 3, "stopped": 3, "off": 4, "empty": 5, "lagging": 2, "frozen": 2, "root-owned": 1}
_DAMAGE = dict.fromkeys(("no-db", "no-wal", "no-snap", "zero-db", "short-db", "no-meta", "wal-crc"), 1)
_IDENTITY = dict.fromkeys((*FORCED, *RESTORED, "clone", "swapped", "removed", "bootstrapped", "reverted"), 1)
_KEEPER = {"ok": 14, "stopped": 3, "frozen": 2, "root-owned": 1}
_MAIN_FAULTS = {
    "ordinary": {"empty": 7, "off": 6, "stopped": 3, "frozen": 3, "lagging": 2, "root-owned": 2},
    "damage": _DAMAGE | {"no-db": 2, "no-wal": 2, "wal-crc": 2},
    "identity": _IDENTITY | {"forced-written": 2, "all restored": 1},
    "settings": {"scheme": 2, "address": 2, "peer port": 1, "name": 1, "name and address": 1},
    "alarm": {"NOSPACE": 2, "CORRUPT": 2, "both": 1},
    "network": {"blocked": 3},
}
_OUTSIDE_TURNS = {
    13: "wrapper",
    15: "bad-flag",
    20: "unmounted",
    23: "no-memory",
    26: "bad-key",
    28: "slow-start",
    31: "wrapper",
    36: "leak",
    39: "firewall",
    49: "stalled-log",
    52: "proxy",
    54: "kept-frozen",
    57: "small-mtu",
}
"""Of every 60 seeds, these have an outside cause in place of their turn at one of the ordinary faults."""
_BESIDE_OUTSIDE = {"ok": 12, "stopped": 2, "lagging": 1, "off": 1, "empty": 1}
_LAYOUTS = {"openshift": 6, "debian": 6, "yaml": 2, "flags": 1, "kubespray": 1, "environment": 1, "mixed": 1}


@dataclass(frozen=True, slots=True)
class Situation:
    """A cluster and what has happened to it. Hosts are given by their index.

    Attributes:
        spec: the lab.
        faults: a key of FAULTS for each host.
        has_learner: the last member is a learner.
        has_auth: etcd's authentication is enabled.
        is_full: the NOSPACE alarm is raised.
        setting: what was changed in the settings of the hosts in `changed`, but not in the member list.
    """

    spec: Spec
    faults: tuple[str, ...]
    has_learner: bool = False
    has_auth: bool = False
    is_full: bool = False
    setting: str = ""
    changed: tuple[int, ...] = ()

    @property
    def voters(self) -> tuple[str, ...]:
        """The faults of the voting members."""
        return self.faults[:-1] if self.has_learner else self.faults

    @property
    def quorum(self) -> int:
        """The number of voters that a write needs."""
        return len(self.voters) // 2 + 1

    @property
    def is_all_restored(self) -> bool:
        """Whether every host was restored by hand. The snapshot then has all keys; otherwise it lacks the last ones."""
        return set(self.faults) <= set(RESTORED)

    @property
    def needs_lagging_member(self) -> bool:
        """Whether the keys are left only if a lagging member's database is combined with a damaged member's WAL."""
        voters = set(self.voters)
        return "lagging" in voters and not voters.isdisjoint(_DAMAGE) and voters.isdisjoint(WITH_KEYS)

    @property
    def outside_cause(self) -> str:
        """The one of OUTSIDE that some hosts have; empty if there is none."""
        return next((fault for fault in self.faults if fault in OUTSIDE), "")

    def describe(self) -> str:
        """Return a line about the cluster, and a line for each host."""
        spec = self.spec
        traits = [f"{spec.members} member{'s' * (spec.members > 1)}", spec.release, f"layout {spec.layout}"]
        traits += ["no TLS" if spec.layout == "debian" else "TLS"]
        traits += ["a past"] * spec.past
        traits += ["authentication"] * self.has_auth + ["NOSPACE alarm"] * self.is_full
        lines = [", ".join(traits)]
        for index, fault in enumerate(self.faults):
            notes = [FAULTS[fault]] + ["is a learner"] * (index == len(self.voters))
            notes += [f"has a new {self.setting}"] * (index in self.changed)
            lines.append(f"  etcd-{index}  {fault:<14}  {'; '.join(notes)}")
        return "\n".join(lines)


_WITH_PAST = Situation(Spec(past=True), ("ok",) * 3, has_auth=True)


def parse_seeds(text: str) -> list[int]:
    """Return the seeds in a text such as `7`, `1-60` or `3,10-12`. Raises LabError if it has another form."""
    seeds: list[int] = []
    for part in text.split(","):
        match = re.fullmatch(r"([0-9]{1,18})(?:-([0-9]{1,18}))?", part)
        span = range(int(match[1]), int(match[2] or match[1]) + 1) if match else range(0)
        if not 0 < len(span) <= 10_000:
            raise LabError(f"--random {text!r}: give seeds such as 7, 1-60 or 3,10-12, with up to 10,000 in a range")
        seeds += span
    return list(dict.fromkeys(seeds))


def draw(seed: int, *, past: bool = False) -> Situation:
    """Return the situation of a seed. The main faults take turns, so any 60 consecutive seeds have them all.

    Each kind of damage also has a lagging member beside it, at every second turn. With `past`, the cluster is always
    the lab's usual one with a past, and damage takes the turn of a fault that cannot be built on it.
    """
    source = random.Random(seed)
    turns = [(kind, main) for kind, table in _MAIN_FAULTS.items() for main in Counter(table).elements()]
    kind, main = turns[seed * 37 % len(turns)]  # the stride gives neighbouring seeds different kinds
    lap, turn = divmod(seed, len(turns))
    # A former setting has to be there from the first start, and no CORRUPT alarm can be raised under authentication.
    if past and (kind == "settings" or main in ("CORRUPT", "both")):
        kind = "damage"
        main = _pick(source, _DAMAGE)
    while True:
        cluster = _WITH_PAST if past else _draw_cluster(source)
        if turn in _OUTSIDE_TURNS:
            situation = _draw_outside(source, cluster, _OUTSIDE_TURNS[turn], lap + list(_OUTSIDE_TURNS).index(turn))
        elif kind == "damage" and (lap + turn) % 2:
            situation = _draw_beside_lagging(source, replace(cluster, has_learner=False), main)
            if "lagging" not in situation.faults:
                continue
        else:
            situation = _draw_faults(source, cluster, kind, main)
        if _is_possible(situation):
            return situation


def _pick(source: random.Random, weights: Mapping[T, int]) -> T:
    """Choose by weight. Only `random()` is guaranteed to give the same sequence in every Python version."""
    pool = list(Counter(weights).elements())
    return pool[int(source.random() * len(pool))]


def _draw_cluster(source: random.Random) -> Situation:
    members = _pick(source, {3: 14, 1: 3, 2: 2, 4: 1, 5: 2})
    release = _pick(source, {"trixie": 7, "bookworm": 2, "bullseye": 1})
    spec = Spec(members=members, release=release, layout=_pick(source, _LAYOUTS))
    extra = _pick(source, {"": 6, "auth": 1, "learner": int(members > 1 and release != "bullseye")})
    return Situation(spec, ("ok",) * members, has_learner=extra == "learner", has_auth=extra == "auth")


def _draw_faults(source: random.Random, cluster: Situation, kind: str, main: str) -> Situation:
    """Give one host the main fault, let another keep its data, and draw the faults of the rest."""
    count = cluster.spec.members
    order = sorted(range(count), key=lambda _: source.random())
    target, keeper = order[0], order[-1]
    others = {"ordinary": _ORDINARY, "damage": _ORDINARY | _DAMAGE, "identity": _ORDINARY | _IDENTITY | {"ok": 20}}
    faults = [_pick(source, others.get(kind, _ORDINARY | {"ok": 35})) for _ in order]
    faults[keeper] = _pick(source, _KEEPER) if kind in others else "ok"
    if kind == "settings":
        is_everywhere = main in ("scheme", "name and address") or source.random() < 0.6
        cluster = replace(cluster, setting=main, changed=tuple(range(count)) if is_everywhere else (target,))
        faults[target] = "ok"
        if main == "name and address":  # one member's data was moved to a set of new hosts
            faults = ["ok" if index == keeper else "empty" for index in range(count)]
    elif kind == "alarm":
        cluster = replace(cluster, is_full=main != "CORRUPT")
        if main != "NOSPACE":
            faults[target] = "corrupt"
    elif kind == "network":
        for index in order[: _pick(source, {1: 1, count // 2 + 1: 2})]:
            faults[index] = "blocked"
    elif main == "all restored":
        faults = ["restored"] * count
    else:
        for index in order[: 2 if main == "swapped" else 1]:
            faults[index] = main
    return replace(cluster, faults=tuple(faults))


def _draw_beside_lagging(source: random.Random, cluster: Situation, damage: str) -> Situation:
    """Leave the last writes only in damaged files. The intact members lag, and too few of them are left for a quorum."""
    count = cluster.spec.members
    order = sorted(range(count), key=lambda _: source.random())
    faults = [_pick(source, {"empty": 3, "off": 2}) for _ in order]
    faults[order[0]] = damage
    for index in order[1 : count - cluster.quorum + 1]:
        faults[index] = "lagging"
    return replace(cluster, faults=tuple(faults))


def _draw_outside(source: random.Random, cluster: Situation, cause: str, turn: int) -> Situation:
    """Give the cause to a majority, to all hosts or to one, in turns."""
    count = cluster.spec.members
    spread = (count // 2 + 1, count, 1)[turn % 3]
    if cause == "proxy":  # A member with a proxy still serves if a leader without one connects to it.
        spread = count
    hindered = sorted(range(count), key=lambda _: source.random())[:spread]
    faults = (cause if index in hindered else _pick(source, _BESIDE_OUTSIDE) for index in range(count))
    return replace(cluster, faults=tuple(faults))


def _is_possible(situation: Situation) -> bool:
    """Return whether the situation can be built, has a fault, and leaves the keys on some voter."""
    faults, voters, layout = situation.faults, situation.voters, situation.spec.layout
    conditions = (
        situation.is_all_restored or any(fault in WITH_KEYS for fault in voters) or situation.needs_lagging_member,
        not set(faults) <= {"ok", "lagging"} or situation.is_full or situation.setting,
        sum(fault not in ("lagging", "removed") for fault in voters) >= situation.quorum,
        faults.count("swapped") in (0, 2),
        "blocked" not in faults or "ok" in voters,
        # In these layouts etcd runs as root.
        {"root-owned", "unmounted", "bad-key"}.isdisjoint(faults) or layout not in ("flags", "kubespray", "mixed"),
        # These causes need TLS, or traffic between voters.
        {"bad-key", "small-mtu"}.isdisjoint(faults) or layout != "debian",
        {"proxy", "small-mtu"}.isdisjoint(faults) or len(voters) > 1,
        # A learner serves no clients in any case.
        situation.outside_cause not in NOT_SERVING or situation.outside_cause in voters,
        # Nothing but the outside cause may speak for a forced start.
        not situation.outside_cause or sum(fault in INTACT for fault in voters) >= situation.quorum,
        # The alarm is raised through the gateway, which takes no client certificate under authentication.
        "corrupt" not in faults or (len(voters) >= 3 and not situation.has_auth and "lagging" not in faults),
        not situation.has_learner or faults[-1] not in (*FORCED, "corrupt", "swapped"),
    )
    return all(conditions)
