"""Rehearse seeds: build each situation, act as the operator, and ask etcd how it ended."""

import contextlib
import json
import shutil
import tempfile
import time
from collections.abc import Iterator, Sequence
from dataclasses import replace
from pathlib import Path

from lab import inventory, rehearse, state
from lab.cluster import Lab
from lab.drawn import faults, judge
from lab.drawn.advice import Flags
from lab.drawn.judge import Command, Outcome, Served, Written
from lab.drawn.members import PASSWORD, PREFIX, Members
from lab.drawn.outside import PROXY_PASSWORD, cause_on
from lab.drawn.situation import INTACT, Situation, draw
from lab.drawn.terminal import Say, Terminal
from lab.errors import LabError
from lab.parallel import in_parallel
from lab.spec import Host, Spec
from lab.witness import OnHosts, Witness


def rehearse_seeds(
    seeds: Sequence[int], name: str, reports: Path, say: Say, *, keep: bool = False, past: bool = False
) -> int:
    """Rehearse each seed, and return 1 if any failed.

    Args:
        seeds: those with the same kind of lab run one after the other, and share it.
        name: the name of the temporary lab.
        reports: gets a directory for each seed, which replaces that of an earlier run.
        say: receives the output.
        keep: stop at the first seed that fails, and leave its lab up.
        past: draw only the faults, and cause them on the cluster with a past.
    """
    situations = {seed: draw(seed, past=past) for seed in seeds}
    outcomes: dict[int, Outcome] = {}
    with rehearse.reserved(
        Spec(name=name, members=max(situation.spec.members for situation in situations.values()))
    ) as cleanup:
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
        witness = None
        if situation.spec.past:
            witness = Witness(OnHosts(lab))
        else:
            _write_inventory(lab, situation)
        with tempfile.TemporaryDirectory(dir=lab.record.directory) as scratch:
            written = faults.build(members, Path(scratch))
    except LabError as error:
        say(f"  {error}")
        outcome = Outcome.NOT_BUILT
    else:
        say(f"  The hosts took {booted - started:.0f} s, and the data and faults {time.monotonic() - booted:.0f} s.")
        outcome = _operate(members, written, Terminal(lab, directory, say), witness)
    if outcome.is_failure:
        with contextlib.suppress(LabError):  # there may be no lab
            _save_logs(Members(Lab.attach(name), situation), directory)
    else:
        shutil.rmtree(directory / "reports", ignore_errors=True)
    return outcome


def _boot(spec: Spec) -> Lab:
    """Return a lab with fresh hosts, on which etcd has never run. With a past, return it as it was built."""
    with contextlib.suppress(LabError):  # there is no lab to reuse
        lab = Lab.attach(spec.name)
        if lab.record.spec == spec and lab.inventory_path.exists():
            if spec.past:
                lab.restore(state.WHOLE)
            else:
                lab.reinstall_idle()
            return lab
    rehearse.take_down(spec.name)
    return Lab.up(spec, idle=not spec.past)


def _write_inventory(lab: Lab, situation: Situation) -> None:
    text = inventory.text(lab.record)
    if situation.has_auth:
        path = lab.secrets / "etcd-password"
        path.touch(0o600)
        path.write_text(PASSWORD, encoding="utf-8")
        text = text.replace("\netcd:\n", f"\netcd:\n  auth: {{user: root, password_file: {path}}}\n")
    state.write_atomically(lab.inventory_path, text)


def _operate(members: Members, written: Written, terminal: Terminal, witness: Witness | None) -> Outcome:
    cause = members.situation.outside_cause
    end_outage = _end_outside_cause if cause else _end_other_faults
    wrong = []
    try:
        for fault in end_outage(members, written, terminal):
            wrong.append(fault)
    except LabError as error:
        wrong.append(str(error))
    wrong += terminal.faults
    wrong += judge.find_bad_messages(terminal.recoveries)
    if cause == "proxy":
        wrong += judge.find_password(terminal.directory, PROXY_PASSWORD)
    last = terminal.recoveries[-1]
    if witness and last.code == 0:
        wrong += witness.look_again()
    if last.code:
        wrong += last.output.strip().split("\n\n")[-1].splitlines()[:8]
    for line in dict.fromkeys(wrong):
        terminal.say(f"  ! {line}")
    return judge.classify(terminal.recoveries, wrong, had_outside_cause=bool(cause or members.having("blocked")))


def _end_other_faults(members: Members, written: Written, terminal: Terminal) -> Iterator[str]:
    """Recover with at most two commands, and yield what is wrong."""
    last = judge.follow(terminal.recover)[-1]
    corrupt = members.having("corrupt")
    if corrupt and len(terminal.recoveries) == 1 and (choice := judge.choose_right_data(last, corrupt)):
        last = terminal.recover(choice)
    if blocked := members.having("blocked"):
        if not judge.names_blocked_port(last, blocked):
            yield "no refusal names the blocked hosts and their port"
        faults.unblock(members)
        terminal.say("  The peer ports are open again.")
        last = judge.follow(terminal.recover, last.flags)[-1]
    if last.code == 0:
        flags = tuple(flag for command in terminal.recoveries for flag in command.flags)
        yield from _examine(members, judge.required_keys(written, flags))


def _end_outside_cause(members: Members, written: Written, terminal: Terminal) -> Iterator[str]:
    """Follow all advice while the cause is present, recover without the cause, and yield what is wrong."""
    cause = members.situation.outside_cause
    hindered = members.having(cause)
    intact = members.having(*INTACT)
    false_successes = []

    def recover(flags: Flags) -> Command:
        command = terminal.recover(flags)
        if command.code == 0 and not all(in_parallel(members.is_serving, hindered)):
            false_successes.append("a run succeeded although a member does not serve")
        return command

    last = judge.follow_all(recover, terminal.paste)
    yield from false_successes
    yield from judge.find_blame(terminal.recoveries, intact)
    # A printed command may have removed the cause before the last run.
    failed = [command for command in terminal.recoveries if command.code != 0 and command.flags == last.flags]
    if failed and not judge.names_cause(failed[-1], cause_on(hindered[0], cause).name, hindered):
        yield "the outcome does not name the outside cause and its hosts"

    faults.remove_outside_cause(members)
    terminal.say("  The outside cause is removed.")
    # Only a host without power may still need a decision.
    last = judge.follow(terminal.recover, last.flags)[-1] if members.having("off") else terminal.recover(last.flags)
    for host in intact:
        if not members.has_own_wal(host):
            yield f"{host.short} no longer has its own data"
    if last.code == 0:
        after = members.list_ids(next(host for host in intact if host in members.voters))
        yield from judge.find_rebuilt(written.member_ids, after, {host: members.read_log(host) for host in intact})
        yield from _examine(members, judge.required_keys(written, ()))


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
            voters=[",".join(member["peerURLs"]) for member in listed if not member.get("isLearner")],
            learners=[",".join(member["peerURLs"]) for member in listed if member.get("isLearner")],
        )

    served = dict(zip(hosts, in_parallel(read, hosts), strict=True))
    wrong = judge.find_faults(served, required | after, members.having("off"), voters)
    if alarms := members.ask(voters[0], "alarm list", within=10).strip():
        wrong.append(f"an alarm is still raised: {alarms}")
    # Only an etcd without authentication accepts a wrong password.
    wrong_login = "--user root:wrong get x"
    if members.situation.has_auth and members.lab.etcdctl(voters[0], wrong_login, check=False).returncode == 0:
        wrong.append("authentication is no longer enabled")
    return wrong


def _save_logs(members: Members, directory: Path) -> None:
    for host in filter(members.lab.is_on, members.lab.hosts):
        (directory / f"{host.short}.log").write_text(members.read_log(host), encoding="utf-8")
