"""Damage members in each way, rescue them, and compare what a real etcd serves with the truth. Print a table."""

import argparse
import sys
import tempfile
from collections.abc import Iterator, Sequence
from contextlib import ExitStack
from dataclasses import dataclass
from pathlib import Path

from lab import binaries
from requorum.etcd.storage.bolt_pages import newest_meta
from requorum.etcd.storage.wal.remains import read_remains
from requorum.offline.salvage.input_files import map_segment
from requorum.offline.salvage.rescue.plan import plan_rescue
from requorum.offline.salvage.rescue.result import Database, Rescue
from tests.database_damage import KINDS
from tests.real_etcd import rescue_baseline
from tests.real_etcd.rescue_member import DATABASE, KnownMember, Served, generate, restore, single_member
from tests.real_etcd.tail_cluster import Etcd

_NO_WRONG_KEY = ("no-meta", "lost-writes")
_EVERY_KEY = (*_NO_WRONG_KEY, "no-root", "no-branch")


@dataclass(frozen=True)
class Score:
    """How many keys have the true value, and how many have another one or should not exist."""

    right: int
    wrong: int

    @classmethod
    def of(cls, values: dict[bytes, bytes], truth: Served) -> Score:
        right = len(values.items() & truth.values.items())
        return cls(right, len(values) - right)


@dataclass(frozen=True)
class Trial:
    """The result of one rescue."""

    keys: int
    ours: Score
    baseline: Score
    is_complete: bool
    uncertain: int
    unlisted: int
    """The wrong keys that are not listed as uncertain."""
    false_claims: tuple[str, ...]

    def missed_targets(self, kind: str) -> list[str]:
        right = self.keys if kind in _EVERY_KEY else self.baseline.right
        wrong = 0 if kind in _NO_WRONG_KEY else self.baseline.wrong
        missed = {
            f"{self.ours.right} right keys, expected at least {right}": self.ours.right < right,
            f"{self.ours.wrong} wrong keys, expected at most {wrong}": self.ours.wrong > wrong,
        }
        return [text for text, is_missed in missed.items() if is_missed]


def judge(etcd: Etcd, known: KnownMember, kind: str, folder: Path) -> Trial:
    """Rescue a member with one kind of damage, and have etcd restore and serve the result."""
    damaged, snapshot, truth = folder / "damaged.db", folder / "rescued.db", known.truth
    damaged.write_bytes(known.damaged(kind))
    with ExitStack() as files:
        segments = [(path.name, map_segment(path, files)) for path in sorted(known.data.glob("member/wal/*.wal"))]
        rescue = plan_rescue([Database(kind, damaged)], read_remains("wal", segments).stretches, etcd.version)
        rescue.write(snapshot)
    cluster = single_member(etcd, folder / "restored")
    restore(snapshot, cluster.members[0])
    with cluster:
        served = Served.read(cluster.members[0].client(60))
    page_size = newest_meta((known.data / DATABASE).read_bytes()).page_size
    wrong = {key for key, _ in served.values.items() - truth.values.items()}
    return Trial(
        keys=len(truth.values),
        ours=Score.of(served.values, truth),
        baseline=Score.of(rescue_baseline.read_keys(damaged.read_bytes(), page_size), truth),
        is_complete=rescue.is_complete,
        uncertain=rescue.uncertain,
        unlisted=len(wrong - {one.key for one in rescue.uncertain_keys}),
        false_claims=tuple(_false_claims(rescue, served, truth)),
    )


def _false_claims(rescue: Rescue, served: Served, truth: Served) -> Iterator[str]:
    if rescue.is_complete and served != truth:
        yield "it is called complete, but its records, leases or revision differ from the truth"
    claimed = (rescue.key_count, rescue.leases, rescue.revision)
    if claimed != (found := (len(served.records), len(served.leases), served.revision)):
        yield f"it claims the keys, leases and revision {claimed}, but etcd serves {found}"
    if rescue.highest_revision < truth.revision:
        yield f"clients saw revision {truth.revision}, but it allows only {rescue.highest_revision}"


def _row(kind: str, trials: Sequence[Trial]) -> str:
    keys, cells = sum(one.keys for one in trials), []
    for scores in ([one.ours for one in trials], [one.baseline for one in trials]):
        share = sum(one.right for one in scores) * 10_000 // keys / 100  # rounded down, so 100 means every key
        cells.append(f"{share:g} %, {sum(one.wrong for one in scores)}")
    cells.append(f"{sum(one.uncertain for one in trials) * 100 / keys:.1f} %")
    cells.append(str(sum(one.is_complete for one in trials)))
    cells.append(str(sum(not one.missed_targets(kind) for one in trials)))
    return f"| `{kind}` | {KINDS[kind]} | {' | '.join(cells)} |"


def main() -> int:
    """Return 1 if a rescue misses a target or makes a false claim."""
    parser = argparse.ArgumentParser(prog="python -m tests.real_etcd.rescue_accuracy", description=__doc__)
    parser.add_argument("directory", type=Path, help="where the members are kept for later runs")
    parser.add_argument("--etcd", default="3.5.30", help="a directory with etcd and its tools")
    parser.add_argument("--seeds", type=int, default=20, help="how many members (default: 20)")
    parser.add_argument("--first", type=int, default=1, help="the first seed")
    parser.add_argument("--kinds", nargs="+", choices=KINDS, default=list(KINDS))
    args = parser.parse_args()
    if args.seeds < 1:
        parser.error("--seeds must be at least 1")
    etcd, has_failed = Etcd(Path(binaries.directory(args.etcd))), False
    trials: dict[str, list[Trial]] = {kind: [] for kind in args.kinds}
    for seed in map(str, range(args.first, args.first + args.seeds)):
        known = generate(etcd, args.directory.absolute() / seed, seed)
        for kind, found in trials.items():
            with tempfile.TemporaryDirectory() as folder:
                found.append(trial := judge(etcd, known, kind, Path(folder)))
            failures = [*trial.missed_targets(kind), *trial.false_claims]
            has_failed |= bool(failures)
            print(f"seed {seed}, {kind}: {trial}", *failures, sep="\n  MISSED: ", file=sys.stderr)
    print("| Kind | Damage | Rescue: right, wrong | Baseline: right, wrong | Uncertain | Complete | On target |")
    print("| --- " * 7 + "|", *(_row(kind, found) for kind, found in trials.items()), sep="\n")
    unlisted = sum(one.unlisted for found in trials.values() for one in found)
    print(f"\nWrong keys that are not listed as uncertain: {unlisted}")
    return int(has_failed)


if __name__ == "__main__":
    sys.exit(main())
