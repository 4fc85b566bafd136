"""A recovery works wherever etcd's unit, programs and settings are, and changes only the settings that it must."""

import re
from collections.abc import Callable

import pytest

from lab import Lab, checksums, layout_files, layouts
from lab.spec import Host
from tests.rehearsal.helpers.kill_points import kill_at
from tests.rehearsal.helpers.runbook_runs import (
    assert_cluster_complete,
    assert_outcome,
    left_behind,
    not_undone,
    run,
    written,
)
from tests.rehearsal.helpers.sabotage import LOST

pytestmark = pytest.mark.bump_revision(False)

Labs = Callable[..., Lab]
State = dict[str, dict[str, str]]

BEFORE_FORCED_START = "test_force_new_cluster[etcd-0.example.com] change 7"
FORCED = "test_force_new_cluster[etcd-0.example.com] change 8"
JOINER_EDITED = "test_join[etcd-1.example.com] change 2"

_MEMBER = r"[\w.-]+=https?://[\d.]+:2380"
_ALL_MEMBERS = re.compile(rf"{_MEMBER}(?:,(?:\\\n)?{_MEMBER})+")
_NEW = re.compile(r"^([^#\n]*initial.cluster.state\W+)new\b", re.IGNORECASE | re.MULTILINE)


def with_sorted_members(text: str) -> str:
    """Return a text with each member list on one line and in order. etcd lists its members by their random IDs."""
    return _ALL_MEMBERS.sub(lambda found: ",".join(sorted(re.findall(_MEMBER, found[0]))), text)


def expected_files(lab: Lab, host: Host) -> dict[str, str]:
    """Return a host's settings files as a recovery must leave them: only initial-cluster-state differs."""
    files = layout_files.files(lab.record.spec, lab.hosts, host)
    expected = {path: with_sorted_members(_NEW.sub(r"\1existing", text)) for path, text in files.items()}
    if host.layout_name == "debian":  # the setting was left to etcd's default
        expected["/etc/default/etcd"] += 'ETCD_INITIAL_CLUSTER_STATE="existing"\n'
    return expected


def assert_only_settings_changed(lab: Lab, before: State) -> None:
    """Assert that the settings files have the expected bytes, and that no other file, owner or mode differs."""
    after = lab.checksums()
    ignored = ("/backup", "/var/lib/requorum", "/run/", lab.record.spec.data_dir)
    for host in lab.hosts:
        expected = expected_files(lab, host)
        assert {path: with_sorted_members(lab.run(host, f"cat {path}").stdout) for path in expected} == expected
        edited = {*expected, *(f"/usr{path}" for path in expected)}  # /lib is a link to /usr/lib
        old, new = (
            {
                path: found.partition(" sha256 ")[0] if path in edited else found
                for path, found in state[host.name].items()
                if path.startswith("/") and not path.startswith(ignored)
            }
            for state in (before, after)
        )
        assert new == old


def left_by_abort(lab: Lab, before: State) -> list[str]:
    """Return what an abort did not restore.

    An emptied member that was restarting forever stays stopped, so the `member` directory that its attempts created is
    now fingerprinted. It must not contain a WAL.
    """
    data = lab.record.spec.data_dir.rstrip("/")
    failing = tuple(f"{host.name}: {data}/member" for host in map(lab.host, LOST) if host.layout.restarts_forever)
    lines = not_undone(before, lab.checksums(), ran_on=True)
    return [line for line in lines if not (line.startswith(failing) and ": absent → " in line and ".wal" not in line)]


def rehearse(lab: Lab) -> None:
    """Empty two of three members. Then plan, abort a killed recovery, resume another, run the checks and reboot."""
    writes = written(lab, 50)
    lab.break_hosts(LOST, "destroyed")
    before = lab.checksums()

    assert_outcome(run(lab, "--plan"), exit=0, outcome="plan", verdict="lost")
    assert checksums.changes(before, lab.checksums()) == []

    kill_at(lab, BEFORE_FORCED_START)
    assert not_undone(before, lab.checksums(), ran_on=True) != []
    aborted = run(lab, "--abort")
    assert_outcome(aborted, exit=0, outcome="aborted", verdict="lost", says=["back in its original state"])
    assert left_by_abort(lab, before) == []

    kill_at(lab, FORCED)
    kill_at(lab, JOINER_EDITED)
    resumed = run(lab)
    assert_outcome(resumed, exit=0, outcome="recovered", verdict="unfinished", says=["3 of 3 members"])
    assert_cluster_complete(lab, writes)
    assert left_behind(lab) == []
    assert_only_settings_changed(lab, before)
    assert_outcome(run(lab, "checks/"), exit=0, outcome="checks", verdict="healthy")

    lab.reboot(*lab.hosts)
    assert_cluster_complete(lab, writes)


@pytest.mark.parametrize(
    "layout",
    [name for name in layouts.NAMES if name != layouts.DEFAULT],
)
def test_layout_is_recovered(labs: Labs, layout: str) -> None:
    rehearse(labs(layout=layout))


@pytest.mark.parametrize(("version", "layout"), [("3.2", "openshift"), ("3.2", "mixed"), ("3.5.30", "mixed")])
def test_fetched_version_is_recovered(labs: Labs, version: str, layout: str) -> None:
    lab = labs(etcd=version, layout=layout)
    assert f'"version":"{version}' in lab.etcdctl("etcd-0", "endpoint status -w json").stdout
    rehearse(lab)
