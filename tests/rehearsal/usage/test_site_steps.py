"""The page's notification and a command on a real host: a plan runs neither, and a recovery runs each once."""

from __future__ import annotations

import subprocess
import sys
from pathlib import Path

from lab import Lab
from requorum.audit.report.render import read_report
from tests.plugin.site_examples import webhook, write_examples
from tests.rehearsal.helpers.runbook_runs import PROJECT, assert_cluster_complete, assert_outcome, broken, run
from tests.unit.audit.sealed_runs import allow, make_key

STEPS = """
from requorum.api import Role, action, postcondition, precondition, step


@step(10.5)
def test_gate(host):
    with precondition("etcd is configured"):
        assert host.file("/etc/etcd/etcd.conf").exists


@step(41.45, "Count the runs", on=Role.SURVIVOR)
def test_count(host):
    with precondition("the action has not run before"):
        assert not host.file("/run/site-step").exists
    with action("append a line"):
        host.check_output("echo once >> /run/site-step")
    with postcondition("there is one line"):
        assert host.file("/run/site-step").content_string == "once\\n"
"""


def test_site_steps_are_listed_in_a_plan_and_run_in_a_recovery(lab3: Lab, tmp_path: Path) -> None:
    write_examples(tmp_path)
    (tmp_path / "site/runbook/test_count.py").write_text(STEPS)
    inventory = tmp_path / "inventory.yaml"
    inventory.write_text(f"{lab3.inventory_path.read_text()}\nsteps: [site]\n")
    key = make_key(tmp_path / "keys/ops")
    with webhook() as (url, messages):
        variables = {"ONCALL_WEBHOOK": url, "no_proxy": "127.0.0.1", "REQUORUM_SIGNING_KEY": str(key)}
        ready = run(lab3, "--preconditions", inventory=inventory, beside=variables)
        assert_outcome(ready, exit=0, outcome="preconditions", verdict="healthy")
        tried = [step.outcome for step in read_report(ready.report.parent).steps if step.id.startswith("site:")]
        assert sorted(tried) == ["deferred", *["passed"] * 6]  # the notification, and two tests on three hosts
        writes = broken(lab3, ["etcd-1", "etcd-2"], "destroyed")
        plan = run(lab3, "--plan", inventory=inventory, beside=variables)
        assert_outcome(plan, exit=0, outcome="plan", verdict="lost", says=["echo once >> /run/site-step", "urlopen"])
        assert messages == []
        done = run(lab3, "-n3", inventory=inventory, beside=variables)
        assert_outcome(done, exit=0, outcome="recovered", verdict="lost", says=["41.9 Notify the on-call channel"])
    assert messages == [f"Forcing a new etcd cluster from {lab3.host('etcd-0').name}."]
    steps = {step.number: step for step in read_report(done.report.parent).steps}
    assert [len(steps[number].effective_changes) for number in (10.5, 41.45, 41.9)] == [0, 2, 1]
    assert steps[41.45].ended <= steps[41.9].began <= steps[41.9].ended <= steps[42].began
    assert_cluster_complete(lab3, writes)
    for one in (ready, plan, done):
        digest = one.output.partition("\nseal ")[2].split()[0]
        verify = ["verify", one.report.parent, "--allowed-signers", allow(key), "--digest", digest]
        checked = subprocess.run([sys.executable, "-m", "requorum", *verify], cwd=PROJECT, capture_output=True)
        assert checked.returncode == 0, checked.stdout + checked.stderr
