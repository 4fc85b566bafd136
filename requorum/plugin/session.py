"""Make a pytest session run steps: load the site's code, and register the plugins that order and record the steps."""

import gc

import pytest

from requorum.audit.journal.records import Mode
from requorum.common.imports import quick_imports
from requorum.inventory import Inventory
from requorum.plugin.cluster import implementation_for
from requorum.plugin.run_hooks import hooks_of
from requorum.plugin.scheduling import barriers
from requorum.plugin.scheduling.runner import StepRunner
from requorum.plugin.scheduling.scheduler import Gate
from requorum.plugin.site.allure import AllureRecorder
from requorum.plugin.site.collection import SiteCollection
from requorum.plugin.site.groups import add_groups
from requorum.plugin.site.skipping import find_problems
from requorum.plugin.state import RUN

NAME = "requorum-steps"


def start_steps(config: pytest.Config, steps: StepRunner) -> None:
    """Make this session run steps on a survey that it has been given."""
    activate(config, steps, import_sites(config, steps.mode, steps.run.inventory))


def import_sites(config: pytest.Config, mode: Mode, inventory: Inventory) -> SiteCollection | None:
    """Import the site's steps, if the inventory has any."""
    if not (inventory.steps or inventory.groups):
        return None
    with quick_imports():
        roles = implementation_for(inventory).site_roles
    if roles is None:  # `create_run` refuses site steps where they cannot run.
        return None
    roles = add_groups(roles, inventory)
    if not inventory.steps:
        return None
    sites = SiteCollection(config, mode, inventory, roles)
    sites.register_hooks(config)
    return sites


def activate(config: pytest.Config, steps: StepRunner, sites: SiteCollection | None) -> None:
    config._inicache["verbosity_assertions"] = 2  # never truncate a failure, even if pytest.ini is not in use
    gc.freeze()  # everything imported so far lives until exit, so garbage collection can skip it
    config.stash[RUN] = steps.run
    config.pluginmanager.register(steps, NAME)
    if sites:
        steps.sites = sites
        steps.run.local_state.put(find_problems(sites))
        config.pluginmanager.register(sites)
        config.pluginmanager.register(AllureRecorder(steps.run))
    hooks_of(steps.run).register_plugins(config)
    if hasattr(config, "workerinput"):
        config.pluginmanager.register(Gate(config, steps.place_of), barriers.NAME)
    else:
        blocks_on_failure = steps.mode not in ("preconditions", "checks")
        leader = barriers.Barriers(config, steps.place_of, blocks_on_failure, steps.interrupt)
        config.pluginmanager.register(leader, barriers.NAME)
