"""Rehearse seeds: build each situation, act as the operator, and ask etcd how it ended."""

from __future__ import annotations

import contextlib
import json
import os
import shlex
import shutil
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Sequence
from dataclasses import replace
from pathlib import Path

from lab import inventory, rehearse, state
from lab.cluster import Lab
from lab.drawn import faults, judge
from lab.drawn.judge import Command, Flags, Outcome, Served, Written
from lab.drawn.members import PASSWORD, PREFIX, Members
from lab.drawn.outside import cause_on
from lab.drawn.situation import INTACT, Situation, draw
from lab.errors import LabError
from lab.parallel import in_parallel
from lab.spec import Host, Spec

Say = Callable[[str], None]
COMMAND_SECONDS = 400


def rehearse_seeds(seeds: Sequence[int], name: str, reports: Path, say: Say, *, keep: bool = False) -> int:
    """Rehearse each seed, and return 1 if any failed.

    Args:
        seeds: those with the same kind of lab run one after the other, and share it.
        name: the name of the temporary lab.
        reports: gets a directory for each seed, which replaces that of an earlier run.
        say: receives the output.
        keep: stop at the first seed that fails, and leave its lab up.
    """
    situations = {seed: draw(seed) for seed in seeds}
    outcomes: dict[int, Outcome] = {}
    with rehearse.reserved(Spec(name=name, members=max(one.spec.members for one in situations.values()))) as cleanup:
        for seed in sorted(seeds, key=lambda seed: repr(situations[seed].spec)):
            say(f"seed {seed}: {situations[seed].describe()}")
            started, directory = time.monotonic(), reports.absolute() / f"seed-{seed}"
            outcome = outcomes[seed] = _rehearse(situations[seed], name, directory, say)
            evidence = f"; the output and etcd's logs are in {directory}" if outcome.is_failure else ""
            say(f"seed {seed}: {outcome.value} ({time.monotonic() - started:.0f} s){evidence}\n")
            if keep and outcome.is_failure:
                cleanup.pop_all()
                say(f"The lab is still up. Its inventory is {state.directory_of(name) / 'inventory.yaml'}.")
                say(f"To remove it, run: python -m lab down --name {name}")
                break
    if len(seeds) > 1:
        say(judge.tabulate(outcomes))
    return int(any(outcome.is_failure for outcome in outcomes.values()))


def _rehearse(situation: Situation, name: str, directory: Path, say: Say) -> Outcome:
    started = time.monotonic()
    shutil.rmtree(directory, ignore_errors=True)
    directory.mkdir(parents=True)
    (directory / "situation.txt").write_text(situation.describe() + "\n", encoding="utf-8")
    try:
        lab = _boot(replace(situation.spec, name=name))
        booted = time.monotonic()
        members = Members(lab, situation)
        _write_inventory(lab, situation)
        with tempfile.TemporaryDirectory(dir=lab.record.directory) as scratch:
            written = faults.build(members, Path(scratch))
    except LabError as error:
        say(f"  {error}")
        outcome = Outcome.NOT_BUILT
    else:
        say(f"  The hosts took {booted - started:.0f} s, and the data and faults {time.monotonic() - booted:.0f} s.")
        outcome = _operate(members, written, directory, say)
    if outcome.is_failure:
        with contextlib.suppress(LabError):  # there may be no lab
            _save_logs(Members(Lab.attach(name), situation), directory)
    else:
        shutil.rmtree(directory / "reports", ignore_errors=True)
    return outcome


def _boot(spec: Spec) -> Lab:
    """Return a lab with fresh hosts, on which etcd has never run."""
    with contextlib.suppress(LabError):  # there is no lab to reuse
        lab = Lab.attach(spec.name)
        if lab.record.spec == spec and lab.inventory_path.exists():
            lab.reinstall_idle()
            return lab
    rehearse.take_down(spec.name)
    return Lab.up(spec, idle=True)


def _write_inventory(lab: Lab, situation: Situation) -> None:
    text = inventory.text(lab.record)
    if situation.has_auth:
        path = lab.secrets / "etcd-password"
        path.touch(0o600)
        path.write_text(PASSWORD, encoding="utf-8")
        text = text.replace("\netcd:\n", f"\netcd:\n  auth: {{user: root, password_file: {path}}}\n")
    state.write_atomically(lab.inventory_path, text)


def _operate(members: Members, written: Written, directory: Path, say: Say) -> Outcome:
    commands: list[Command] = []

    def recover(flags: Flags) -> Command:
        started = time.monotonic()
        command = _recover(members.lab, flags, directory / f"{len(commands) + 1}-recover.txt")
        say(
            f"  $ {shlex.join(['requorum', 'recover', *flags])}: exit {command.code} ({time.monotonic() - started:.0f} s)"
        )
        commands.append(command)
        return command

    wrong, cause, intact = [], members.situation.outside_cause, members.having(*INTACT)
    last = judge.follow(recover)[-1]
    try:
        if blocked := members.having("blocked"):
            if not judge.names_blocked_port(last, blocked):
                wrong.append("no refusal names the blocked hosts and their port")
            faults.unblock(members)
            say("  The peer ports are open again.")
            last = judge.follow(recover, last.flags)[-1]
        elif cause:
            if len(commands) == 1 or commands[-2].flags != last.flags:  # The run after a failed start could escalate.
                last = recover(last.flags)
            wrong += judge.find_blame(commands, intact)
            hindered = members.having(cause)
            is_overcome = last.code == 0 and all(map(members.has_leader, hindered))
            if not is_overcome and not judge.names_cause(last, cause_on(hindered[0], cause).name, hindered):
                wrong.append("the outcome does not name the outside cause and its hosts")
            faults.remove_outside_cause(members)
            say("  The outside cause is removed.")
            # Only a host without power may still need a decision.
            last = judge.follow(recover, last.flags)[-1] if members.having("off") else recover(last.flags)
        if last.code == 0 and cause:
            after = members.list_ids(next(host for host in intact if host in members.voters))
            wrong += judge.find_rebuilt(written.member_ids, after, {host: members.read_log(host) for host in intact})
        if last.code == 0:
            required = judge.required_keys(written, tuple(flag for one in commands for flag in one.flags))
            wrong += _examine(members, required)
    except LabError as error:
        wrong.append(str(error))
    wrong += judge.find_bad_messages(commands)
    for line in wrong + (last.output.strip().split("\n\n")[-1].splitlines()[:8] if last.code else []):
        say(f"  ! {line}")
    return judge.classify(commands, wrong, had_outside_cause=bool(blocked or cause))


def _recover(lab: Lab, flags: Flags, output: Path) -> Command:
    command = ["timeout", "--kill-after=20", str(COMMAND_SECONDS), sys.executable, "-m", "requorum", "recover"]
    command += ["-i", str(lab.inventory_path), "--confirm", lab.record.spec.name, *flags]
    environment = {name: value for name, value in os.environ.items() if not name.startswith("PYTEST_")}
    with output.open("wb") as stream:
        process = subprocess.Popen(
            command,
            cwd=output.parent,
            env=environment,
            stdin=subprocess.DEVNULL,
            stdout=stream,
            stderr=stream,
            start_new_session=True,
        )
        code = rehearse.wait_for(process)
    return Command(flags, code, output.read_text(encoding="utf-8", errors="replace"))


def _examine(members: Members, required: judge.Keys) -> list[str]:
    """Write through each voter and read from each member. Raises LabError if one does not serve."""
    hosts = members.without("off")
    voters = [host for host in hosts if host in members.voters]
    after = {f"{PREFIX}after-{host.short}": "x" for host in voters}
    for host, key in zip(voters, after, strict=True):
        members.ask(host, f"put {key} x", within=10)
    members.wait_stored(hosts, max(after))

    def read(host: Host) -> Served:
        lines = members.ask(host, f"get --consistency s --prefix {PREFIX}", within=10).splitlines()
        lister = host if host in voters else voters[0]  # a learner does not serve the member list
        listed = json.loads(members.ask(lister, "member list -w json", within=10))["members"]
        return Served(
            keys=dict(zip(lines[::2], lines[1::2], strict=False)),
            voters=[",".join(one["peerURLs"]) for one in listed if not one.get("isLearner")],
            learners=[",".join(one["peerURLs"]) for one in listed if one.get("isLearner")],
        )

    served = dict(zip(hosts, in_parallel(read, hosts), strict=True))
    wrong = judge.find_faults(served, required | after, members.having("off"), voters)
    if alarms := members.ask(voters[0], "alarm list", within=10).strip():
        wrong.append(f"an alarm is still raised: {alarms}")
    if members.situation.has_auth and members.lab.etcdctl(voters[0], "get x", check=False).returncode == 0:
        wrong.append("authentication is no longer enabled")
    return wrong


def _save_logs(members: Members, directory: Path) -> None:
    for host in filter(members.lab.is_on, members.lab.hosts):
        (directory / f"{host.short}.log").write_text(members.read_log(host), encoding="utf-8")
