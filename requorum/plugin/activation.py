"""Register the plugins of a run in its controller, in a worker or in a simulation."""

import pickle
import sys
import warnings
from typing import Any

import pytest
from pluggy import PluggyTeardownRaisedWarning

from requorum.audit.journal.records import Mode
from requorum.common import invocation
from requorum.common.imports import quick_imports
from requorum.common.request import Request
from requorum.inventory import Inventory
from requorum.plugin import alluredir, options, passwords, signals
from requorum.plugin.cluster import implementation_for
from requorum.plugin.controller import CACHES_KEY, WORKER_INPUT_KEY, Controller
from requorum.plugin.deployments import IMPLEMENTATIONS
from requorum.plugin.output import progress_hooks
from requorum.plugin.plans import approval as plan_approval
from requorum.plugin.plans import simulation as plan_simulation
from requorum.plugin.run_hooks import hooks_of
from requorum.plugin.scheduling import barriers
from requorum.plugin.scheduling.runner import StepRunner
from requorum.plugin.session import NAME, activate, import_sites, start_steps
from requorum.plugin.site.skipping import check_skipped
from requorum.plugin.site.trial import find_tried
from requorum.remote import early_login
from requorum.remote.dialler import TIMEOUT_SECONDS
from requorum.run.lock import share_lock

_USUAL_MEMBERS = 5
"""The most workers for an inventory that leaves it to the survey to find the members."""
_SWITCH_SECONDS = 0.0005
"""How long a thread waits for one that computes, after each system call. Python's 5 ms would add up in every command."""


def start_controller(config: pytest.Config, mode: Mode, request: Request, inventory: Inventory) -> None:
    """Make this process lead a run. Raises UsageError."""
    sys.setswitchinterval(_SWITCH_SECONDS)
    invocation.remember(request)
    plan_approval.load(config, request.plan_file, inventory)
    # In a plan, each step sees the simulated effects of the earlier ones, so they must share one process.
    options.bound_workers(config, 1 if mode == "plan" else len(inventory.step_host_names) or _USUAL_MEMBERS)
    sites = import_sites(config, mode, inventory)
    if mode != "checks":
        check_skipped(request.decisions.skip_step, sites)
    tried = find_tried(request.run_step, sites)
    options.refuse_without(config, (NAME, barriers.NAME))
    passwords.prepare(config, request, [inventory])
    _log_in_during_imports(config, inventory)
    with quick_imports():
        implementation_for(inventory)
    # In the default location, pytest first deletes what earlier sessions left. That can delay the verdict by minutes.
    config.option.basetemp = config.option.basetemp or str(options.private_directory(config) / "workers")
    controller = Controller(config, mode, request, inventory)
    controller.run.local_state.put(tried)
    activate(config, controller, sites)


def _log_in_during_imports(config: pytest.Config, inventory: Inventory) -> None:
    """Begin the logins, if the import of the deployment is still to come. It takes about as long as they do."""
    module = IMPLEMENTATIONS[inventory.kind].partition(":")[0]
    if inventory.kind == "hosts" and module not in sys.modules:
        config.add_cleanup(early_login.abandon_all)
        early_login.begin([*inventory.etcd.hosts, *inventory.client_hosts], TIMEOUT_SECONDS)


def start_worker(config: pytest.Config, workerinput: dict[str, Any]) -> None:
    """Take over the run that xdist's controller has sent, if there is one."""
    if not (pickled := workerinput.get(WORKER_INPUT_KEY)):
        return
    # Ctrl-C can reach a worker during garbage collection. Nothing is lost, so no traceback is needed.
    warnings.simplefilter("ignore", pytest.PytestUnraisableExceptionWarning)
    # Reports cannot reach a killed controller. The journal has them, so do not print over the operator's prompt.
    warnings.simplefilter("ignore", PluggyTeardownRaisedWarning)
    signals.ignore_hang_up()  # The controller decides whether the run ends.
    progress_hooks.send_to_controller(config)
    # Safe to unpickle: our own controller has just sent it through a private pipe.
    with quick_imports():  # This imports the run's deployment.
        run = pickle.loads(pickled)
        implementation_for(run.inventory)
    invocation.remember(run.request)
    hooks_of(run).inherit_caches(workerinput.pop(CACHES_KEY))
    alluredir.take_over(config)
    if run.changes:
        share_lock(run)
        hooks_of(run).begin_worker()
    start_steps(config, StepRunner(config, run))


def start_simulation(config: pytest.Config) -> None:
    """Take over the run that the parent process wants simulated."""
    with quick_imports():
        run = plan_simulation.receive(config)
        implementation_for(run.inventory)
    invocation.remember(run.request)
    start_steps(config, StepRunner(config, run))
