"""`python -m bench.backup`: compare an encrypted backup to S3 with a script of etcdctl, zstd, age and rclone."""

import argparse
import json
import os
import shutil
import sys
from collections.abc import Sequence
from dataclasses import asdict, replace
from pathlib import Path

from bench import command, floor, stores, values
from bench.command import positive, say
from bench.filled import Filled
from bench.rounds import Leg, in_turns, median_ratio, settle
from bench.timed import Timed, timed
from lab import Lab, LabError, Spec, binaries, s3
from requorum.offline.backups.snapshot_file import read_saved_snapshot

RATIO, MEMORY = 1.5, 300_000_000
"""The limits at 2 GB: Requorum's time divided by the script's, and the bytes on the control node."""
_SCRIPT = Path(__file__).with_name("backup_floor.sh")
_REMOTE = f"lab:{s3.BUCKET}"
_OBJECT = "snapshot.db.zst.age"


class Bench:
    """A filled lab, an age key, and rclone's settings for the running S3 server."""

    def __init__(self, filled: Filled, folder: Path) -> None:
        self._lab, self._content = filled.lab, filled.content
        self._key, self._snapshot = folder / "key.txt", folder / "snapshot.db"
        timed(["age-keygen", "-o", str(self._key)])
        self._recipient = timed(["age-keygen", "-y", str(self._key)]).output.strip()
        os.environ.update(
            PATH=f"{binaries.conda_program('rclone', 'rclone').parent}:{os.environ['PATH']}",
            RCLONE_CONFIG=os.devnull,
            RCLONE_CONFIG_LAB_TYPE="s3",
            RCLONE_CONFIG_LAB_PROVIDER="SeaweedFS",
            RCLONE_CONFIG_LAB_ENDPOINT=os.environ["AWS_ENDPOINT_URL"],
            RCLONE_CONFIG_LAB_ACCESS_KEY_ID=os.environ["AWS_ACCESS_KEY_ID"],
            RCLONE_CONFIG_LAB_SECRET_ACCESS_KEY=os.environ["AWS_SECRET_ACCESS_KEY"],
        )

    def floor(self) -> Leg:
        """Measure one backup by the script."""
        load, host = settle(), self._lab.hosts[0].name
        return self._verified(floor.run_script(self._lab, _SCRIPT, host, self._recipient, f"{_REMOTE}/{_OBJECT}"), load)

    def requorum(self) -> Leg:
        """Measure one `requorum backup`."""
        load = settle()
        options = [
            "-i",
            str(self._lab.inventory_path),
            "--to",
            f"s3://{s3.BUCKET}/etcd",
            "--encrypt-to",
            self._recipient,
        ]
        return self._verified(timed([sys.executable, "-m", "requorum", "backup", *options]), load)

    def _verified(self, done: Timed, load: float) -> Leg:
        """Read the backup with the standard tools, require the cluster's revision and keys, and remove it."""
        listing = json.loads(timed(["rclone", "lsjson", "--recursive", _REMOTE]).output)
        [path] = [f"{_REMOTE}/{file['Path']}" for file in listing if file["Name"] == _OBJECT]
        script = 'set -o pipefail; rclone cat "$1" | age -d -i "$2" | zstd -d > "$3"'
        timed(["bash", "-c", script, "bash", path, str(self._key), str(self._snapshot)])
        saved = read_saved_snapshot(self._snapshot)
        revision, keys = saved.revision, saved.key_count
        if revision != self._content.revision or keys < self._content.keys:
            raise LabError(f"expected {self._content}, but the backup has {keys} keys at revision {revision}")
        self._snapshot.unlink()
        timed(["rclone", "delete", _REMOTE])
        return Leg(done.seconds, done.cpu, done.memory.peak(), load, ())


def main(words: Sequence[str]) -> int:
    """Run the benchmark. Return 0 if it is within the limits, 1 if it is not or failed, and 130 after Ctrl-C."""
    parser = command.parser("python -m bench.backup", "Time an encrypted backup to S3, in turns with a script.")
    parser.add_argument("--megabytes", type=positive, default=2000, help="size of the database (default: 2000)")
    arguments = parser.parse_args(words)
    return command.with_lab(arguments.name, lambda folder: _measure(arguments, folder))


def _measure(arguments: argparse.Namespace, folder: Path) -> int:
    if not (shutil.which("age") and shutil.which("zstd")):
        raise LabError("the script needs age and zstd; run `apt-get install age zstd`")
    store = replace(stores.parse(f"{arguments.megabytes}MB"), shape="random", value=values.random_value)
    filled = Filled(Lab.up(Spec(name=arguments.name), say=say), store, say)
    filled.fill(copies_needed=2 + 2 * arguments.rounds)  # SeaweedFS frees the space of removed objects only later.
    filled.load()
    (folder / "s3").mkdir()
    rounds = []
    with s3.server(folder / "s3"):
        bench = Bench(filled, folder)
        say(f"\ndatabase: {filled.content.database_bytes / 1e6:.0f} MB")
        say("round    script    cpu    MB   Requorum    cpu    MB   ratio")
        for number, round_ in enumerate(in_turns(bench.floor, bench.requorum, arguments.rounds), 1):
            rounds.append(round_)
            legs = (
                f"{leg.seconds:8.1f}  {leg.cpu:5.1f}  {leg.memory / 1e6:4.0f}" for leg in (round_.floor, round_.runbook)
            )
            say(f"{number:5}  {'   '.join(legs)}  {round_.ratio():6.2f}")
    ratio, memory = median_ratio(rounds), max(round_.runbook.memory for round_ in rounds)
    say(f"median ratio {ratio:.2f} (limit {RATIO} at 2 GB)")
    say(f"peak memory on the control node {memory / 1e6:.0f} MB (limit {MEMORY / 1e6:.0f} MB)")
    command.write_result(arguments, {"ratio": ratio, "memory": memory, "rounds": [asdict(round_) for round_ in rounds]})
    return 0 if ratio <= RATIO and memory <= MEMORY else 1


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
