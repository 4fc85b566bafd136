"""Compare the clocks of the members' nodes. The control node's clock may be wrong."""

from __future__ import annotations

from collections.abc import Mapping

from requorum.common.problems import Problem
from requorum.etcd.tls.clocks import MAX_CLOCK_SKEW_SECONDS, ClockOffset


def check_clocks(offsets: Mapping[str, ClockOffset]) -> list[Problem]:
    """Return a problem if two clocks are certain to differ by more than those of hosts may."""
    if not offsets:
        return []
    # Reading a clock takes time, so each offset is a range. Only the gap between two ranges is certain.
    ahead = max(offsets, key=lambda name: offsets[name].least)
    behind = min(offsets, key=lambda name: offsets[name].most)
    skew = offsets[ahead].relative_to(offsets[behind]).least
    if skew <= MAX_CLOCK_SKEW_SECONDS:
        return []
    summary = f"Its clock is at least {int(skew)} s ahead of that of {behind}."
    return [Problem("clock-skew", ahead, summary, "Synchronize the clocks of the two pods' nodes, and rerun.")]
