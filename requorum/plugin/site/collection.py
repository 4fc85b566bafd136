"""The plugin that adds site steps and checks to a run."""

from __future__ import annotations

import itertools
import re
from collections import Counter
from collections.abc import Generator, Sequence
from contextlib import nullcontext
from dataclasses import replace
from pathlib import Path
from types import ModuleType

import pytest

from requorum.audit.journal.records import Mode
from requorum.plugin import options
from requorum.plugin.cluster import cluster_of
from requorum.plugin.site.directories import Site, load_sites, unusable
from requorum.plugin.site.errors import SITE_ERRORS, describe_error, locate_error
from requorum.plugin.site.fixtures import HOST_PARAMETER
from requorum.plugin.site.names import StepName
from requorum.plugin.site.nodes import is_plain_test, key_of, site_node, site_of, site_step_of, without_separators
from requorum.plugin.site.placement import BY_FIXTURES, Shipped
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

    Creating it imports the site's code. That raises UsageError if the code cannot be used.
    """

    def __init__(self, config: pytest.Config, mode: Mode, roots: Sequence[Path], roles: SiteRoles) -> None:
        directory = options.CHECKS if mode == "checks" else options.RUNBOOK
        is_whole = any((config.invocation_params.dir / arg).resolve() == directory for arg in config.args)
        self.sites: list[Site] = []
        self._roles = roles
        self._errors: list[str] = []
        self._order = itertools.count(1)
        if any(root.resolve() == directory.parent for root in roots):
            raise unusable(f"{directory.parent} contains Requorum's own steps. Use a directory of your own.")
        if is_whole:
            self.sites = load_sites(config, roots, Shipped.read(directory, roles.by_name, are_checks=mode == "checks"))

    @property
    def step_names(self) -> list[StepName]:
        return [name for site in self.sites for name in site.step_names]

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
                    raise unusable(where, describe_error(error)) from None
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
            self._errors += [locate_error(error, [site.root]) or f"At {collector.path}", describe_error(error)]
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
        items = [item for item in collected if site_of(item)]
        errors = list(self._errors)
        for item in items:
            if not isinstance(item, pytest.Function) or ORDER not in item.stash:
                errors.append(f"{item.nodeid} is not an ordinary test function whose name starts with test_.")
                continue
            known = {"request", *item._fixtureinfo.name2fixturedefs}
            where = f"At {item.path}:{(item.reportinfo()[1] or 0) + 1} ({item.originalname})"
            errors += [f"{where}\nThere is no fixture named {n!r}." for n in item.fixturenames if n not in known]
        errors += [f"Two tests have the id {i}." for i, n in Counter(item.nodeid for item in items).items() if n > 1]
        if errors:
            raise unusable(*dict.fromkeys(errors))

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

    @pytest.hookimpl(tryfirst=True)
    def pytest_pyfunc_call(self, pyfuncitem: pytest.Function) -> bool | None:
        """Call a plain test once. Unlike a step, it is not repeated for each outage that `--preconditions` assumes."""
        if not is_plain_test(pyfuncitem):
            return None
        pyfuncitem.obj(**{name: pyfuncitem.funcargs[name] for name in pyfuncitem._fixtureinfo.argnames})
        return True

    def parametrize(self, metafunc: pytest.Metafunc, run: BaseRun) -> None:
        """Complete a site test's step with its default role, and give the test its hosts."""
        step = site_step_of(metafunc.definition)
        if step is None:
            return
        if step.on == BY_FIXTURES:
            roles = (role for fixture, role in self._roles.by_fixture.items() if fixture in metafunc.fixturenames)
            step = replace(step, on=next(roles, self._roles.default))
        setattr(metafunc.function, ATTRIBUTE, step)
        hosts: Sequence[object]
        if run.mode == "preconditions" and is_plain_test(metafunc.definition):
            hosts = run.hosts(step.on)
        elif run.acts or run.mode in ("checks", "preconditions"):
            hosts = cluster_of(run).targets(replace(step, needs_login=False))
        else:  # nothing was confirmed, so not even a step on the control node may run
            hosts = ()
        hosts = hosts or (NOWHERE,)
        ids = [f"<host {index}>" for index in range(len(hosts))]
        metafunc.parametrize(HOST_PARAMETER, hosts, indirect=True, ids=ids, scope="module")
