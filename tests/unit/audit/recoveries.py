"""Made-up journals with the IDs of shipped steps, for the tests of the timeline and of recoveries in several runs."""

from collections.abc import Iterable, Sequence
from datetime import timedelta
from pathlib import Path

from requorum.audit.journal.records import (
    ChangeEnded,
    ChangeIntended,
    Ended,
    HostSurveyed,
    MemberState,
    Mode,
    Noted,
    PhaseBegan,
    PhaseEnded,
    Run,
    StepBegan,
    StepEnded,
    VerdictGiven,
)
from requorum.audit.report.model import Report
from requorum.audit.report.render import read_report
from requorum.run.earlier_runs import outline_earlier_runs
from tests.unit.audit.journals import JournalWriter, Timed

HOSTS = tuple(f"etcd-{number}.example.com" for number in range(5))
FIRST, SECOND, THIRD = "20261123T024107Z", "20261123T054107Z", "20261123T084107Z"
LEADER_LOST = "2026-11-23T02:31:07.120000Z"
"""Ten minutes before the first run."""
LOST: tuple[MemberState, ...] = ("not-serving", "stopped", "unreachable")
SINGLE: tuple[MemberState, ...] = ("serving", "fenced", "fenced")


def survey(
    states: Sequence[MemberState] = LOST, verdict: str = "lost", leader_lost: str = "", past: bool | None = None
) -> list[Timed]:
    """Return a survey that ends two seconds into the run."""
    hosts = HOSTS[: len(states)]
    loss = "Writes on the lost members are lost." if verdict == "lost" else "None."
    given = VerdictGiven(verdict, (), (), HOSTS[0], loss, hosts, FIRST, (), False, leader_lost, past)
    found: list[Timed] = [
        (0 if index else 2, HostSurveyed(host, state != "unreachable", (("data", "128040960 bytes used"),), state))
        for index, (host, state) in enumerate(zip(hosts, states, strict=True))
    ]
    return [*found, (0, given)]


def step(function: str, host: int = 0, *, through: int | None = None, end: str = "passed") -> list[Timed]:
    """Return a step of five seconds with one change. It ends "passed", "writable", "rolled-back" or "killed"."""
    own, target = HOSTS[host], HOSTS[host if through is None else through]
    name = f"{function}[{own}]"
    events: list[Timed] = [
        (0, StepBegan(name, own)),
        (0, PhaseBegan(name, own, "action", "act")),
        (1, ChangeIntended(name, target, "c", "a command")),
    ]
    if end == "killed":
        return events
    events.append((4, ChangeEnded(name, target, "c", "a command", "done", "")))
    if "writable" in end:
        events.append((0, Noted(name, own, "any words", "writable")))
    if "rolled-back" in end:
        events.append((0, Noted(name, own, "any words", "rolled-back")))
        failed = PhaseEnded(name, own, "action", "act", "failed", "", "", "")
        return [*events, (0, failed), (0, StepEnded(name, own, "failed", "x"))]
    passed = PhaseEnded(name, own, "action", "act", "passed", "", "", "")
    return [*events, (0, passed), (0, StepEnded(name, own, "passed", ""))]


def forced() -> list[Timed]:
    """Return the steps up to the first write, which take twenty seconds."""
    stopped = [*step("test_fence", 1), *step("test_stop_survivor")]
    return [*stopped, *step("test_force_new_cluster"), *step("test_restart_without_force", end="writable")]


def recovered(members: int = 3) -> list[Timed]:
    """Return the joins and the end of a run."""
    joins = [event for host in range(1, members) for event in step("test_join", host, through=0)]
    return [*joins, (1, Ended("recovered", 0, "lost", HOSTS[0], HOSTS[:members], (), "", ""))]


def write_run(
    parent: Path, name: str, *streams: Iterable[Timed], operator: str = "anna", mode: Mode = "recovery"
) -> Report:
    """Write a run at the time in its name, with the outlines of earlier runs as a real run records them."""
    writer = JournalWriter(parent / name)
    writer.now += timedelta(hours=int(name[9:11]) - 2)
    earlier = outline_earlier_runs(parent / name, {FIRST: "anna"}) if name != FIRST else []
    writer.write([(0, Run(name, name, "prod", mode, operator, "m", ("pytest",), (), "prod.yaml", "0", "INC-1"))])
    writer.write([*((0, outline) for outline in earlier), *(event for stream in streams for event in stream)])
    return read_report(parent / name)
