"""Lab fixtures for the rehearsals.

`lab3` is a healthy lab of three members, with root over SSH on port 22. It is built once per session, and restored to its
saved state `whole` before each test. States that a test saves are kept, so later tests can restore them.
`past3` is such a lab with a past and a witness. The main rehearsal of each procedure uses it.
`labs(members=5, user="ops", ...)` provides other kinds of lab in the same way. Only one lab is powered on at a time.

Set REQUORUM_ETCD to a version or a directory (see `Spec.etcd`) to use that etcd on all hosts instead of Debian's.
"""

import os
import re
import shutil
import warnings
from collections.abc import Callable, Generator, Iterator
from dataclasses import replace
from pathlib import Path

import pytest

from lab import Lab, LabError, Spec, binaries, inventory, requirements, state
from tests.rehearsal.helpers import following, member_logs, witnesses
from tests.rehearsal.helpers.runbook_runs import reports_of
from tests.whole_suite import coverage

Labs = Callable[..., Lab]
OWN_ETCD = os.environ.get("REQUORUM_ETCD", "")
CLUSTER = pytest.StashKey[member_logs.Cluster]()
"""The last lab or StatefulSet that a test requested."""


@pytest.hookimpl(tryfirst=True)
def pytest_collection_modifyitems(items: list[pytest.Item]) -> None:
    """Mark the rehearsals before `-m` is applied."""
    here = Path(__file__).parent
    for item in items:
        if item.path.is_relative_to(here):
            item.add_marker(pytest.mark.rehearsal)


@pytest.hookimpl(wrapper=True)
def pytest_runtest_call(item: pytest.Function) -> Generator[None]:
    """Fail a rehearsal that ends with a healthy cluster, if `explain` finds a current fault in a member's log.

    Also fail one whose marker `follows` does not name exactly the codes whose advice it has followed.
    """
    following.followed.clear()
    yield
    assert following.followed == {code for marker in item.iter_markers("follows") for code in marker.args}
    cluster = item.stash.get(CLUSTER, None)
    if cluster is None:
        return
    reports = []
    if isinstance(cluster, Lab):
        reports.append(reports_of(cluster))
    if "tmp_path" in item.funcargs:
        reports.append(item.funcargs["tmp_path"])
    member_logs.assert_quiet_if_healthy(cluster, reports)


def _remove_leftovers() -> None:
    """Remove the labs of killed test sessions. A lab's name contains its session's process ID."""
    for name in state.all_names():
        found = re.fullmatch(r"test-(\d+)-\d+", name)
        if found and not Path(f"/proc/{found[1]}").exists():
            try:
                Lab.attach(name).down()
            except LabError as error:  # another session that started at the same time is removing it
                warnings.warn(f"the leftover lab {name} was left alone: {error}", stacklevel=1)


@pytest.fixture(scope="session")
def _built() -> Iterator[dict[Spec, Lab]]:
    reason = requirements.missing()
    if reason:
        pytest.skip(reason)
    _remove_leftovers()
    built: dict[Spec, Lab] = {}
    yield built
    for lab in built.values():
        lab.down()


@pytest.fixture
def labs(request: pytest.FixtureRequest, _built: dict[Spec, Lab]) -> Labs:
    """Return a function that takes the fields of a Spec (except `name`) and returns such a lab, healthy.

    With `whole=False` the lab stays as the last test left it. Use that if the test first restores another state.
    `packages` are installed on every host.
    """
    for lab in _built.values():  # A run would find the journals and backups of earlier tests.
        shutil.rmtree(reports_of(lab), ignore_errors=True)

    def get_lab(*, whole: bool = True, packages: tuple[str, ...] = (), **fields: object) -> Lab:
        fields = {"etcd": OWN_ETCD, **fields}
        if packages:  # the name keeps this lab apart from one without them
            fields["name"] = "-".join(packages)
        shape = Spec(**fields)  # type: ignore[arg-type]
        # Power off the other labs, so that this one gets their inotify instances and CPU time.
        for other in (lab for built, lab in _built.items() if built != shape):
            other.power_off(*other.machines)
        if shape in _built:
            if whole:
                _built[shape].restore("whole")
            return _observe(_built[shape], request.node)
        name = f"test-{os.getpid()}-{len(_built)}"
        try:
            lab = Lab.up(replace(shape, name=name), packages=packages)
            if shape.has_own_etcd:
                binaries.verify_members(shape.etcd, map(lab.client, lab.hosts))
        except LabError:
            if name in state.all_names():  # its hosts would keep running after the session
                Lab.attach(name).down()
            raise
        _built[shape] = lab
        return _observe(lab, request.node)

    return get_lab


def _observe(lab: Lab, test: pytest.Item) -> Lab:
    test.stash[CLUSTER] = lab
    test.stash.setdefault(coverage.REPORTS, []).append(reports_of(lab))
    marker = test.get_closest_marker("bump_revision")
    inventory.set_bump_revision(lab.inventory_path, marker.args[0] if marker else None)
    if lab.record.spec.has_past_on_hosts:
        witnesses.summon(lab)
    return lab


@pytest.fixture
def past3(labs: Labs) -> Lab:
    """Return a healthy lab of three members that has a past. A witness judges each run on it."""
    return labs(past=True)


@pytest.fixture
def lab3(labs: Labs) -> Lab:
    """Return a healthy lab of three members."""
    return labs()
