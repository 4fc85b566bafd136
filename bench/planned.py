"""Measure and verify a drill, a move to new hosts, and the rendering of a report. Each raises LabError if it is wrong."""

import shutil
from contextlib import closing
from functools import partial

from bench import recoveries
from bench.trial import CommandLeg, Trial, require
from lab.spare_hosts import copy_ca, inventory_of, take_out

MOVED = 3
"""The number of members that a move replaces."""


def drill(trial: Trial) -> CommandLeg:
    trial.filled.load()
    lab, inventory = trial.lab, trial.folder / "drills.yaml"
    inventory.write_text(lab.inventory_path.read_text(encoding="utf-8") + "drills: true\n", encoding="utf-8")
    run = partial(trial.run, "recover", "--drill", "--confirm", lab.record.spec.name, "-i", inventory)
    measured = trial.measure(run, None, by_step=True)
    require("\nDRILLED " in measured.output, "a finished drill", measured.output)
    trial.filled.require_keys()
    return measured.leg


def move(trial: Trial) -> CommandLeg:
    """Move three members to three other hosts of the lab."""
    lab = trial.lab
    require(len(lab.hosts) >= 2 * MOVED, "`--members 7`", f"{len(lab.hosts)} hosts")
    trial.filled.load()
    names = [host.short for host in lab.hosts]
    take_out(lab, names[MOVED:])
    copy_ca(lab, to=names[MOVED])
    inventory = inventory_of(lab, names[: 2 * MOVED], trial.folder / "move.yaml")
    options = ("--retire", ",".join(names[:MOVED]), "--confirm", lab.record.spec.name, "-i", inventory)
    measured = trial.measure(partial(trial.run, "recover", *options), None, by_step=True)
    for host in lab.hosts[MOVED : 2 * MOVED]:
        differences = trial.filled.differences(host)
        require(not differences, f"the store's keys on {host.name}", differences)
        with closing(lab.client(host)) as client:
            members = client.members()
        require(len(members) == MOVED, f"{MOVED} members", members)
    return measured.leg


def report(trial: Trial) -> CommandLeg:
    """Render the reports of an ordinary recovery from its journal alone, as after a killed run."""
    recoveries.recover(recoveries.BUMP, trial)
    [journal] = trial.reports.glob("*/*/journal.jsonl")
    run = trial.folder / "unrendered" / journal.parent.name
    run.mkdir(parents=True)
    shutil.copy(journal, run)
    measured = trial.measure(partial(trial.run, "report", run), None)
    require((run / "report.html").is_file(), "a report", measured.output)
    return measured.leg
