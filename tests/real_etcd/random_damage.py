"""Damage the files of real members at random, and let etcd judge what `inspect` and `salvage` say about them.

The run continues after a violation, and keeps each failing image in reports/damage/failures/. The seed fixes the requests,
but the pages also depend on timing. To reproduce a failure, give the kept image to `--rerun`.
"""

import argparse
import importlib
import multiprocessing
import pickle
import pkgutil
import random
import shutil
import sys
import tempfile
from collections.abc import Sequence
from concurrent.futures import ProcessPoolExecutor
from dataclasses import dataclass
from functools import cache
from pathlib import Path

from requorum.offline import salvage
from tests.real_etcd.damage_etcd import VERSIONS, get_etcd
from tests.real_etcd.damage_judge import Case, Judge, Outcome
from tests.real_etcd.damage_kinds import KINDS, Image
from tests.real_etcd.damage_recording import load_recording, record
from tests.releases import check_out

_IMAGES_PER_GENERATION = 250
"""After this many images, a new member of each version is recorded."""
_COLUMNS = ("Images", "Called intact", "Salvaged without loss", "Loss reported or refused", "Exceptions", "Violations")
_load_once = cache(load_recording)


@dataclass(frozen=True)
class Trial:
    """One image of a run. Its number determines the kind of damage and the member."""

    number: int
    seed: str
    members: Path
    work: Path
    failures: Path
    release: Path | None

    @property
    def kind(self) -> str:
        return list(KINDS)[self.number % len(KINDS)]

    @property
    def version(self) -> str:
        versions = KINDS[self.kind].versions
        return versions[(self.number % len(KINDS) + self.number // len(KINDS)) % len(versions)]

    @property
    def member(self) -> Path:
        return self.members / f"seed-{self.seed}-etcd-{self.version}-{self.number // _IMAGES_PER_GENERATION}"

    def record_member(self) -> None:
        record(self.version, self.member, self.member.name)

    def run(self) -> Outcome:
        """Build and judge the image, and keep it if there is a violation."""
        kind, rng = KINDS[self.kind], random.Random(f"{self.seed} {self.number}")
        layout = rng.choice(kind.layouts)
        image = Image(_load_once(self.member), layout, rng)
        kind.apply(image)
        folder = self.work / f"seed-{self.seed}-{self.number}-{self.kind}"
        image.write(folder / "image")
        description = f"etcd {self.version}, {layout} WAL; {'; '.join(image.changes)}"
        case = Case(self.kind, self.version, kind.is_harmless, image.truths, description)
        outcome = _judge(case, folder, self.release)
        if outcome.violations:
            (folder / "case.pickle").write_bytes(pickle.dumps(case))
            shutil.rmtree(self.failures / folder.name, ignore_errors=True)
            shutil.move(folder, self.failures)
        else:
            shutil.rmtree(folder)
        return outcome


def _judge(case: Case, folder: Path, release: Path | None) -> Outcome:
    outcome = Judge(case, folder, release).judge()
    said = "intact" if outcome.is_called_intact else "damaged"
    said += ", no loss" if outcome.is_salvaged_without_loss else ", loss or refusal"
    said += ", exception" if outcome.has_exception else ""
    details = [case.description, *(f"VIOLATION {one}" for one in outcome.violations)] if outcome.violations else []
    text = "\n    ".join([f"{folder.name}: {said}", *details])
    (folder / "output/outcome.txt").write_text(f"{text}\n")
    print(text, flush=True)
    return outcome


def format_table(outcomes: Sequence[Outcome]) -> str:
    """Return the numbers of images by kind, as Markdown."""
    groups = {f"`{kind}`": [one for one in outcomes if one.kind == kind] for kind in KINDS} | {"Total": [*outcomes]}
    rows = [["Kind", *_COLUMNS], ["---"] * (len(_COLUMNS) + 1)]
    for name, group in groups.items():
        counts = [
            len(group),
            sum(one.is_called_intact for one in group),
            sum(one.is_salvaged_without_loss for one in group),
            sum(not one.is_salvaged_without_loss for one in group),
            sum(one.has_exception for one in group),
            sum(bool(one.violations) for one in group),
        ]
        rows += [[name, *map(str, counts)]] if group else []
    return "".join(f"| {' | '.join(row)} |\n" for row in rows)


def _run_trials(args: argparse.Namespace, work: Path, release: Path | None) -> list[Outcome]:
    failures = args.reports / "failures"
    failures.mkdir(parents=True, exist_ok=True)
    members = args.members or work / "members"
    trials = [Trial(number, args.seed, members, work, failures, release) for number in range(args.images)]
    trials = [one for one in trials if not args.kind or one.kind in args.kind]
    for version in VERSIONS:
        get_etcd(version)  # Download each once, before the processes need it.
    with ProcessPoolExecutor(args.processes, multiprocessing.get_context("fork")) as pool:
        list(pool.map(Trial.record_member, {one.member: one for one in trials}.values()))
        outcomes = list(pool.map(Trial.run, trials))
    (args.reports / "counts.md").write_text(format_table(outcomes))
    if any(one.violations for one in outcomes):
        print(f"\nThe images with violations are in {failures}.")
    return outcomes


def _absolute(text: str) -> Path:
    return Path(text).absolute()


def main() -> int:
    parser = argparse.ArgumentParser(prog="python -m tests.real_etcd.random_damage", description=__doc__)
    add = parser.add_argument
    add("--images", type=int, default=500, help="the number of images (default: 500)")
    add("--seed", default="1", help="the seed of the requests and the damage (default: 1)")
    add("--kind", action="append", choices=KINDS, metavar="KIND", help="skip the images of other kinds")
    add("--processes", type=int, default=2, help="how many images are judged at once (default: 2)")
    add("--reports", type=_absolute, default="reports/damage", help="where the table and the failing images go")
    add("--members", type=_absolute, help="keep the recorded members in this directory, and reuse them")
    add("--release", metavar="COMMIT", help="judge the Requorum of this commit")
    add("--rerun", nargs="+", type=_absolute, metavar="DIRECTORY", help="judge these kept images again")
    args = parser.parse_args()
    for module in pkgutil.walk_packages(salvage.__path__, "requorum.offline.salvage."):
        importlib.import_module(module.name)  # The forks that run the commands inherit these.
    with tempfile.TemporaryDirectory(prefix="random-damage-") as work:
        release = check_out(args.release, Path(work)) if args.release else None
        if args.rerun:
            outcomes = [_judge(pickle.loads((one / "case.pickle").read_bytes()), one, release) for one in args.rerun]
        else:
            outcomes = _run_trials(args, Path(work), release)
    print(f"\n{format_table(outcomes)}", end="")
    return int(any(one.violations for one in outcomes))


if __name__ == "__main__":
    sys.exit(main())
