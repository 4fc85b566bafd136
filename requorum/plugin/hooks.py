"""The plugin's entry points. It is active only if all paths are in runbook/, or all are in checks/.

The command line and the inventory are checked before the rest of Requorum is imported, so that a mistake shows at once.
conftest.py imports this module before pytest loads it, and it has no assertions: PYTEST_DONT_REWRITE
"""

import pytest

from requorum.audit import stdout
from requorum.common.imports import quick_imports
from requorum.plugin import alluredir, options, passwords
from requorum.plugin.plans import simulation as plan_simulation
lazy import requorum.plugin.fleet.checks  # pytest reads every name of a plugin, which would resolve a `from` import.
lazy from requorum.plugin import activation, fixtures


def pytest_addoption(parser: pytest.Parser) -> None:
    options.add_options(parser)


@pytest.hookimpl(tryfirst=True)
def pytest_cmdline_main(config: pytest.Config) -> int | None:
    """Refuse options that act before configuration, and run the checks of several clusters concurrently."""
    passwords.receive(config)
    if not hasattr(config, "workerinput") and options.place(config) != "elsewhere":
        _guard_output(config)
    if plan_simulation.is_child():
        plan_simulation.override_options(config)
    options.refuse_watching(config)
    if getattr(config.option, "allure_report_dir", None) and options.place(config) != "elsewhere":
        alluredir.take_over(config)
    if not options.is_fleet(config):
        return None
    return requorum.plugin.fleet.checks.check_fleet(config)


def _guard_output(config: pytest.Config) -> None:
    """Keep a closed or full standard output from stopping the run. pytest's capture remembers the stream, so it starts anew."""
    options.refuse_without(config, ("capture", "capturemanager"))
    capture = config.pluginmanager.getplugin("capturemanager")
    capture.stop_global_capturing()
    stdout.guard()
    capture.start_global_capturing()
    capture.suspend_global_capture()


@pytest.hookimpl(tryfirst=True)
def pytest_configure(config: pytest.Config) -> None:
    """Check the command line and activate the plugin, or leave pytest as it is."""
    workerinput, asked = getattr(config, "workerinput", None), None
    if workerinput is None and not plan_simulation.is_child() and (where := options.place(config)) != "elsewhere":
        mode = options.mode_of(config, where)
        if config.option.collectonly:
            config.pluginmanager.import_plugin("requorum.plugin.listing")
        if config.option.inventory or not config.option.collectonly:
            asked = mode, *options.request_of(config, mode)
    with quick_imports():  # The first use of these two modules imports the rest of the plugin.
        config.pluginmanager.register(fixtures)
        start_controller = activation.start_controller
    if asked is not None:
        start_controller(config, *asked)
    elif workerinput is not None:
        activation.start_worker(config, workerinput)
    elif plan_simulation.is_child():
        activation.start_simulation(config)
