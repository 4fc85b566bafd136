"""What runbook/README.md and the steps say is what a recovery does, and it also works by hand."""

import json
import shlex

import pytest

from lab import Lab
from requorum.audit.plan_file import heading
from requorum.run.roles import CONTROL_NODE
from tests.rehearsal.conftest import Labs
from tests.rehearsal.helpers.runbook_runs import assert_cluster_complete, assert_outcome, broken, run, written
from tests.runbook_page import LARGE, WITH_BUMP, WITHOUT_BUMP, read_rows
from tests.unit.docs.shipped_steps import steps_of

pytestmark = pytest.mark.always

BOTH_WAYS = [
    pytest.param(WITH_BUMP, marks=pytest.mark.bump_revision(True), id="bump"),
    pytest.param(WITHOUT_BUMP, marks=pytest.mark.bump_revision(False), id="no-bump"),
]


def assert_changes_as_listed(row, changes):
    """Assert that the row names every change that was made, and that the journal has the row's changes in order."""
    for change in changes:
        if change["result"] == "done":
            assert any(part in heading(change["shown"]) for part in row.fragments), (row.number, change["shown"])
    if row.changes.startswith("If needed"):
        return
    rest = "\n".join(change["shown"] for change in changes)
    for part in row.fragments:
        assert part in rest, (row.number, part, [change["shown"] for change in changes])
        rest = rest.partition(part)[2]


@pytest.mark.parametrize("way", BOTH_WAYS)
def test_the_table_agrees_with_the_journal(lab3: Lab, way: str) -> None:
    survivor, *others = (host.name for host in lab3.hosts)
    broken(lab3, ["etcd-1", "etcd-2"], "destroyed")
    done = run(lab3)
    assert_outcome(done, exit=0, outcome="recovered", verdict="lost")
    records = [json.loads(line) for line in done.journal.read_text().splitlines()]
    [planned] = [record["steps"] for record in records if record["kind"] == "planned"]
    rows = read_rows(way)
    assert [(str(step["number"]), step["title"], step["host"]) for step in planned] == [
        (row.number, row.title, host) for row in rows for host in row.select(survivor, others, CONTROL_NODE)
    ]
    number_of = {step["step"]: str(step["number"]) for step in planned}
    changes = [record for record in records if record["kind"] == "change-ended"]
    for row in rows:
        assert_changes_as_listed(row, [change for change in changes if number_of[change["step"]] == row.number])
    [no_return] = [record for record in records if record.get("text", "").startswith("Point of no return")]
    assert [row.number for row in rows if "point of no return" in row.changes] == [number_of[no_return["step"]]]
    assert "member add &#34;$NAME&#34; --learner" in done.report.read_text()


def variables_of(lab, host):
    """Return the line that sets the variables of the README on a host."""
    values = {
        "NAME": host.etcd_name,
        "PEER_URL": host.peer_url,
        "CLIENT_URL": host.client_url,
        "DATA_DIR": lab.record.spec.data_dir_of(host),
        "CONF": "/etc/etcd/etcd.conf",
        "BACKUP": "/backup/by-hand",
        "SURVIVOR": lab.hosts[0].client_url,
        "ALL": ",".join(member.client_url for member in lab.hosts),
        "MEMBERS": ",".join(f"{member.etcd_name}={member.peer_url}" for member in lab.hosts),
        "ETCDCTL_API": "3",
        "ETCDCTL_CACERT": host.certificates.ca,
        "ETCDCTL_CERT": host.certificates.peer,
        "ETCDCTL_KEY": host.certificates.peer_key,
    }
    return "export " + shlex.join(f"{name}={value}" for name, value in values.items())


def follow(lab, host, lines):
    """Type a step's lines into a shell on the host. Repeat a command only where its comment says so."""
    script = ["set -eu", variables_of(lab, host)]
    for command in "\n".join(lines).replace("\\\n", "").splitlines():
        if "# Repeat" in command:
            command = f"until {command}\ndo [ $SECONDS -lt 45 ]; sleep 0.2; done"
        elif not command.startswith("#"):
            command = f"{{ {command}\n}} || exit"  # `set -e` alone ignores a failure before `&&`.
        script.append(command)
    lab.run(host, "\n".join(script), timeout=120)


@pytest.mark.parametrize("way", [WITH_BUMP, WITHOUT_BUMP], ids=["bump", "no-bump"])
def test_the_lines_by_hand_recover_a_cluster(labs: Labs, way: str) -> None:
    """As step 41 says, only a survivor that has kept running is forced without a copy. The bump needs etcd 3.5.10."""
    lab = labs(release="trixie")
    survivor, *others = lab.hosts
    writes = written(lab)
    lab.break_hosts(["etcd-1", "etcd-2"], "destroyed", reboot_survivor=way == WITH_BUMP)
    by_hand = {str(step.number): step.by_hand for step in steps_of("runbook")}
    for row in read_rows(way, LARGE):
        for host in row.select(survivor, others, survivor):
            follow(lab, host, by_hand[row.number])
    assert_cluster_complete(lab, writes)
    status = json.loads(lab.etcdctl(survivor, "endpoint status --write-out=json").stdout)
    assert (status[0]["Status"]["header"]["revision"] > 1_000_000_000) == (way == WITH_BUMP)
    assert_outcome(run(lab), exit=0, verdict="healthy", outcome="healthy")
