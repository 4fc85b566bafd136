"""A real etcd writes, compacts, saves snapshots and is restored at random. Its own answers judge what the commands say.

The member keeps its IDs through every restore, as it does if an operator restores it with the same flags.
"""

import base64
import json
import os
import random
import re
import shlex
import shutil
import subprocess
from dataclasses import dataclass
from itertools import combinations, count
from pathlib import Path
from typing import Any

import pytest

from requorum.cli import main
from requorum.etcd.storage.descent import Relation, State, relate
from requorum.offline.backups.key_store import SnapshotStore
from requorum.run.snapshots.found import describe_found
from requorum.run.snapshots.search import search_control_node
from tests.real_etcd.damage_etcd import read_keys
from tests.real_etcd.members import ctl
from tests.real_etcd.tail_cluster import Etcd, Member, b64, until

ROUNDS = int(os.environ.get("REQUORUM_HISTORY_ROUNDS", "3"))


@dataclass(frozen=True)
class Moment:
    """What etcd served, and the writes that had led to it. Each write has a number of its own."""

    writes: tuple[int, ...]
    keys: dict[bytes, bytes]

    def is_past_of(self, other: Moment) -> bool:
        return other.writes[: len(self.writes)] == self.writes


class Life:
    """One member in `db/etcd`, and its snapshots in `db/snapshots`. `moments` has the truth about each."""

    def __init__(self, etcd: Etcd, folder: Path, chance: random.Random, capture: pytest.CaptureFixture[str]) -> None:
        self.folder = folder
        self.member = Member(etcd, folder, "m0", directory="db/etcd")
        self.moments: dict[str, Moment] = {}
        self._chance = chance
        self._capture = capture
        self._writes: list[int] = []
        self._numbers = count()

    def live(self) -> None:
        (self.folder / "db/snapshots").mkdir(parents=True)
        try:
            self._start()
            for _ in range(self._chance.choice([0, 1, 1, 1, 2])):
                self._work(snapshots=self._chance.randint(2, 3))
                self._restore(self._chance.choice(list(self.moments)))
            self._work(snapshots=self._chance.randint(0 if self.moments else 2, 2))
            self._write()
            self.moments["db/etcd"] = self._now()
            self.member.wait_for_wal()
        finally:
            self.member.kill()

    def run(self, line: str, *, has_etcd: bool = False) -> subprocess.CompletedProcess[str]:
        with pytest.MonkeyPatch.context() as patch, open(1, "w", closefd=False) as stdout:
            patch.chdir(self.folder)
            patch.setenv("PATH", self.member.etcd.path if has_etcd else "/none")
            patch.setattr("sys.stdout", stdout)  # `--json` redirects the descriptor.
            patch.setattr("signal.signal", lambda *_: None)
            code = main(shlex.split(line))
        return subprocess.CompletedProcess(line, code, *self._capture.readouterr())

    def salvage(self, arguments: str) -> dict[str, Any]:
        """Return the JSON document, with the keys of any result in `content`."""
        line = f"salvage {arguments} -o out.db --accept-loss --json"
        document = json.loads(self.run(line).stdout)  # This saves the time of a trial, unless a replay needs etcd.
        if document["codes"] == ["etcd-missing"]:
            document = json.loads(self.run(line, has_etcd=True).stdout)
        output = self.folder / "out.db"
        if output.exists():
            document["content"] = {pair.key: pair.value for pair in SnapshotStore(output.read_bytes()).between()}
            output.unlink()
        return document

    def _start(self) -> None:
        self.member.start([self.member], "--heartbeat-interval=5", "--election-timeout=50")
        until("etcd to serve", self.member.serves)

    def _now(self) -> Moment:
        return Moment(tuple(self._writes), {pair.key: pair.value for pair in read_keys(self.member.client(30))})

    def _work(self, snapshots: int) -> None:
        for _ in range(snapshots):
            self._write()
            name = f"db/snapshots/{len(self.moments)}.db"
            ctl(self.member, "snapshot", "save", str(self.folder / name))
            self.moments[name] = self._now()

    def _write(self) -> None:
        """Write a few keys often or many keys rarely, which decides how much a compaction leaves."""
        client = self.member.client(30)
        spread = self._chance.choice([1, 4, 200])
        prefix = self._chance.choice([b"/a/", b"/b/"])
        for _ in range(self._chance.choice([3, 20, 70])):
            number = next(self._numbers)
            key = b64(b"%b%d" % (prefix, self._chance.randrange(spread)))
            if self._chance.random() < 0.1 and client.call("kv/deleterange", key=key).get("deleted"):
                self._writes.append(next(self._numbers))
            reply = client.call("kv/put", key=key, value=b64(b"%d" % number))
            self._writes.append(number)
        if self._chance.random() < 0.6:
            revision = int(reply["header"]["revision"]) - self._chance.randrange(3)
            client.call("kv/compaction", revision=revision, physical=True)

    def _restore(self, name: str) -> None:
        member = self.member
        member.kill()
        shutil.rmtree(member.data)
        tool = next(path for tool in ("etcdutl", "etcdctl") if (path := member.etcd.folder / tool).exists())
        flags = ["--name=m0", f"--initial-cluster=m0={member.peer}", f"--initial-advertise-peer-urls={member.peer}"]
        command = [tool, "snapshot", "restore", self.folder / name, f"--data-dir={member.data}", *flags]
        subprocess.run(command, env={"ETCDCTL_API": "3"}, check=True, capture_output=True)
        self._writes = list(self.moments[name].writes)
        self._start()


@pytest.mark.parametrize("number", range(ROUNDS))
def test_no_command_takes_an_abandoned_history_for_the_newest(
    etcds: list[Etcd], seed: str, number: int, tmp_path: Path, capfd: pytest.CaptureFixture[str]
) -> None:
    life = Life(etcds[-1 - number % len(etcds)], tmp_path, random.Random(f"{seed}/{number}"), capfd)
    life.live()
    present = life.moments.pop("db/etcd")
    check_snapshots(life)
    check_intact_member(life, present)
    (life.member.data / "member/snap/db").write_bytes(bytes(1 << 16))
    check_destroyed_database(life, present)
    shutil.rmtree(life.member.data)


def check_snapshots(life: Life) -> None:
    for names in combinations(life.moments, 2):
        lower, higher = sorted((life.moments[name] for name in names), key=lambda moment: len(moment.writes))
        relation = relate(*(State.of((life.folder / name).read_bytes()) for name in names))
        assert relation is not (Relation.DIFFERENT if lower.is_past_of(higher) else Relation.SAME), names

    *earlier, last = life.moments
    advice = describe_found(search_control_node(life.folder / "db/snapshots", "prod"), ())
    assert f"--restore {life.folder / last}" in advice
    made = life.salvage("db/snapshots")
    if made["codes"] != ["histories-differ"]:
        assert made.get("content") == life.moments[last].keys, made
        for name in earlier:
            assert life.moments[name].is_past_of(life.moments[last]) or name in str(made["warnings"])


def check_intact_member(life: Life, present: Moment) -> None:
    abandoned = [name for name, moment in life.moments.items() if not moment.is_past_of(present)]
    read = life.run("get db / --prefix -w json")
    pairs = json.loads(read.stdout)["kvs"]
    assert {base64.b64decode(pair["key"]): base64.b64decode(pair["value"]) for pair in pairs} == present.keys
    assert all(name in read.stderr for name in abandoned)
    assert life.run("diff db/etcd db").returncode == 0

    inspected = json.loads(life.run("inspect db --json").stdout)
    assert inspected["newest"] in ([], ["db/etcd"])
    assert inspected["shared_history"] in (None, not abandoned)

    made = life.salvage("db")
    if made["codes"] == ["histories-differ"]:
        assert "--prefer=db/etcd" in made["next"][0]
        made = life.salvage("db --prefer=db/etcd")
    assert made.get("content") == present.keys, made
    assert all(name in str(made["losses"] + made["warnings"]) for name in abandoned)


def check_destroyed_database(life: Life, present: Moment) -> None:
    made = life.salvage("db")
    if made["codes"] != ["histories-differ"]:
        assert made.get("content") == present.keys, made
    for name, moment in life.moments.items():
        made = life.salvage(f"db/etcd {name} --prefer={name}")
        if made.get("content") != present.keys:
            assert made.get("content") == moment.keys, made
            assert made["losses"]
            lost = set(present.writes) - set(moment.writes)
            assert all(int(bound) >= len(lost) for bound in re.findall(r"up to (\d+)", str(made["losses"])))
