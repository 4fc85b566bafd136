"""Keep a run from repeating the site steps that an earlier run has done."""

import pytest

from requorum.plugin.site.nodes import site_step_id, site_step_of
from requorum.plugin.state import current_run
from requorum.run.site_history import history_of


def find_repetition(item: pytest.Function) -> str:
    """Return why an item is not to be repeated; empty if it may run."""
    run = current_run(item.config)
    step = site_step_of(item)
    if step is None or run.checks_readiness:
        return ""
    step_id = site_step_id(item.nodeid)
    if step.once and (reason := history_of(run).done.get(step_id)):
        return reason
    is_pending = any(pending.step == step_id for pending in run.pending_steps)
    if run.has_only_pending_steps and not is_pending and not step.last:
        return "It is not pending with these parameters."
    return ""
