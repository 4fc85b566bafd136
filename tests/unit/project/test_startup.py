"""A run imports only the subjects that it needs, and the shortcuts at its start change nothing else."""

import ast
import dataclasses
import gc
import os
import subprocess
import sys
from importlib import import_module
from pathlib import Path
from pkgutil import resolve_name

import pytest

from requorum.common import imports
from requorum.plugin.deployments import OF_THE_RUN

pytestmark = pytest.mark.bare

PROJECT = Path(__file__).parents[3]

PLAIN_RECOVERY = """
import runpy, sys
from pathlib import Path

import conftest
import requorum.hosts.cluster
from requorum.hosts.recovery.run import Run
from requorum.hosts.clients.registry import platforms_for
from requorum.plugin import activation, fixtures
from requorum.plugin.output.confirm import confirmation_text
from requorum.hosts.plugin.targets import targets
from requorum.plugin.steps.definition import ATTRIBUTE
from requorum.hosts.procedures import decision, inspection
from requorum.hosts.procedures.registry import Procedures
from tests.unit.builders import emptied, inventory, leaderless, survey

run = Run("recovery", inventory(), Path(sys.argv[1]), "r1", "ada@desk", 1, (), platforms=platforms_for(inventory()))
run.survey = survey(leaderless(0), emptied(1), emptied(2))
run.adopt(decision.give_verdict(run))
for procedure in Procedures(run).all:
    procedure.prepare()
    run.adopt(procedure.conclude(run.diagnosis))
assert run.acts and run.diagnosis.verdict.value == "lost"
inspection.record_survey(run)
confirmation_text(run), run.client_notes(), run.client_manual_tasks()
files = [path for path in Path("runbook").rglob("test_*.py") if path.parts[1] not in ("statefulset", "k3s")]
names = [value for path in files for value in runpy.run_path(path).values()]
assert sum(bool(targets(run, getattr(one, ATTRIBUTE))) for one in names if callable(one) and hasattr(one, ATTRIBUTE)) > 20
print(*sys.modules)
"""
"""Does what precedes the first step of a recovery of plain hosts, without the hosts, and prints the imported modules."""

UNNEEDED = (
    "audit.report.builder",
    "audit.report.model",
    "cli",
    "cli.init",
    "hosts.clients.ansible",
    "hosts.clients.flannel.fixture",
    "hosts.clients.kubernetes.fixture",
    "hosts.clients.kubernetes.operations",
    "hosts.clients.openshift.fixture",
    "hosts.clients.openshift.operations",
    "hosts.runtimes.compose",
    "hosts.runtimes.container",
    "hosts.runtimes.static_pod.kubeadm",
    "hosts.runtimes.static_pod.runtime",
    "hosts.procedures.backup",
    "hosts.procedures.restore.fixture",
    "hosts.procedures.restore.salvage.replayer",
    "hosts.procedures.undelete",
    "offline.backups.catalog",
    "offline.backups.stores.s3",
    "offline.backups.unpack",
    "offline.salvage",
    "run.backup",
    "run.snapshots.search",
    "run.snapshots.source",
    "run.undelete",
)


def test_a_plain_recovery_imports_no_subject_that_it_does_not_need(tmp_path: Path) -> None:
    command = [sys.executable, "-c", PLAIN_RECOVERY, str(tmp_path)]
    imported = subprocess.run(command, cwd=PROJECT, stdout=subprocess.PIPE, text=True, check=True).stdout.split()
    unneeded = [import_module(f"requorum.{name}").__name__ for name in UNNEEDED]  # a renamed module must not pass
    assert "requorum.hosts.runtimes.systemd" in imported
    assert [name for name in (*unneeded, "jinja2") if name in imported] == []
    assert [name for name in imported if "statefulset" in name] == []


@pytest.mark.parametrize("deployment", ["hosts", "statefulset", "k3s"])
def test_a_deployment_and_the_plugin_load_no_other_deployment(deployment: str) -> None:
    script = f"import sys, requorum.plugin.activation, requorum.{deployment}.cluster; print(*sys.modules)"
    imported = subprocess.check_output([sys.executable, "-c", script], cwd=PROJECT, text=True).split()
    assert {"requorum.hosts", "requorum.statefulset", "requorum.k3s"} & set(imported) == {f"requorum.{deployment}"}


def test_every_lazy_import_resolves() -> None:
    """A wrong name would otherwise fail in the middle of a recovery."""
    names = set()
    for path in (PROJECT / "conftest.py", *(PROJECT / "requorum").rglob("*.py")):
        for node in ast.parse(path.read_bytes()).body:
            # Other packages are left out, because an extra may be missing.
            if isinstance(node, ast.ImportFrom) and node.is_lazy and node.module.startswith("requorum"):
                names |= {f"{node.module}.{alias.name}" for alias in node.names}
    assert "requorum.hosts.clients.openshift.fixture.Masters" in names
    for name in names:
        resolve_name(name)


def test_the_class_of_every_fixture_resolves() -> None:
    for place in OF_THE_RUN.values():
        assert isinstance(resolve_name(place), type)


def test_garbage_collection_is_suspended_only_within_the_block(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(gc, "freeze", lambda: None)
    with imports.quick_imports():
        assert not gc.isenabled()
    assert gc.isenabled()


def test_the_block_patches_and_hides_no_module(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(gc, "freeze", lambda: None)
    monkeypatch.delitem(sys.modules, "invoke", raising=False)
    before = dict(vars(dataclasses)), dict(sys.modules)
    with imports.quick_imports():
        assert (vars(dataclasses), sys.modules) == before


def test_a_run_leaves_nothing_in_the_cache_directory(tmp_path: Path) -> None:
    script = (
        "import conftest; from requorum.audit.report import builder, html; html.render_page(builder.build_report([]))"
    )
    variables = os.environ | {"XDG_CACHE_HOME": str(tmp_path)}
    subprocess.run([sys.executable, "-c", script], cwd=PROJECT, env=variables, check=True)
    assert list(tmp_path.iterdir()) == []


EARLY_LOGIN = """
import sys, pytest
from requorum.remote import early_login

def begin(hosts, seconds):
    print("logins:", *(host.name for host in hosts), "requorum.hosts.cluster" in sys.modules, file=sys.__stderr__)
    raise pytest.UsageError("The test ends here.")

early_login.begin = begin
pytest.main(["runbook", "-s", *sys.argv[1:]])
"""


@pytest.mark.parametrize(("options", "logs_in"), [((), True), (("--plan-file=missing.json",), False)])
def test_logins_begin_after_the_options_are_checked_and_before_the_deployment_is_imported(
    tmp_path: Path, options: tuple[str, ...], logs_in: bool
) -> None:
    inventory = tmp_path / "inventory.yaml"
    inventory.write_text("cluster: prod\netcd:\n  hosts:\n    etcd-0: {address: 127.0.0.1}\n")
    command = [sys.executable, "-c", EARLY_LOGIN, f"--inventory={inventory}", f"--reports={tmp_path}", *options]
    errors = subprocess.run(command, cwd=PROJECT, capture_output=True, text=True, check=True).stderr
    assert ("logins: etcd-0 False" in errors) == logs_in, errors
