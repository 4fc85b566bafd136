"""Fuzz the targets with atheris, one process at a time. Exits with a status other than 0 if anything is found."""

import argparse
import os
import random
import resource
import subprocess
import sys
import traceback
from pathlib import Path

import atheris

with atheris.instrument_imports(include=["requorum"]):
    from tests.fuzz.mutations import Mutator
    from tests.fuzz.targets import TARGETS

MAX_BYTES, MAX_SECONDS, MAX_RESIDENT_MB, MAX_DATA = 32 << 10, 5, 500, 1 << 30


def fuzz(name: str, seconds: int, corpus: Path, findings: Path) -> None:
    """Run libFuzzer, which ends the process. An exception is saved once for each line that raises it."""
    target = TARGETS[name]
    for number, seed in enumerate(target.seeds):
        (corpus / f"seed-{number}").write_bytes(seed)

    def read(data: bytes) -> None:
        try:
            target.read(data)
        except Exception as error:  # noqa: BLE001
            frames = traceback.extract_tb(error.__traceback__)
            frame = next((one for one in reversed(frames) if "/requorum/" in one.filename), frames[-1])
            path = findings / f"{type(error).__name__}-{Path(frame.filename).stem}-{frame.lineno}"
            if not path.exists():
                path.write_bytes(data)
                traceback.print_exc(limit=-8)

    def mutate(data: bytes, size: int, seed: int) -> bytes:
        return target.mutate(Mutator(random.Random(seed), atheris.Mutate), data)[:size]

    resource.setrlimit(resource.RLIMIT_DATA, (MAX_DATA, MAX_DATA))  # also stops an allocation that is never touched
    limits = [f"-max_len={MAX_BYTES}", f"-timeout={MAX_SECONDS}", f"-rss_limit_mb={MAX_RESIDENT_MB}"]
    output = [f"-artifact_prefix={findings}{os.sep}", "-verbosity=0", "-print_final_stats=1"]
    atheris.Setup([name, str(corpus), f"-max_total_time={seconds}", *limits, *output], read, custom_mutator=mutate)
    atheris.Fuzz()


def main() -> int:
    parser = argparse.ArgumentParser(prog="python -m tests.fuzz", description=__doc__)
    parser.add_argument("--target", action="append", choices=TARGETS, help="can be repeated (default: all)")
    parser.add_argument("--seconds", type=int, default=200, help="for each target (default: %(default)s)")
    parser.add_argument("--output", type=Path, default=Path("reports/fuzz"), help="default: %(default)s")
    parser.add_argument("--child", help=argparse.SUPPRESS)
    args = parser.parse_args()
    has_failed = False
    for name in [args.child] if args.child else args.target or TARGETS:
        corpus, findings = args.output / name / "corpus", args.output / name / "findings"
        if args.child:
            fuzz(name, args.seconds, corpus, findings)
            break
        corpus.mkdir(parents=True, exist_ok=True)
        findings.mkdir(exist_ok=True)
        for path in findings.iterdir():  # earlier findings are tried again
            path.replace(corpus / path.name)
        status = subprocess.call([sys.executable, "-m", "tests.fuzz", *sys.argv[1:], "--child", name])
        found = sorted(findings.iterdir())
        print(f"{name}: exit status {status}, {len(found)} findings", *found, sep="\n  ", flush=True)
        has_failed |= bool(status or found)
    return int(has_failed)


if __name__ == "__main__":
    sys.exit(main())
