"""Trials: check damaged images of real WALs against etcd, and compare write loss with and without Requorum."""

import json
import random
import shutil
import time
from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass, replace
from pathlib import Path

from requorum.etcd.storage.expected_state import parse_keys
from requorum.etcd.storage.mvcc import Key
from tests.real_etcd.tail_cluster import Cluster, Etcd, Member, b64, until
from tests.real_etcd.tail_host import PREDICTED, REFUSED, UNLIKE, Outcome, kept
from tests.real_etcd.tail_images import KINDS, image
from tests.real_etcd.tail_load import Load
from tests.real_etcd.tail_logs import logs
from tests.real_etcd.tail_oracle import keys_in_log

POWER_LOSS = ("as killed", "cut after the last synced entry")
"""The images that a power loss can leave if every sync that etcd reported really happened."""
QUICK = ("--force-new-cluster", "--heartbeat-interval", "20", "--election-timeout", "200")


class EtcdExitedError(Exception):
    """etcd does not start on this data."""


@dataclass(frozen=True)
class Trial:
    """One image and its outcome. `seconds` covers reading, verifying and writing. `etcd_starts` is set only for a refusal."""

    version: str
    load: str
    image: str
    outcome: Outcome
    seconds: float
    etcd_starts: bool = False

    @property
    def description(self) -> str:
        return f"{self.seconds:5.2f} s  {self.version}  {self.load:17}  {self.image:45}  {self.outcome.description}"


def trials(
    etcds: list[Etcd], seed: str, loads: tuple[str, ...], count: int, folder: Path, *, per_cluster: int
) -> Iterator[Trial]:
    """Run trials on `count` images, at most `per_cluster` per cluster, cycling through all versions and loads.

    WALs with several segments are slow to read, so they get fewer trials.
    """
    done = 0
    for round_ in range(10**6):
        for etcd in etcds:
            load = loads[round_ % len(loads)]
            place = folder / f"{round_}-{etcd.version}"
            rng = random.Random(f"{seed}-{round_}-{etcd.version}")
            made = logs(etcd, load, f"{seed}-{round_}", place)
            drawn = [(one, kind, earlier) for one in made for kind in KINDS for earlier in (False, True)]
            most = per_cluster // 3 if load == "several segments" else per_cluster
            for one, kind, earlier in rng.sample(drawn, min(most, len(drawn), count - done)):
                at = place / "image"
                image(one.data, at, kind, rng, one.earlier if earlier else None)
                began = time.monotonic()
                outcome = kept(etcd, at)
                seconds = time.monotonic() - began
                name = kind + (", older database" if earlier else "")
                starts = outcome.word == REFUSED and _starts(etcd, at)
                yield Trial(etcd.version, load, name, outcome, seconds, starts)
                shutil.rmtree(at)
                done += 1
            shutil.rmtree(place)
            if done == count:
                return


def verify_images(
    etcds: list[Etcd], seed: str, loads: tuple[str, ...], count: int, folder: Path, *, per_cluster: int
) -> list[Trial]:
    """Run and print the trials. None may differ from its prediction."""
    tried = []
    for trial in trials(etcds, seed, loads, count, folder, per_cluster=per_cluster):
        print(trial.description[:300], flush=True)
        tried.append(trial)
    assert [trial.description for trial in tried if trial.outcome.word == UNLIKE] == []
    return tried


def list_predicted(tried: list[Trial]) -> list[Trial]:
    return [trial for trial in tried if trial.outcome.word == PREDICTED]


@dataclass(frozen=True)
class Loss:
    """One power loss under load: how many acknowledged writes in the survivor's WAL were lost by a forced start.

    `stock` is for etcd alone, `ours` with Requorum. `elsewhere` counts acknowledged writes that only lost members had.
    """

    version: str
    image: str
    acknowledged: int
    elsewhere: int
    tail: int
    stock: int
    ours: int
    wrong: str

    @property
    def description(self) -> str:
        return (
            f"{self.version}  {self.image:32}  {self.acknowledged} acknowledged, {self.elsewhere} held by lost members "
            f"only, {self.tail} entries kept; lost: stock {self.stock}, Requorum {self.ours}  {self.wrong}"
        )


def verify_losses(etcds: list[Etcd], seed: str, count: int, folder: Path) -> list[Loss]:
    """Cause and print power losses, on each version in turn. Requorum may lose no write in any."""
    losses = []
    for number in range(count):
        loss = lose(etcds[number % len(etcds)], f"{seed}-{number}", folder / str(number), join=number % 5 == 0)
        print(loss.description, flush=True)
        losses.append(loss)
    assert [loss.description for loss in losses if loss.wrong or loss.ours] == []
    return losses


def lose(etcd: Etcd, seed: str, folder: Path, *, join: bool) -> Loss:
    """Kill three members under load from eight clients. Force one back, both as it is and after committing its WAL.

    The expected keys come from the oracle, not from Requorum.
    """
    rng = random.Random(seed)
    with Cluster.of(etcd, folder / "cluster", 3) as cluster:
        with Load(cluster, seed, 8, plain=True) as writing:
            writing.run(rng.uniform(0.3, 1.2))
            cluster.kill()
        survivor, kind = rng.choice(cluster.members), rng.choice(POWER_LOSS)
        stock = image(survivor.data, folder / "stock", kind, rng)
        ours = Path(shutil.copytree(stock, folder / "ours"))
        promised = writing.acknowledged & keys_in_log(ours / "member/wal")
        outcome = kept(etcd, ours)
        wrong = outcome.refused or outcome.unlike
        with forced(etcd, stock, survivor) as member:
            lost_by_stock = len(promised - _names(held(member)[1]))
        with forced(etcd, ours, survivor) as member:
            revision, keys = held(member)
            if outcome.prediction:
                wrong = wrong or "; ".join(outcome.prediction.differences(revision, keys))
            if any(keys[key.encode()].version != 1 for key in promised & _names(keys)):
                wrong = wrong or "an entry was applied twice"
            if join and not wrong:
                wrong = _compare_joiner(member, folder)
        elsewhere = len(writing.acknowledged) - len(promised)
    found = Loss(
        etcd.version, kind, len(writing.acknowledged), elsewhere, outcome.kept, lost_by_stock,
        len(promised - _names(keys)), wrong,
    )  # fmt: skip
    shutil.rmtree(folder)
    return found


@contextmanager
def forced(etcd: Etcd, data: Path, like: Member | None = None) -> Iterator[Member]:
    """Start etcd with --force-new-cluster on this data and yield it once it is healthy.

    It uses the name and URLs of `like`, if given. Raises EtcdExitedError if it does not start.
    """
    member = Member(etcd, data.parent, data.name)
    if like is not None:
        member = replace(like, folder=data.parent, directory=data.name, process=None)
    member.start([member], *QUICK)
    try:
        until("a forced etcd", lambda: _has_exited(member) or member.serves())
        if _has_exited(member):
            raise EtcdExitedError
        yield member
    finally:
        member.kill()


def held(member: Member) -> tuple[int, dict[bytes, Key]]:
    """Return the member's revision and all its keys."""
    every = {"key": b64(b"\0"), "range_end": b64(b"\0")}
    return parse_keys(json.dumps(member.client(30).call("kv/range", **every)))


def _has_exited(member: Member) -> bool:
    return member.process is not None and member.process.poll() is not None


def _starts(etcd: Etcd, data: Path) -> bool:
    """Return whether a forced etcd starts on data that Requorum refuses. This modifies the data."""
    try:
        with forced(etcd, data):
            return True
    except EtcdExitedError:
        return False


def _names(keys: Iterable[bytes]) -> set[str]:
    return {key.decode(errors="replace") for key in keys}


def _compare_joiner(member: Member, folder: Path) -> str:
    """Add a new member to a forced one and describe how their hashes differ. Return an empty string if they match."""
    joiner = Member(member.etcd, folder, "joiner")
    member.client(30).call("cluster/member/add", peerURLs=[joiner.peer])
    joiner.start([member, joiner], state="existing")
    try:
        until("the joiner", joiner.serves)
        revision = held(joiner)[0]
        mine, other = member.hash_at(revision), joiner.hash_at(revision)
    finally:
        joiner.kill()
    return "" if mine == other else f"a joiner has hash {other} at revision {revision}, {mine} was expected"
