"""Measure and verify the commands that only read files. Each function raises LabError if a result is wrong."""

import json
from collections.abc import Callable
from functools import partial
from pathlib import Path

from bench import stores
from bench.filled import LATER_KEY
from bench.timed import Timed
from bench.trial import CommandLeg, Measured, Trial, require

_DATABASE = "member/snap/db"


def verify(trial: Trial) -> CommandLeg:
    snapshot = trial.filled.snapshot
    measured = _measure_beside_status(trial, partial(trial.run, "verify", "--json", snapshot), snapshot)
    if not trial.is_peer:
        require(json.loads(measured.output)["class"] == "intact", "an intact snapshot", measured.output)
    return measured.leg


def inspect_snapshot(trial: Trial) -> CommandLeg:
    return _inspect(trial, trial.filled.snapshot, trial.filled.snapshot)


def inspect_data(trial: Trial) -> CommandLeg:
    return _inspect(trial, trial.filled.data_directory, trial.filled.data_directory / _DATABASE)


def diff(trial: Trial) -> CommandLeg:
    data, snapshot = trial.filled.data_directory, trial.filled.snapshot
    ours = partial(trial.run, "diff", data, snapshot, exits=1)
    measured = _measure_beside_status(trial, ours, data / _DATABASE, snapshot)
    if not trial.is_peer:
        is_right = LATER_KEY.decode() in measured.output and stores.PREFIX.decode() not in measured.output
        require(is_right, f"only {LATER_KEY.decode()} to differ", measured.output)
    return measured.leg


def get(trial: Trial) -> CommandLeg:
    trial.filled.load_files()
    key = stores.key(0).decode()
    arguments = ("get", trial.filled.snapshot, key)
    measured = trial.measure(partial(trial.run, *arguments), partial(trial.run_peer_on_files, *arguments))
    require(measured.output == f"{key}\n{trial.filled.store.value(0).decode()}\n", "its value", measured.output)
    return measured.leg


def salvage(trial: Trial) -> CommandLeg:
    trial.filled.load_files()
    data, result = trial.filled.data_directory, trial.folder / "salvaged.db"
    # One member's files cannot show that they have every write of the cluster.
    options = ("-o", result, "--etcd", trial.filled.programs / "etcd", "--accept-loss")
    measured = trial.measure(
        partial(trial.run, "salvage", data, *options), partial(trial.run_peer_on_files, "salvage", data, result)
    )
    require_snapshot(trial, result)
    return measured.leg


def require_snapshot(trial: Trial, snapshot: Path) -> None:
    """Let etcd's own program confirm that a snapshot is consistent, and has the store's revision and keys."""
    _require_status(trial, trial.run_peer_on_files("status", snapshot).output)


def _inspect(trial: Trial, path: Path, database: Path) -> CommandLeg:
    measured = _measure_beside_status(trial, partial(trial.run, "inspect", "--json", path), database)
    if not trial.is_peer:
        keys = json.loads(measured.output)["inputs"][0]["keys"]
        require(keys >= trial.filled.store.keys, f"at least {trial.filled.store.keys} keys", keys)
    return measured.leg


def _measure_beside_status(trial: Trial, ours: Callable[[], Timed], *databases: Path) -> Measured:
    """Measure a command whose peer is `snapshot status`, and verify the peer's result."""
    trial.filled.load_files()
    measured = trial.measure(ours, partial(trial.run_peer_on_files, "status", *databases))
    if trial.is_peer:
        _require_status(trial, measured.output)
    return measured


def _require_status(trial: Trial, output: str) -> None:
    content = trial.filled.content
    status = json.loads(output.splitlines()[-1])
    # `totalKey` also counts old versions and etcd's own records.
    require(status["revision"] >= content.revision and status["totalKey"] >= content.keys, str(content), status)
