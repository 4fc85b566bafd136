"""Tell whose clock is wrong. The control node's is the reference."""

from __future__ import annotations

from requorum.facts.host import HostFacts
from requorum.problems import Problem

TOLERANCE_SECONDS = 60
"""Clocks that differ by no more than this agree on whether a certificate is valid."""


def check_clock(facts: HostFacts) -> list[Problem]:
    """Return a problem if a host's clock disagrees with the control node's."""
    if abs(offset := facts.machine.clock_offset) <= TOLERANCE_SECONDS:
        return []
    summary = f"Its clock is {abs(offset):.0f} s {'ahead of' if offset > 0 else 'behind'} the control node's."
    remedy = f"Correct the clock of {facts.name}, unless the control node's is the wrong one. Then rerun."
    return [Problem("clock-skew", facts.name, summary, remedy)]


def clock_advice(*hosts: HostFacts) -> str:
    """Return which of these hosts' clocks to correct, given that they differ."""
    wrong = (f"{one.headline} Correct it." for facts in hosts for one in check_clock(facts))
    return "\n".join(wrong) or "Synchronize the two clocks."
