"""Compare the clocks of hosts with the control node's."""

from requorum.common.problems import Problem
from requorum.etcd.tls.clocks import Clock
from requorum.hosts.facts.host import HostFacts


def clock_of(facts: HostFacts) -> Clock:
    return Clock(facts.name, facts.machine.time, facts.machine.clock_offset)


def check_clock(facts: HostFacts) -> list[Problem]:
    """Return a problem if a host's clock disagrees with the control node's."""
    return clock_of(facts).check()


def clock_advice(*hosts: HostFacts) -> str:
    """Return which of these hosts' clocks to correct, given that they differ."""
    advice = []
    for facts in hosts:
        advice += [f"{problem.headline} Correct it." for problem in check_clock(facts)]
    # Two clocks can each be close enough to the control node's, and still be too far from each other.
    return "\n".join(advice) or "Synchronize the two clocks."
