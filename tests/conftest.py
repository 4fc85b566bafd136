"""Setup shared by all tests."""

import os
import signal
import uuid
from importlib.util import find_spec

import pytest

from requorum.common.imports import quick_imports
from tests import tiers

# Make a failed assertion in a shared helper show the values that differ.
pytest.register_assert_rewrite("tests.plugin", "tests.rehearsal", "tests.real_etcd", "tests.unit")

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


_IS_PLAIN_PYTEST = pytest.StashKey[bool]()


@pytest.hookimpl(tryfirst=True)
def pytest_sessionstart(session):
    """Select the quick unit tests if neither a path nor a marker was given, and name a missing extra."""
    config = session.config
    if config.args_source is pytest.Config.ArgsSource.TESTPATHS and not config.option.markexpr:
        config.stash[_IS_PLAIN_PYTEST] = True
        config.args = ["tests/unit"]
        config.option.markexpr = "quick"
    # Many single files need no extra. The tier `bare` runs without it.
    has_whole_suite = any(os.path.normpath(path) in (".", "tests", "tests/unit") for path in config.args)
    if has_whole_suite and not all(find_spec(module) for module in ("hypothesis", "ansible", "playwright")):
        raise pytest.UsageError('The tests need the `dev` extra. Install it with: pip install ".[dev]"')


def pytest_report_header(config):
    if _IS_PLAIN_PYTEST in config.stash:
        return "These are the quick unit tests, which rehearse no recovery. See CONTRIBUTING.md for the others."
    return None


@pytest.hookimpl(wrapper=True)
def pytest_collection():
    """The collected tests live until the session ends, so the garbage collector need never visit them."""
    with quick_imports():
        return (yield)


@pytest.hookimpl(tryfirst=True)
def pytest_collection_modifyitems(items):
    """Mark the tests before `-m` selects from them."""
    for test in items:
        tiers.mark_tier(test)
    # The longest rehearsals go first. One that starts late leaves the other worker idle.
    items.sort(key=tiers.boots_kubernetes, reverse=True)


@pytest.fixture(autouse=True)
def _restore_signal_handlers():
    """A command that runs in this process may end with the stop signals ignored. Later tests' children would inherit that."""
    handlers = {number: signal.getsignal(number) for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP)}
    yield
    for number, handler in handlers.items():
        signal.signal(number, handler)


@pytest.fixture(autouse=True, scope="session")
def _fetch_outside_of_the_checkout(tmp_path_factory):
    """Many runs have the checkout as their working directory, and would leave their copies in its `backups/`."""
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("REQUORUM_FETCH_DIR", str(tmp_path_factory.getbasetemp() / "fetched"))
        yield


@pytest.fixture(autouse=True)
def _fetch_to_own_directory(_fetch_outside_of_the_checkout):
    """No test may find the copies or the runs of another one. The directories exist only once a run has needed them."""
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("REQUORUM_FETCH_DIR", f"{os.environ['REQUORUM_FETCH_DIR']}-{uuid.uuid4().hex[:8]}")
        patch.setenv("XDG_STATE_HOME", f"{os.environ['REQUORUM_FETCH_DIR']}-state")
        yield


@pytest.fixture(scope="module")
def _s3_server(tmp_path_factory):
    from lab import s3

    with s3.server(tmp_path_factory.mktemp("s3")):
        yield s3.BUCKET


@pytest.fixture
def s3_url(_s3_server):
    """Return an unused prefix on a real S3 server, for which the AWS variables are set."""
    from requorum.common.parsing.location import S3Url

    return S3Url(_s3_server, f"{uuid.uuid4().hex}/site a+b")
