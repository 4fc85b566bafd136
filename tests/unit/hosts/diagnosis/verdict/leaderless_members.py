"""Facts of members that run without a leader."""

from dataclasses import replace

from requorum.common.decisions import Decisions
from requorum.hosts.diagnosis.preflight.stopped import exit_key
from requorum.hosts.diagnosis.verdict.diagnose import diagnose
from requorum.hosts.diagnosis.verdict.result import HostDiagnosis
from requorum.hosts.facts.host import HostFacts
from requorum.hosts.facts.machine.activity import Activity, State
from requorum.hosts.facts.network.peers import Link, Outcome
from requorum.inventory.decisions import with_decisions
from tests.unit.builders import inventory, leaderless, name, survey
from tests.unit.hosts.diagnosis.messages import with_starts
from tests.unit.hosts.diagnosis.verdict.stopped_members import start_marker


def running(n: int, state: State = State.WAITING, outcome: Outcome = Outcome.ANSWERED) -> HostFacts:
    host = leaderless(n)
    links = tuple(Link(name(n), name(k), f"https://{name(k)}:2380", outcome) for k in range(3) if k != n)
    seen = Activity(host.processes[0], state, ("/dev/sdb on /srv",), (f"error of m{n}",))
    return replace(host, activity=seen, links=links)


def after_start(host: HostFacts) -> HostFacts:
    return replace(host, marker=start_marker((exit_key(host), "panic: unknown")))


def with_survivor(*hosts: HostFacts, accept_loss: bool = False) -> HostDiagnosis:
    given = with_decisions(inventory(), Decisions(survivor=name(0), accept_loss=accept_loss))
    return diagnose(given, with_starts(survey(*hosts)))
