"""The example of docs/guides/extend.md, run as a new user would run it."""

import re
import shlex
import subprocess
import sys
from pathlib import Path

import pytest

from lab import Lab
from requorum.audit.report.account import account_of
from requorum.audit.report.render import read_report
from tests.plugin.site_examples import serving, write_examples
from tests.rehearsal.helpers.killed_runs import Point, stopped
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
    return finish(lab, [sys.executable, "-m", "pytest", *shlex.split(printed[-1])], PROJECT, environment(), None)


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
        assert_outcome(plan, exit=0, outcome="plan", verdict="lost", says=["Restart the shop"])
        assert (services.pages, services.silences) == ([], {})

        services.down.add("pager")
        first = stopped(lab3, "ctrl-c", Point("test_join").reached, output=tmp_path / "output", inventory=inventory)
        assert (first.exit, list(services.silences.values())) == (2, ["active"]), first.output
        second = follow_last_command(lab3, first)
        assert (second.exit, list(services.silences.values())) == (1, ["expired"]), second.output

        services.down.clear()
        assert "run the same command again" in second.flat
        last = follow_last_command(lab3, first)
    print(last.output)
    assert_outcome(last, exit=0, outcome="recovered", verdict="healthy")
    assert services.pages == [f"Recovering etcd from {survivor}."]
    assert list(services.silences.values()) == ["expired"]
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
