"""The plugin's entry points and fixtures. It is active only if all paths are in runbook/, or all are in checks/.

conftest.py imports this module before pytest loads it, and it has no assertions: PYTEST_DONT_REWRITE
"""

from __future__ import annotations

import gc
import pickle
import warnings

import pytest
from pluggy import PluggyTeardownRaisedWarning

from requorum.audit.records import Mode
from requorum.engine.fixtures.baseline import ClientBaselines, HostBaseline
from requorum.engine.fixtures.ca import Authority
from requorum.engine.fixtures.client_host import ClientHost
from requorum.engine.fixtures.cluster import Cluster, EtcdMember
from requorum.engine.fixtures.v2_store import V2Store
from requorum.engine.survey import wal_cache
from requorum.inventory import Inventory
from requorum.platforms.ansible.fixture import AnsibleGroup
from requorum.platforms.flannel.fixture import FlannelHosts
from requorum.platforms.kubernetes.fixture import ControlPlane
from requorum.platforms.openshift.fixture import Masters
from requorum.plugin import alluredir, options, passwords, signals
from requorum.plugin.controller import WAL_KEY, WORKER_INPUT_KEY, Controller
from requorum.plugin.output import progress_hooks
from requorum.plugin.output.confirm import SITE_STEPS
from requorum.plugin.plans import approval as plan_approval
from requorum.plugin.plans import simulation as plan_simulation
from requorum.plugin.scheduling import barriers
from requorum.plugin.scheduling.readiness import ReadinessRunner
from requorum.plugin.scheduling.runner import StepRunner
from requorum.plugin.site.allure import AllureRecorder
from requorum.plugin.site.collection import SiteCollection
from requorum.plugin.state import RUN, run_of

NAME = "requorum-steps"


def pytest_addoption(parser: pytest.Parser) -> None:
    """Add Requorum's options."""
    options.add_options(parser)


@pytest.hookimpl(tryfirst=True)
def pytest_cmdline_main(config: pytest.Config) -> int | None:
    """Refuse options that act before configuration, and run the checks of several clusters concurrently."""
    passwords.receive(config)
    if plan_simulation.is_child():
        plan_simulation.override_options(config)
    options.refuse_watching(config)
    if getattr(config.option, "allure_report_dir", None) and options.place(config) != "elsewhere":
        alluredir.take_over(config)
    if not options.is_fleet(config):
        return None
    from requorum.plugin.fleet.checks import check_fleet

    return check_fleet(config)


@pytest.hookimpl(tryfirst=True)
def pytest_configure(config: pytest.Config) -> None:
    """Check the command line and activate the plugin, or leave pytest as it is."""
    workerinput = getattr(config, "workerinput", {})
    if pickled := workerinput.get(WORKER_INPUT_KEY):
        # Ctrl-C can reach a worker during garbage collection. Nothing is lost, so no traceback is needed.
        warnings.simplefilter("ignore", pytest.PytestUnraisableExceptionWarning)
        # Reports cannot reach a killed controller. The journal has them, so do not print over the operator's prompt.
        warnings.simplefilter("ignore", PluggyTeardownRaisedWarning)
        signals.leave_hang_up_to_controller()
        progress_hooks.send_to_controller(config)
        # Safe to unpickle: our own controller has just sent it through a private pipe.
        run = pickle.loads(pickled)
        wal_cache.inherit(workerinput.pop(WAL_KEY))
        alluredir.take_over(config)
        if run.changes:
            run.share_lock()
        _activate(config, StepRunner(config, run), _load_sites(config, run.mode, run.inventory))
        return
    if plan_simulation.is_child():
        run = plan_simulation.receive(config)
        _activate(config, StepRunner(config, run), _load_sites(config, run.mode, run.inventory))
        return
    where = options.place(config)
    if where == "elsewhere" or hasattr(config, "workerinput"):
        return
    mode = options.mode_of(config, where)
    inventory = options.inventory_of(config)
    plan_approval.load(config, inventory)
    # In a plan, each step sees the simulated effects of the earlier ones, so they must share one process.
    options.bound_workers(config, 1 if mode == "plan" else len(inventory.all_names))
    sites = _load_sites(config, mode, inventory)
    passwords.prepare(config, [inventory])
    # In the default location, pytest first deletes what earlier sessions left. That can delay the verdict by minutes.
    config.option.basetemp = config.option.basetemp or str(options.private_directory(config) / "workers")
    _activate(config, Controller(config, mode, inventory), sites)


def _load_sites(config: pytest.Config, mode: Mode, inventory: Inventory) -> SiteCollection | None:
    """Import the site's steps, if the inventory has any. Raises UsageError if they cannot be used."""
    if not inventory.steps:
        return None
    sites = SiteCollection(config, mode, inventory.steps)
    sites.register_hooks(config)
    return sites


def _activate(config: pytest.Config, steps: StepRunner, sites: SiteCollection | None) -> None:
    options.refuse_without(config, (NAME, barriers.NAME))
    config._inicache["verbosity_assertions"] = 2  # never truncate a failure, even if pytest.ini is not in use
    gc.freeze()  # everything imported so far lives until exit, so garbage collection can skip it
    config.stash[RUN] = steps.run
    config.pluginmanager.register(steps, NAME)
    if sites:
        steps.sites = sites
        steps.run.local_state[SITE_STEPS] = [step for site in sites.sites for step in site.steps.values()]
        config.pluginmanager.register(sites)
        config.pluginmanager.register(AllureRecorder(steps.run))
    config.pluginmanager.register(ReadinessRunner(steps.run))
    barriers.install(
        config,
        steps.place_of,
        block_on_failure=steps.mode not in ("preconditions", "checks"),
        on_not_run=steps.not_run,
        on_interrupt=steps.interrupt,
    )


@pytest.fixture
def target(request: pytest.FixtureRequest) -> str:
    """The name of the step's host."""
    return str(request.param)


@pytest.fixture
def etcd(request: pytest.FixtureRequest, target: str) -> EtcdMember:
    """The etcd member on the step's host."""
    return EtcdMember(run_of(request.config), target)


@pytest.fixture
def client(request: pytest.FixtureRequest, target: str) -> ClientHost:
    """The step's host as a client of etcd."""
    return ClientHost(run_of(request.config), target)


@pytest.fixture
def former(request: pytest.FixtureRequest, target: str) -> HostBaseline:
    """The step's host as it was before the recovery that is being rolled back."""
    return HostBaseline(run_of(request.config), target)


@pytest.fixture
def former_clients(request: pytest.FixtureRequest) -> ClientBaselines:
    """The client-only hosts as they were before the recovery that is being rolled back."""
    return ClientBaselines(run_of(request.config))


@pytest.fixture
def ansible(request: pytest.FixtureRequest) -> AnsibleGroup:
    """The [etcd] group of the operator's Ansible inventory."""
    return AnsibleGroup(run_of(request.config))


@pytest.fixture
def cluster(request: pytest.FixtureRequest) -> Cluster:
    """The cluster as a whole."""
    return Cluster(run_of(request.config))


@pytest.fixture
def v2(request: pytest.FixtureRequest) -> V2Store:
    """The cluster's v2 keys and their backup."""
    return V2Store(run_of(request.config))


@pytest.fixture
def authority(request: pytest.FixtureRequest) -> Authority:
    """The CA, and the certificates of joining hosts."""
    return Authority(run_of(request.config))


@pytest.fixture
def masters(request: pytest.FixtureRequest) -> Masters:
    """The OpenShift masters that use this etcd."""
    return Masters(run_of(request.config))


@pytest.fixture
def control_plane(request: pytest.FixtureRequest) -> ControlPlane:
    """The Kubernetes API servers, controller managers and schedulers that use this etcd."""
    return ControlPlane(run_of(request.config))


@pytest.fixture
def flannel(request: pytest.FixtureRequest) -> FlannelHosts:
    """Flannel on the hosts that have it."""
    return FlannelHosts(run_of(request.config))
