"""The pytest plugin: the step API, the order of steps, site steps, plans, the confirmation and the terminal's output.

It reaches a deployment only through `ManagedCluster` and `RunHooks`.
"""

from requorum.run.verdict import Verdict

# Sets of verdicts for `step(when=...)`.
LOST = frozenset({Verdict.LOST})
"""Quorum is lost, and a new cluster must be forced."""
RESTORE = frozenset({Verdict.RESTORE})
"""A new cluster is restored from a snapshot."""
UNDELETE = frozenset({Verdict.UNDELETE})
"""Deleted keys are written into the running cluster."""
ACTS = frozenset({Verdict.LOST, Verdict.RESTORE, Verdict.UNFINISHED, Verdict.DEGRADED, Verdict.RESTARTABLE})
"""Every verdict under which the runbook changes the members."""
FROM_SURVIVOR = frozenset({Verdict.LOST, Verdict.UNFINISHED, Verdict.DEGRADED, Verdict.RESTARTABLE})
"""The cluster is recovered from the data of a surviving member, with or without quorum."""
QUORUM = frozenset({Verdict.UNFINISHED, Verdict.DEGRADED, Verdict.RESTARTABLE})
"""No new cluster has to be forced, but work remains."""
ANSWERS = frozenset({Verdict.HEALTHY, Verdict.UNFINISHED, Verdict.DEGRADED})
"""The cluster has quorum, or will have once the survivor is started."""
ALWAYS = frozenset(Verdict)
"""Every verdict."""
ABORT = frozenset[Verdict]()
"""No verdict: the step runs only with `--abort`."""
