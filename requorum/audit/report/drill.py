"""The times that a drill has measured. No I/O."""

from requorum.audit.report.model import Report
from requorum.audit.report.outline import function_of
from requorum.audit.report.recovery import Recovery
from requorum.common.times import between, duration

_COMPARISON = "test_equal_data"
"""The step that has found every member serving the same data."""


def describe_drill_times(report: Report, recovery: Recovery) -> str:
    """Return how long after the stop of the majority a write was verified, and the cluster was whole."""
    outage = recovery.outages[0] if recovery.outages else None
    if outage is None or not outage.is_intended or outage.end != "write":
        return ""  # Without the run that stopped the cluster, or the one that saw a write, nothing was measured.
    text = f"The cluster was without writes for {duration(between(outage.began, outage.ended))}"
    for step in report.steps:
        if function_of(step.id) == _COMPARISON and step.outcome == "passed":
            return f"{text}, and whole again {duration(between(outage.began, step.ended))} after it was stopped."
    return f"{text}."
