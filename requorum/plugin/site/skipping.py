"""`--skip-step`: check its values, and offer it wherever site code would hold up a run."""

from collections.abc import Collection

from requorum.common.problems import Problem
from requorum.common.wording import lines
from requorum.inventory.problem import quoted
from requorum.plugin import options
from requorum.plugin.options import usage_error
from requorum.plugin.outcome import UNCHANGED
from requorum.plugin.output.confirm import NotConfirmedError, SiteSteps
from requorum.plugin.output.layout import labelled
from requorum.plugin.output.screen import Write
from requorum.plugin.scheduling.ordering import read_steps
from requorum.plugin.site.collection import SiteCollection
from requorum.plugin.site.names import StepName, is_file_named, offer_skip
from requorum.run.base_run import BaseRun

_PLACE_IT = lines(
    "Move each such test to checks/, or give it a position with a line such as this one:",
    '  @step("Title", before="force_new_cluster")',
)


class SiteProblems(list[Problem]):
    """What is wrong with the site's code, in `Run.local_state`. A check reports it."""


def check_skipped(skipped: Collection[str], sites: SiteCollection | None) -> None:
    """Raise UsageError unless each value of `--skip-step` names one site step, or a file of them."""
    known = sites.step_names if sites else []
    files = [file for site in (sites.sites if sites else ()) for file in site.files]
    has_unread_files = any(file in skipped for file in files) or bool(sites and _find_faults(sites, ()))
    for given in skipped:
        named = [name.full for name in known if name.is_called(given)]
        if len(named) > 1:
            raise usage_error(f"--skip-step {given} is ambiguous. {UNCHANGED}", f"Give one of: {', '.join(named)}")
        if named or given in files:
            continue
        if has_unread_files and f"test_{given.removeprefix('test_')}" not in read_steps(options.RUNBOOK):
            continue  # The step may be in one of those.
        listing = [f"  {name.shorten(known)} (in {name.file})" for name in known]
        raise usage_error(
            f"--skip-step names {quoted(given)}, which is not a site step. {UNCHANGED}",
            f"Requorum's own steps cannot be skipped. {'The site steps are:' if known else 'This run has no site steps.'}",
            *listing,
        )


def find_problems(sites: SiteCollection) -> SiteProblems:
    """Return the site code that cannot be used, and the tests in runbook/ that have no position."""
    problems = SiteProblems()
    for fault in (_find_faults(sites, ()) | sites.errors).values():
        summary = lines("The site's code cannot be used.", fault)
        problems.append(Problem("site-code-unusable", "", summary, "Correct the site's code."))
    if unplaced := _describe_unplaced(sites):
        problems.append(Problem("site-code-unusable", "", unplaced, _PLACE_IT))
    return problems


def admit_sites(run: BaseRun, sites: SiteCollection, write: Write) -> None:
    """Apply `--skip-step`, which the survey may have recalled. Raises NotConfirmedError if site code cannot be used."""
    skipped = run.inventory.decisions.skip_step
    kept = SiteSteps()
    for site in sites.sites:
        site.leave_out(skipped)
        for (file, test), step in site.steps.items():
            if not StepName(site.name_of(file), test).find_skip(skipped):
                kept.append(step)
    run.local_state.put(kept)

    faults = _find_faults(sites, skipped)
    unplaced = _describe_unplaced(sites)
    why = lines("The site steps cannot be used.", *faults.values())
    if run.checks_readiness and (faults or unplaced):
        raise NotConfirmedError(lines(why, unplaced), _PLACE_IT if unplaced else "Correct the site's code.")
    if faults and run.acts:
        raise NotConfirmedError(why, f"Correct that, and run the same command again. {offer_skip(faults)}")
    if faults:  # No site step would run anyway.
        write(labelled("warning", why), "warning")
    if unplaced:
        write(labelled("warning", unplaced), "warning")


def _find_faults(sites: SiteCollection, skipped: Collection[str]) -> dict[str, str]:
    """Return why files cannot be used, by name, without those that are skipped."""
    faults: dict[str, str] = {}
    for site in sites.inspected:
        faults |= {file: fault for file, fault in site.faults.items() if not is_file_named(file, skipped)}
    return faults


def _describe_unplaced(sites: SiteCollection) -> str:
    tests = [test for site in sites.inspected for test in site.unplaced]
    return f"A test without a position is left out of every recovery: {', '.join(tests)}." if tests else ""
