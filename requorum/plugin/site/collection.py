"""The plugin that adds site steps and checks to a run."""

import inspect
import itertools
import re
from collections import Counter
from collections.abc import Collection, Generator, Sequence
from contextlib import nullcontext
from dataclasses import replace
from types import ModuleType

import pytest

from requorum.audit.journal.file import SITE_PREFIX
from requorum.audit.journal.records import Mode
from requorum.inventory import Inventory
from requorum.plugin import options
from requorum.plugin.cluster import cluster_of
from requorum.plugin.outcome import UNCHANGED
from requorum.plugin.site import fixtures
from requorum.plugin.site.directories import Site, load_sites
from requorum.plugin.site.early_fixtures import hand_over_finalizers
from requorum.plugin.site.errors import SITE_ERRORS, describe_error, locate_error
from requorum.plugin.site.fixtures import HOST_PARAMETER
from requorum.plugin.site.names import CONFTEST, StepName, is_file_named, offer_skip, without_separators
from requorum.plugin.site.nodes import key_of, site_node, site_of, site_step_of
from requorum.plugin.site.pending import find_pending_hosts
from requorum.plugin.site.placement import BY_FIXTURES, Shipped, is_plain
from requorum.plugin.site.repetition import find_repetition
from requorum.plugin.site.selection import is_selected, is_wanted
from requorum.plugin.state import current_run
from requorum.plugin.steps.definition import ATTRIBUTE, SiteRoles
from requorum.run.base_run import BaseRun

NOWHERE = "nowhere"
"""The placeholder host of a step whose role has no hosts. Such an item is deselected."""

ORDER = pytest.StashKey[int]()
"""The position of a site test among those with the same number. It is the same on all the test's hosts."""
PARAMETERS = pytest.StashKey[str]()
"""The id of a site test's own parameters; empty if it has none."""

_HOST_ID = re.compile(r"<host \d+>-|-?<host \d+>$")


class SiteCollection:
    """Collects the tests of the site directories next to the shipped ones.

    Creating it imports the site's code, apart from the files that `--skip-step` names.
    """

    def __init__(self, config: pytest.Config, mode: Mode, inventory: Inventory, roles: SiteRoles) -> None:
        directory = options.CHECKS if mode == "checks" else options.RUNBOOK
        is_whole = any((config.invocation_params.dir / arg).resolve() == directory for arg in config.args)
        self.sites: list[Site] = []
        self.inspected: list[Site] = []
        """The same, and in a check also each runbook/, which is only imported."""
        self.errors: dict[str, str] = {}
        """The mistakes that the collection has shown, by the value of `--skip-step` that avoids them."""
        self._config = config
        self._roles = roles
        self._order = itertools.count(1)
        roots = inventory.steps
        if any(root.resolve() == directory.parent for root in roots):
            raise options.usage_error(
                f"The inventory's `steps` names {directory.parent}, which contains Requorum's own steps.",
                f"Use a directory of your own. {UNCHANGED}",
            )
        if not is_whole:
            return
        runbook = Shipped.read(options.RUNBOOK, roles, are_checks=False)
        if mode == "checks":
            self.sites = load_sites(config, roots, Shipped.read(directory, roles, are_checks=True), ())
            self.inspected = [*self.sites, *load_sites(config, roots, runbook, ())]
        else:
            self.sites = load_sites(config, roots, runbook, inventory.decisions.skip_step)
            self.inspected = self.sites

    @property
    def step_names(self) -> list[StepName]:
        return [name for site in self.sites for name in site.step_names]

    def has_step(self, name: StepName) -> bool:
        """Return whether a step exists. One in a file that cannot be imported is taken to."""
        return any(name in site.step_names or is_file_named(name.file, site.faults) for site in self.inspected)

    def name_steps(self, ids: Collection[str]) -> tuple[str, ...]:
        """Return the values of `--skip-step` for these steps; none if one of them is a shipped step."""
        if not all(step.startswith(SITE_PREFIX) for step in ids):
            return ()
        return tuple(dict.fromkeys(StepName.parse(step).shorten(self.step_names) for step in ids))

    def is_blocking(self, step_id: str) -> bool:
        """Return False for a site step with `blocks=False`, and True for any other step."""
        for site in self.sites:
            for (file, test), step in site.steps.items():
                if StepName(site.name_of(file), test) == StepName.parse(step_id):
                    return step.blocks
        return True

    def register_hooks(self, config: pytest.Config) -> None:
        """Register the hooks of each conftest.py. As in pytest, those about one test apply only below its directory."""
        manager = config.pluginmanager
        for site in self.sites:
            registered = {}
            for directory, conftest in site.conftests.items():
                hooks = registered[directory] = ModuleType(f"{conftest.__name__}.hooks")
                vars(hooks).update({name: hook for name, hook in vars(conftest).items() if name.startswith("pytest_")})
                manager._conftest_plugins.add(hooks)
                try:
                    with site.importer.activated():
                        manager.register(hooks)
                except SITE_ERRORS as error:
                    where = locate_error(error, [site.root]) or f"At {conftest.__file__}"
                    site.faults[site.name_of(directory / CONFTEST)] = f"{where}\n{describe_error(error)}"
                    if manager.is_registered(hooks):
                        manager.unregister(hooks)
            site.leave_out(site.faults)
            for file in site.modules:
                manager._dirpath2confmods[file.parent] = [h for d, h in registered.items() if file.is_relative_to(d)]

    @pytest.hookimpl(wrapper=True)
    def pytest_make_collect_report(
        self, collector: pytest.Collector
    ) -> Generator[None, pytest.CollectReport, pytest.CollectReport]:
        """Add the sites to the session, and keep an error in site code for `require_usable`."""
        site = site_of(collector)
        with site.importer.activated() if site else nullcontext():
            report = yield
        if collector is collector.session and report.passed:
            report.result.extend(site_node(collector, site, site.root) for site in self.sites)
        elif site and not report.passed:
            error = report.call.excinfo.value
            where = locate_error(error, [site.root]) or f"At {collector.path}"
            self.errors[site.name_of(collector.path)] = f"{where}\n{describe_error(error)}"
            return pytest.CollectReport(report.nodeid, "passed", None, [])
        return report

    @pytest.hookimpl(wrapper=True)
    def pytest_pycollect_makeitem(self, collector: pytest.Module | pytest.Class) -> Generator[None, object, object]:
        """Name each item ``test_x[parameters@host]``, so that its host can be read from its node id."""
        made = yield
        if site_of(collector) is None or not isinstance(made, list):
            return made
        orders: dict[str, int] = {}
        return [self._renamed(collector, item, orders) if hasattr(item, "callspec") else item for item in made]

    @pytest.hookimpl(specname="pytest_pycollect_makeitem", tryfirst=True)
    def pytest_leave_out_unplaced(self, collector: pytest.Collector, obj: object) -> list[pytest.Item] | None:
        """Keep pytest from collecting a test in runbook/ that has no position."""
        function = getattr(obj, "__func__", obj)
        is_in_runbook = site_of(collector) is not None and current_run(self._config).mode != "checks"
        return [] if is_in_runbook and inspect.isfunction(function) and is_plain(function) else None

    def _renamed(self, parent: pytest.Collector, item: pytest.Function, orders: dict[str, int]) -> pytest.Function:
        if HOST_PARAMETER not in item.callspec.params:
            return item
        parameters = without_separators(_HOST_ID.sub("", item.callspec.id))
        identity = (f"{parameters}@" if parameters else "") + str(item.callspec.params[HOST_PARAMETER])
        renamed = pytest.Function.from_parent(
            parent,
            name=f"{item.originalname}[{identity}]",
            callspec=replace(item.callspec, _idlist=[identity]),
            fixtureinfo=item._fixtureinfo,
            originalname=item.originalname,
        )
        renamed.stash[ORDER] = orders.setdefault(parameters, next(self._order))
        renamed.stash[PARAMETERS] = parameters
        return renamed

    def require_usable(self, collected: Sequence[pytest.Item]) -> None:
        """Raise UsageError for a mistake that would otherwise show only when its step is reached."""
        run = current_run(self._config)
        items = [item for item in collected if site_of(item)]
        ids = Counter(item.nodeid for item in items)
        errors = self.errors
        for item in items:
            name = StepName.parse(item.nodeid)
            if not isinstance(item, pytest.Function) or ORDER not in item.stash:
                errors[name.file] = f"{item.nodeid} is not an ordinary test function whose name starts with test_."
                continue
            if ids[item.nodeid] > 1:
                errors[name.file] = f"Two tests have the id {item.nodeid}."
            known = {"request", *item._fixtureinfo.name2fixturedefs}
            unknown = [f"There is no fixture named {n!r}." for n in item.fixturenames if n not in known]
            step = site_step_of(item)
            if step and not step.last and _uses_outcome(item):
                unknown.append("Only a step with last=True can use the fixture `outcome`.")
            if unknown and not name.find_skip(run.inventory.decisions.skip_step):
                where = f"At {item.path}:{(item.reportinfo()[1] or 0) + 1} ({item.originalname})"
                errors[name.shorten(self.step_names)] = "\n".join([where, *unknown])
        if errors:
            advice = "Correct that." if run.mode == "checks" else f"Correct that. {offer_skip(errors)}"
            raise options.usage_error(f"The site steps cannot be used. {UNCHANGED}", *errors.values(), advice)

    def left_out(self, collected: Sequence[pytest.Function]) -> list[str]:
        """Return the site's tests that pytest did not collect."""
        collected_keys = {key_of(item) for item in collected}
        return [
            f"{file}::{name}" for site in self.sites for file, name in site.steps if (file, name) not in collected_keys
        ]

    @pytest.hookimpl(wrapper=True)
    def pytest_runtest_protocol(self, item: pytest.Item) -> Generator[None, object, object]:
        """Let a site's test import its helper modules while it runs."""
        site = site_of(item)
        with site.importer.activated() if site else nullcontext():
            return (yield)

    @pytest.hookimpl(tryfirst=True)
    def pytest_runtest_setup(self, item: pytest.Item) -> None:
        """Skip a step that `--skip-step` names, before any of its fixtures runs."""
        run = current_run(item.config)
        if site_of(item) is None or run.mode == "checks":
            return
        name = StepName.parse(item.nodeid)
        if given := name.find_skip(run.request.decisions.skip_step):
            pytest.skip(f"{run.operator} gave `--skip-step {given}`.")
        if given := name.find_skip(run.inventory.decisions.skip_step):
            pytest.skip(f"An earlier run of this recovery was given `--skip-step {given}`.")

    @pytest.hookimpl(specname="pytest_runtest_setup", tryfirst=True)
    def pytest_skip_repetition(self, item: pytest.Function) -> None:
        """Skip a step that an earlier run has done, if it is not to be repeated."""
        if reason := find_repetition(item):
            pytest.skip(reason)

    @pytest.hookimpl(tryfirst=True)
    def pytest_runtest_teardown(self, item: pytest.Item) -> None:
        hand_over_finalizers(item)

    def parametrize(self, metafunc: pytest.Metafunc, run: BaseRun) -> None:
        """Complete a site test's step with its default role, and give the test its hosts."""
        step = site_step_of(metafunc.definition)
        if step is None:
            return
        if step.on == BY_FIXTURES:
            roles = (role for fixture, role in self._roles.by_fixture.items() if fixture in metafunc.fixturenames)
            step = replace(step, on=next(roles, self._roles.default))
        hosts: Sequence[object]
        if run.request.run_step:
            name = StepName.parse(metafunc.definition.nodeid)
            hosts = run.hosts(step.on) if any(map(name.is_called, run.request.run_step)) else ()
        elif step.last and run.acts and not run.checks_readiness:
            hosts = run.hosts(step.on) if is_selected(step, run) else ()
        elif run.has_only_pending_steps or not is_wanted(step, run):
            hosts = ()
        elif run.acts or run.mode in ("checks", "preconditions"):
            hosts = cluster_of(run).targets(replace(step, needs_login=False))
        else:  # nothing was confirmed, so not even a step on the control node may run
            hosts = ()
        if run.acts and (pending := find_pending_hosts(run, StepName.parse(metafunc.definition.nodeid))):
            if not hosts and not run.has_only_pending_steps:
                step = replace(step, blocks=False)  # What it guards is not part of this run.
            hosts = list(dict.fromkeys([*hosts, *pending]))
        setattr(metafunc.function, ATTRIBUTE, step)
        hosts = hosts or (NOWHERE,)
        ids = [f"<host {index}>" for index in range(len(hosts))]
        metafunc.parametrize(HOST_PARAMETER, hosts, indirect=True, ids=ids, scope="module")


def _uses_outcome(item: pytest.Function) -> bool:
    """Return whether a test uses Requorum's fixture `outcome`. A site may have one of its own."""
    definitions = item._fixtureinfo.name2fixturedefs.get("outcome")
    return definitions is not None and definitions[-1].func.__module__ == fixtures.__name__
