"""`python -m bench.topologies`: compare the time of a recovery in each topology. See `--help`."""

import argparse
import re
import statistics
import sys
from collections.abc import Iterable, Sequence
from contextlib import closing
from datetime import datetime
from pathlib import Path
from tempfile import mkdtemp

from bench import command, evidence, runbook
from bench.command import say
from bench.rounds import settle
from lab import Lab, LabError, Spec, masters, state, wait, writer
from lab.spec import ON_MASTERS, RELEASES
from requorum.audit.journal.file import Entry, Journal
from requorum.audit.journal.records import ChangeEnded, ChangeIntended, StepBegan, StepEnded

RATIO = 1.3
"""The limit of a topology's time divided by that of the baseline."""
BASELINE = "external"
WITH_IMAGE = ("container", "static-pod")
TOPOLOGIES = ("colocated", *WITH_IMAGE)
LOSSES = ("empty", "later")
RESTARTING = ("test_restart_api", "test_restart_controllers", "test_restore_probe")
"""Name prefixes of the steps that only restart something and verify it."""
RESTART = re.compile(r"systemctl (start|stop|restart) |mv \S*/etcd\.yaml ")
"""Matches the description of a change that stops or starts etcd, in any other step."""


def main(words: Sequence[str]) -> int:
    """Run the benchmark. Return 0 if it is within the limit, 1 if it is not or failed, and 130 after Ctrl-C."""
    arguments = _parser().parse_args(words)
    return command.with_lab(arguments.name, lambda folder: _measure(arguments, folder))


def _measure(arguments: argparse.Namespace, folder: Path) -> int:
    if arguments.name in state.all_names():
        raise LabError(f"the lab {arguments.name!r} already exists; choose another --name")
    evidence.prepare(folder)
    runbook.prepare()
    reports = command.reports_directory(arguments, folder)
    reports.mkdir(parents=True, exist_ok=True)
    seconds: dict[str, dict[str, list[float]]] = {loss: {} for loss in arguments.losses}
    is_met = True
    for topology in (BASELINE, *arguments.topologies):
        # The images always enable v2. Its backup takes time, so the other topologies get it too.
        spec = Spec(name=arguments.name, topology=topology, release=arguments.release, v2=topology not in WITH_IMAGE)
        lab = Lab.up(spec, say=say)
        for loss, times in seconds.items():
            folders = (Path(mkdtemp(prefix=f"{topology}-{loss}-", dir=reports)) for _ in range(arguments.rounds))
            times[topology] = [_recover(lab, loss, round_folder) for round_folder in folders]
            median = statistics.median(times[topology])
            ratio = median / statistics.median(times[BASELINE])
            say(f"{topology}, {loss}: {median:.1f} s without restarts, {ratio:.2f} × {BASELINE} (limit {RATIO})")
            is_met &= ratio <= RATIO
            command.write_result(arguments, {"release": arguments.release, "seconds": seconds})
        lab.down()
    return 0 if is_met else 1


def _recover(lab: Lab, loss: str, reports: Path) -> float:
    """Break, recover and verify the cluster. Return the seconds of Requorum's runs, without restarts."""
    lab.restore(state.WHOLE)
    if lab.record.spec.topology in ON_MASTERS:
        masters.wait_ready(lab)
    with closing(writer.Writer(lab, reports / "writes.jsonl")) as client:
        writes = client.write(200)
    wait.until(lambda: not writer.differences(lab), "every member has the written keys", 30)
    survivor, *lost = lab.hosts
    lab.break_hosts(lost, "dead" if loss == "later" else "destroyed")
    with closing(lab.client(survivor, 30)) as member:
        wait.until(lambda: not member.has_leader(), f"{survivor.name} knows that it has no leader", 30)
    settle()
    seconds = 0.0
    if loss == "later":
        seconds += runbook.recover(lab, reports, options=[f"--lost={host.name}" for host in lost]).seconds
        lab.boot(*lost, wipe=True)
        settle()
    seconds += runbook.recover(lab, reports).seconds
    lab.wait_healthy(within=15)
    if wrong := [*writer.differences(lab), *writer.missing(writes, writer.read_all(lab, survivor))]:
        raise LabError("the recovered data is wrong:\n" + "\n".join(wrong[:20]))
    journals = {path.resolve() for path in reports.glob("*/*/journal.jsonl")}
    return seconds - sum(restart_seconds(Journal(path).entries()) for path in journals)


def restart_seconds(entries: Iterable[Entry]) -> float:
    """Return how many seconds a run spent in restarts. Restarts that overlap count once."""
    began: dict[str, float] = {}
    periods = []
    for entry in entries:
        at, record = datetime.fromisoformat(entry.at.replace("Z", "+00:00")).timestamp(), entry.record
        if isinstance(record, StepBegan):
            began[record.step] = at
        elif isinstance(record, ChangeIntended):
            began[record.change] = at
        elif isinstance(record, StepEnded) and record.step.startswith(RESTARTING):
            periods.append((began.get(record.step, at), at))
        elif isinstance(record, ChangeEnded) and RESTART.match(record.shown):
            periods.append((began[record.change], at))
    total = reached = 0.0
    for start, end in sorted(periods):
        total += max(0.0, end - max(start, reached))
        reached = max(reached, end)
    return total


def _parser() -> argparse.ArgumentParser:
    text = (
        f"Recover from the loss of two of three hosts in each topology, and compare the time with that of {BASELINE}. "
        "The time that systemd, Docker or the node service takes to stop or start a process does not count."
    )
    parser = command.parser("python -m bench.topologies", text)
    parser.add_argument("--topologies", nargs="+", choices=TOPOLOGIES, default=TOPOLOGIES, help="default: all")
    losses = "the hosts come back empty before the recovery, or later and need a second run (default: both)"
    parser.add_argument("--losses", nargs="+", choices=LOSSES, default=LOSSES, help=losses)
    parser.add_argument("--release", default="bookworm", choices=RELEASES, help="the hosts' Debian, and so their etcd")
    return parser


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
