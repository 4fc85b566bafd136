"""The pytest plugin. It is active only where all arguments lie in runbook/ or checks/."""

from __future__ import annotations

import gc
import pickle
import shutil
import tempfile
import warnings

import pytest
from pluggy import PluggyTeardownRaisedWarning

from requorum.engine.baseline import ClientBaselines, HostBaseline
from requorum.engine.ca import Authority
from requorum.engine.client_host import ClientHost
from requorum.engine.cluster import Cluster, EtcdMember
from requorum.engine.v2_store import V2Store
from requorum.platforms.ansible.fixture import AnsibleGroup
from requorum.platforms.flannel.fixture import FlannelHosts
from requorum.platforms.openshift.fixture import Masters
from requorum.plugin import barriers, multi_cluster, options, signals
from requorum.plugin.controller import HANDED, Controller
from requorum.plugin.runner import Steps
from requorum.plugin.state import RUN, run_of

NAME = "requorum-steps"


def pytest_addoption(parser: pytest.Parser) -> None:
    """Requorum's options."""
    options.add_options(parser)


@pytest.hookimpl(tryfirst=True)
def pytest_cmdline_main(config: pytest.Config) -> int | None:
    """Refuse what would begin before anything is configured; check each of several clusters by itself."""
    options.refuse_watching(config)
    return multi_cluster.check_each(config)


@pytest.hookimpl(tryfirst=True)
def pytest_configure(config: pytest.Config) -> None:
    """Look at the command line; become active, or leave pytest as it is."""
    handed = getattr(config, "workerinput", {}).get(HANDED)
    if handed is not None:
        # Ctrl-C may reach a worker while Python collects garbage (seen): nothing is lost, and no traceback is owed.
        warnings.simplefilter("ignore", pytest.PytestUnraisableExceptionWarning)
        # A controller that was killed cannot be told anything: the journal has it, and the prompt is the operator's.
        warnings.simplefilter("ignore", PluggyTeardownRaisedWarning)
        signals.leave_hang_up_to_controller()
        # Made by our own controller a moment ago, and handed over a pipe of ours.
        run = pickle.loads(handed)
        if run.changes:
            run.share_lock()
        _activate(config, Steps(config, run))
        return
    where = options.place(config)
    if where == "elsewhere" or hasattr(config, "workerinput"):
        return
    mode = options.mode_of(config, where)
    inventory = options.inventory_of(config)
    # In a plan a step sees what the steps before it would leave: they are believed in one process.
    options.bound_workers(config, 1 if mode == "plan" else len(inventory.all_names))
    _leave_other_sessions_alone(config)
    _activate(config, Controller(config, mode, inventory))


def _leave_other_sessions_alone(config: pytest.Config) -> None:
    """Give the workers' folder a place of its own.

    In its usual place pytest deletes what earlier sessions have left in /tmp, whosever tests they were, before the
    verdict is told; minutes were seen.
    """
    if not config.option.basetemp:
        folder = tempfile.mkdtemp(prefix="requorum-")
        config.add_cleanup(lambda: shutil.rmtree(folder, ignore_errors=True))
        config.option.basetemp = f"{folder}/workers"


def _activate(config: pytest.Config, steps: Steps) -> None:
    options.refuse_without(config, (NAME, barriers.NAME))
    config._inicache["verbosity_assertions"] = 2  # a failure shows all that it found; pytest.ini may not be in use
    gc.freeze()  # what is imported by now stays to the end: no collection has to look at it
    config.stash[RUN] = steps.run
    config.pluginmanager.register(steps, NAME)
    barriers.install(
        config,
        steps.place_of,
        block_on_failure=steps.mode not in ("preconditions", "checks"),
        on_not_run=steps.not_run,
        on_interrupt=steps.interrupt,
    )


@pytest.fixture
def target(request: pytest.FixtureRequest) -> str:
    """The name of the host that a step is for."""
    return str(request.param)


@pytest.fixture
def etcd(request: pytest.FixtureRequest, target: str) -> EtcdMember:
    """The etcd of the host that a step is for."""
    return EtcdMember(run_of(request.config), target)


@pytest.fixture
def client(request: pytest.FixtureRequest, target: str) -> ClientHost:
    """The host that a step is for, where its master or its flanneld is what counts."""
    return ClientHost(run_of(request.config), target)


@pytest.fixture
def former(request: pytest.FixtureRequest, target: str) -> HostBaseline:
    """The host that a step is for, as the recovery that is to be undone found it."""
    return HostBaseline(run_of(request.config), target)


@pytest.fixture
def former_clients(request: pytest.FixtureRequest) -> ClientBaselines:
    """The hosts beside the cluster, as the recovery that is to be undone found them."""
    return ClientBaselines(run_of(request.config))


@pytest.fixture
def ansible(request: pytest.FixtureRequest) -> AnsibleGroup:
    """The group [etcd] of the operator's Ansible inventory."""
    return AnsibleGroup(run_of(request.config))


@pytest.fixture
def cluster(request: pytest.FixtureRequest) -> Cluster:
    """Every host at once."""
    return Cluster(run_of(request.config))


@pytest.fixture
def v2(request: pytest.FixtureRequest) -> V2Store:
    """The v2 keys of the cluster, and their backup."""
    return V2Store(run_of(request.config))


@pytest.fixture
def authority(request: pytest.FixtureRequest) -> Authority:
    """The CA, and the certificates of hosts that join."""
    return Authority(run_of(request.config))


@pytest.fixture
def masters(request: pytest.FixtureRequest) -> Masters:
    """The OpenShift masters that use this etcd."""
    return Masters(run_of(request.config))


@pytest.fixture
def flannel(request: pytest.FixtureRequest) -> FlannelHosts:
    """Flannel on the hosts that have it."""
    return FlannelHosts(run_of(request.config))
