"""Setup shared by all tests."""

from __future__ import annotations

import os
import signal
import uuid

import pytest

from requorum.imports import quick_imports
from tests import tiers

# No run that a test starts may sign with the developer's own key or agent.
os.environ["REQUORUM_SIGNING_KEY"] = "off"
# Nor may it spend seconds on allure.html just because Allure is installed.
os.environ["REQUORUM_ALLURE"] = "off"
# Its output must be buffered as it is for users, or faults with closed pipes stay hidden.
os.environ.pop("PYTHONUNBUFFERED", None)

# Some tests send SIGINT to runs that they start. A shell's background job ignores SIGINT, and its children would
# inherit that.
if signal.getsignal(signal.SIGINT) is signal.SIG_IGN:
    signal.signal(signal.SIGINT, signal.default_int_handler)


@pytest.hookimpl(wrapper=True)
def pytest_collection():
    """The collected tests live until the session ends, so the garbage collector need never visit them."""
    with quick_imports():
        return (yield)


@pytest.hookimpl(wrapper=True)
def pytest_collection_modifyitems(items):
    """Mark the tests before `-m` selects from them, and sort those that are left."""
    tiers.mark_tiers(items)
    result = yield
    tiers.put_long_files_first(items)
    return result


@pytest.fixture(autouse=True)
def _restore_signal_handlers():
    """A command that runs in this process may end with the stop signals ignored. Later tests' children would inherit that."""
    handlers = {number: signal.getsignal(number) for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP)}
    yield
    for number, handler in handlers.items():
        signal.signal(number, handler)


@pytest.fixture(scope="module")
def _s3_server(tmp_path_factory):
    from lab import s3

    with s3.server(tmp_path_factory.mktemp("s3")):
        yield s3.BUCKET


@pytest.fixture
def s3_url(_s3_server):
    """Return an unused prefix on a real S3 server, for which the AWS variables are set."""
    from requorum.parsing.location import S3Url

    return S3Url(_s3_server, f"{uuid.uuid4().hex}/site a+b")
