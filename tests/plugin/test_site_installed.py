"""Site checks with the installed wheel, whose own checks are far from the site directories."""

import json
import socket
from pathlib import Path

from tests import installs
from tests.plugin.installed_command import call

CHECKS = """
import allure
from helpers import NAME
from requorum.api import Host, Role, step


def test_everywhere(host):
    raise AssertionError("the host is unreachable, so this must not run")


@step(after="healthy", on=Role.CONTROL_NODE)
def test_here(host, cluster):
    assert isinstance(host, Host)
    allure.attach(host.check_output("echo %s", NAME), "name")
    assert NAME == cluster.run.inventory.cluster
"""


def test_each_inventory_gets_its_own_site_checks(tmp_path: Path) -> None:
    venv = installs.with_borrowed_dependencies(tmp_path / "venv", str(installs.build_wheel(tmp_path)))
    (here := tmp_path / "here").mkdir()
    with socket.socket() as closed:
        closed.bind(("127.0.0.1", 0))  # it never listens, so it refuses connections
        hosts = "{a: {address: 127.0.0.1}}"
        for name in ("one", "two"):
            (here / name / "site/checks").mkdir(parents=True)
            (here / name / "site/checks/test_1_health.py").write_text(CHECKS)
            (here / name / "site/helpers.py").write_text(f"NAME = {name!r}\n")
            (here / name / "i.yaml").write_text(
                f"cluster: {name}\nssh: {{port: {closed.getsockname()[1]}}}\netcd: {{hosts: {hosts}}}\nsteps: [site]\n"
            )
        result = call(venv, here, "requorum check -i one/i.yaml -i two/i.yaml -n 2 -v")
    result.assert_output(1, "ok 11.1 control node: Here")
    for name in ("one", "two"):
        [directory] = (path.parent for path in here.glob(f"reports/{name}/*/summary.json"))
        skipped = {
            one["step"]: one["reason"] for one in json.loads((directory / "summary.json").read_text())["skipped"]
        }
        assert "refuses connections" in skipped["site:site/checks/test_1_health.py::test_everywhere[a]"]
        assert [path.read_text() for path in directory.glob("attachments/*")] == [name]
    assert result.flat.count("ok 11.1 control node: Here") == 2
