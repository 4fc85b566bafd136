"""The example of docs/guides/extend.md, run as a new user would run it."""

import re
import shlex
import subprocess
import sys
from pathlib import Path

import pytest
import yaml

from lab import Lab
from requorum.audit.report.account import account_of
from requorum.audit.report.render import read_report
from tests.plugin.site_examples import serving, write_examples
from tests.rehearsal.conftest import Labs
from tests.rehearsal.helpers.interruptions import At, signalled
from tests.rehearsal.helpers.runbook_runs import (
    PROJECT,
    Done,
    assert_cluster_complete,
    assert_outcome,
    broken,
    environment,
    finish,
    run,
)
from tests.unit.audit.sealed_runs import allow, make_key

INSTALL_SHOP = """
cat > /run/systemd/system/shop.service <<'END'
[Service]
ExecStartPre=/bin/sh -c 'echo started >> /run/shop-starts'
ExecStart=/bin/sleep infinity
END
cat > /usr/local/bin/shopctl <<'END'
#!/bin/sh
[ "$1" = health ] && systemctl is-active shop
END
chmod +x /usr/local/bin/shopctl
systemctl daemon-reload
"""


def follow_last_command(lab: Lab, screen: Done) -> Done:
    printed = re.findall(r"^(?:rerun)? +pytest (runbook/ .*)$", screen.output, re.MULTILINE)
    assert printed, screen.output
    # The command repeats every option of the run, including the plugin with which the test has interrupted it.
    arguments = shlex.split(printed[-1].replace(" -p saboteur", ""))
    return finish(lab, [sys.executable, "-m", "pytest", *arguments], PROJECT, environment(), None)


@pytest.mark.always
def test_the_example_pages_once_and_leaves_no_silence(
    lab3: Lab, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    write_examples(tmp_path)
    survivor = lab3.host("etcd-0").name
    inventory = tmp_path / "inventory.yaml"
    inventory.write_text(f"{lab3.inventory_path.read_text()}\nsteps: [site]\ngroups:\n  shop: [{survivor}]\n")
    key = make_key(tmp_path / "keys/ops")
    writes = broken(lab3, ["etcd-1", "etcd-2"], "destroyed")
    lab3.run("etcd-0", INSTALL_SHOP)
    with serving() as services:
        for name, value in {**services.variables, "REQUORUM_SIGNING_KEY": str(key)}.items():
            monkeypatch.setenv(name, value)
        plan = run(lab3, "--plan", inventory=inventory)
        assert_outcome(plan, exit=0, outcome="plan", verdict="lost")
        assert "Restart the shop" in plan.output  # the title that the example gives its step
        assert (services.pages, services.silences) == ([], {})

        services.down.add("pager")
        first = signalled(lab3, "ctrl-c", At("join"), inventory=inventory)
        assert (first.exit, list(services.silences.values())) == (2, ["expired"]), first.output
        second = follow_last_command(lab3, first)
        assert (second.exit, list(services.silences.values())) == (1, ["expired"] * 2), second.output

        services.down.clear()
        last = follow_last_command(lab3, first)
    print(last.output)
    assert_outcome(last, exit=0, outcome="recovered", verdict="healthy")
    assert services.pages == [f"Recovering etcd from {survivor}."]
    assert list(services.silences.values()) == ["expired"] * 2
    assert [post.partition(".")[0] for post in services.posts] == [
        "etcd: interrupted",
        "etcd: failed",
        "etcd: recovered",
    ]
    assert lab3.run("etcd-0", "cat /run/shop-starts").stdout.split() == ["started"]
    assert_cluster_complete(lab3, writes)

    account = account_of(read_report(last.report.parent))
    assert [outline.run for outline in account.recovery.runs] == [
        one.report.parent.name for one in (first, second, last)
    ]
    assert account.answers["is_over"].headline == "Yes"
    digest = last.output.partition("\nseal ")[2].split()[0]
    verify = ["verify", last.report.parent, "--allowed-signers", allow(key), "--digest", digest]
    checked = subprocess.run([sys.executable, "-m", "requorum", *verify], cwd=PROJECT, capture_output=True)
    assert checked.returncode == 0, checked.stdout + checked.stderr


def test_checks_import_the_example_and_log_in_to_its_group(
    labs: Labs, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The lab's master stands for a host of the shop, which the inventory lists in no other section."""
    lab = labs(masters=1)
    write_examples(tmp_path)
    (tmp_path / "site/checks/test_time.py").unlink()  # The lab's hosts have no time service.
    settings = yaml.safe_load(lab.inventory_path.read_text())
    settings["groups"] = {"shop": settings.pop("masters")["hosts"]}
    settings["steps"] = ["site"]
    inventory = tmp_path / "inventory.yaml"
    inventory.write_text(yaml.safe_dump(settings))
    with serving() as services:
        for name, value in services.variables.items():
            monkeypatch.setenv(name, value)
        checked = run(lab, "checks/", inventory=inventory)
        assert_outcome(checked, exit=0, outcome="checks", verdict="healthy")
        assert {"group_host_reached", "site_code_is_usable", "preconditions"} <= checked.passed_steps

        lab.power_off(*lab.record.masters)
        checked = run(lab, "checks/", inventory=inventory)
        assert (checked.exit, checked.failed_steps) == (1, {"group_host_reached"}), checked.output
    assert (services.pages, services.silences) == ([], {})
