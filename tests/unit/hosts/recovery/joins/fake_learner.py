"""A fake etcd against which a learner is verified."""

import json
from contextlib import nullcontext
from types import SimpleNamespace
from typing import cast

from requorum.hosts.facts.state.api import LIST_COMMAND, STATUS_COMMAND
from requorum.hosts.recovery.fixtures.cluster import Cluster
from requorum.hosts.recovery.joins.join import Learner
from requorum.hosts.recovery.run import Run
from tests.unit.builders import conf, facts, member, name, node
from tests.unit.local_shell import Said

LACKING_WAL = "The survivor's database probably has writes that its WAL lacks."


class Etcd:
    """A fake member on its own host. It returns nothing for revisions below `compacted`."""

    def __init__(self, n: int, *, votes: bool = False, revision: int = 7, keys: int = 3, **other: object) -> None:
        self.n, self.votes, self.revision, self.keys = n, votes, revision, keys
        self.id, self.errors = other.get("id", node(n)), other.get("errors", [])
        self.applied = other.get("applied", 8)
        self.leader = other.get("leader", node(0))
        self.asked: list[str] = []
        self.hashes = iter((1, 1))
        self.compacted, self.compactions = 0, iter(list[int]())

    def run(self, script: str, *, seconds: float) -> Said:
        self.asked.append(script)
        return Said(0, self.respond(script), "")

    def respond(self, script: str) -> str:
        if script == LIST_COMMAND:
            listed = [
                {"ID": node(0), "peerURLs": [peer_of(0)]},
                {"ID": node(1), "peerURLs": [peer_of(1)], "isLearner": not self.votes},
            ]
            return json.dumps({"header": {"cluster_id": 1}, "members": listed})
        if script == STATUS_COMMAND:
            header = {"cluster_id": 1, "member_id": self.id, "revision": self.revision}
            status = {"header": header, "version": "3.4.23", "errors": self.errors, "leader": self.leader}
            return json.dumps([{"Status": {**status, "raftIndex": 9, "raftAppliedIndex": self.applied}}])
        if "hashkv" in script:
            hashed = {"hash": next(self.hashes), "compact_revision": next(self.compactions, -1)}
            return json.dumps([{"HashKV": {"header": {"cluster_id": 1}, **hashed}}])
        if "--limit=1" not in script:
            return name(self.n)
        if int(script.partition("--rev=")[2].split()[0]) < self.compacted:
            return ""
        return json.dumps({"count": self.keys} if self.keys else {})


def peer_of(n: int) -> str:
    return member(n).peer_urls[0]


def cluster(survivor: Etcd, joiner: Etcd, mode: str = "recovery") -> Cluster:
    """Return a cluster whose joiner advertises a client URL that other hosts cannot use."""
    local = conf(1, ETCD_ADVERTISE_CLIENT_URLS="http://localhost:2379")
    survey = {name(0): facts(0), name(1): facts(1, conf=local)}
    run = SimpleNamespace(
        remotes={name(0): survivor, name(1): joiner}, survey=survey, reached=survey, mode=mode, marker=None, recovery="r1",
        current_diagnosis=SimpleNamespace(survivor=name(0)), backup_folder=None,
        allow_more_time=lambda host, error: False,
        model=None, assumed=False, surveyor=SimpleNamespace(again=lambda surveyed, *names: surveyed),
        writing_test_key=lambda host, key: nullcontext(),
        inventory=SimpleNamespace(backup=SimpleNamespace(fetch=False, directory="/backup")),
    )  # fmt: skip
    return Cluster(cast("Run", run))


def lacks(joiner: Etcd, *, votes: bool = False, mode: str = "recovery") -> str:
    fixture = cluster(Etcd(0, votes=votes), joiner, mode)
    problems = Learner(fixture, fixture.member(name(1))).check_ready()
    for problem in problems:
        assert problem.code == "learner-not-ready"
        is_survivor_at_fault = problem.summary.endswith(LACKING_WAL)
        assert problem.host == name(0 if is_survivor_at_fault else 1)
        assert ("ETCD_SNAPSHOT_COUNT=1" in problem.remedy) == is_survivor_at_fault
    return "".join(problem.summary for problem in problems)
