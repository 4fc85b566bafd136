"""A pytest plugin that suspends a run before a step. The steps around it may be too short to catch in the journal."""

import os
import signal

import pytest


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--suspend-before", metavar="FUNCTION")


@pytest.hookimpl(tryfirst=True)
def pytest_runtest_protocol(item: pytest.Item) -> None:
    if item.name.partition("[")[0] == item.config.option.suspend_before:
        item.config.option.suspend_before = None
        os.killpg(0, signal.SIGSTOP)
