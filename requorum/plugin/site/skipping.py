"""`--skip-step`: check its values, and offer it wherever site code would hold up a run."""

from __future__ import annotations

from collections.abc import Collection

from requorum.inventory.problem import quoted
from requorum.plugin.options import usage_error
from requorum.plugin.outcome import UNCHANGED
from requorum.plugin.site.collection import SiteCollection
from requorum.plugin.site.names import is_file_named


def check_skipped(skipped: Collection[str], sites: SiteCollection | None) -> None:
    """Raise UsageError unless each value of `--skip-step` names one site step, or a file of them."""
    known = sites.step_names if sites else []
    for given in skipped:
        named = [name.full for name in known if name.is_called(given)]
        if len(named) > 1:
            raise usage_error(f"--skip-step {given} is ambiguous. {UNCHANGED}", f"Give one of: {', '.join(named)}")
        if named or any(is_file_named(name.file, [given]) for name in known):
            continue
        listing = [f"  {name.shorten(known)} (in {name.file})" for name in known]
        raise usage_error(
            f"--skip-step names {quoted(given)}, which is not a site step. {UNCHANGED}",
            f"Requorum's own steps cannot be skipped. {'The site steps are:' if known else 'This run has no site steps.'}",
            *listing,
        )
