"""A recovery works wherever etcd's unit, programs and settings are, and changes only the settings that it must."""

import re
from collections.abc import Sequence

import pytest

from lab import Lab, layout_files
from lab.spec import Host
from tests.rehearsal.conftest import Labs
from tests.rehearsal.helpers.interruptions import At, kill
from tests.rehearsal.helpers.runbook_runs import (
    assert_cluster_complete,
    assert_outcome,
    left_behind,
    not_undone,
    run,
    written,
)

State = dict[str, dict[str, str]]

_MEMBER = r"[\w.-]+=https?://[\d.]+:2380"
_ALL_MEMBERS = re.compile(rf"{_MEMBER}(?:,(?:\\\n)?{_MEMBER})+")
_NEW = re.compile(r"^([^#\n]*initial.cluster.state\W+)new\b", re.IGNORECASE | re.MULTILINE)


def with_sorted_members(text: str) -> str:
    """Return a text with each member list on one line and in order. etcd lists its members by their random IDs."""
    return _ALL_MEMBERS.sub(lambda found: ",".join(sorted(re.findall(_MEMBER, found[0]))), text)


def expected_files(lab: Lab, host: Host) -> dict[str, str]:
    """Return a host's settings files as a recovery must leave them: only initial-cluster-state differs."""
    files = layout_files.files(lab.record.spec, lab.hosts, host)
    return {path: with_sorted_members(_NEW.sub(r"\1existing", text)) for path, text in files.items()}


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


def left_by_abort(lab: Lab, before: State, emptied: Sequence[Host]) -> list[str]:
    """Return what an abort did not restore.

    An emptied member that was restarting forever stays stopped, so the `member` directory that its attempts created is
    now fingerprinted. It must not contain a WAL.
    """
    data = lab.record.spec.data_dir.rstrip("/")
    failing = tuple(f"{host.name}: {data}/member" for host in emptied if host.layout.restarts_forever)
    lines = not_undone(before, lab.checksums(), ran_on=True)
    return [line for line in lines if not (line.startswith(failing) and ": absent → " in line and ".wal" not in line)]


@pytest.mark.bump_revision(False)
def test_five_layouts_are_aborted_and_recovered(labs: Labs) -> None:
    """Without a bump, the survivor's unit gets the flag. Its settings come from several sources."""
    lab = labs(layout="mixed", members=5, etcd="3.5.30")
    writes = written(lab, 50)
    emptied = lab.hosts[1:]
    lab.break_hosts(emptied, "destroyed")
    before = lab.checksums()

    kill(lab, before=At(step="force_new_cluster", change="StartEtcd"))
    assert left_by_abort(lab, before, emptied) != []
    assert_outcome(run(lab, "--abort"), exit=0, outcome="aborted", verdict="lost")
    assert left_by_abort(lab, before, emptied) == []

    assert_outcome(run(lab), exit=0, outcome="recovered", verdict="lost")
    assert_cluster_complete(lab, writes)
    assert left_behind(lab) == []
    assert_only_settings_changed(lab, before)
    lab.reboot(*lab.hosts)
    assert_cluster_complete(lab, writes)
