"""JSON documents and metrics from a healthy cluster to its recovery. The real promtool judges the metrics."""

import os
import pty
import shutil
import subprocess
from collections.abc import Callable, Iterator
from dataclasses import replace
from pathlib import Path

import pytest

from lab import Lab
from lab.binaries import unpack_debian
from requorum.audit.journal.records import MemberMeasured, PerformanceFinding, PerformanceMeasured
from requorum.cli.metrics import GAUGES, check_samples, render_metrics
from requorum.common.times import parse_time
from requorum.plugin.fleet.entries import Entry, Findings
from requorum.run.cluster_status import ClusterStatus
from tests.plugin.machine_output import document_of, samples
from tests.rehearsal.helpers.runbook_runs import written


@pytest.fixture(scope="module")
def promtool(tmp_path_factory: pytest.TempPathFactory) -> Iterator[str]:
    """The installed promtool, or else that of Debian. Installing its package would start a service."""
    work = tmp_path_factory.mktemp("promtool")
    yield shutil.which("promtool") or str(unpack_debian("bookworm", work, ("prometheus",)) / "promtool")
    shutil.rmtree(work)


def assert_complete_and_valid(promtool: str, text: str, may_lack: tuple[str, ...] = ()) -> None:
    assert [name for name in GAUGES if f"# TYPE requorum_{name} " not in text and name not in may_lack] == []
    done = subprocess.run([promtool, "check", "metrics"], input=text, capture_output=True, text=True, check=False)
    assert (done.returncode, done.stdout, done.stderr) == (0, "", "")


def test_promtool_accepts_the_metrics_of_a_fleet(promtool: str) -> None:
    status = ClusterStatus("healthy", 1, 20480, 2 << 30, certificate_expires_at=2 * 10**9, backup_taken_at=10**9)
    member = MemberMeasured("m0", 0.01, (500,), period_seconds=60, round_trip_seconds=0.001, bytes_in_use=16384)
    finding = PerformanceFinding("warning", "disk-slow", "m0", "", "")
    status = replace(status, performance=PerformanceMeasured((member,), (finding,)))
    entries = [Entry(name, exit=0, findings=Findings(status)) for name in ("prod", "test")]
    assert_complete_and_valid(
        promtool, render_metrics([*entries, Entry('a "wrong"\\\npäth', exit=4)], 1.5e9, check_samples)
    )


def test_a_script_follows_an_outage(labs: Callable[..., Lab], tmp_path: Path, promtool: str) -> None:
    lab = labs()
    written(lab)
    inventory, metrics = lab.inventory_path.with_name("asks.yaml"), tmp_path / "m.prom"
    inventory.write_text(lab.inventory_path.read_text().replace("confirm: false", "confirm: true"))
    check = f"check -i {inventory} --prometheus {metrics} --keep 1"

    saved = document_of(tmp_path, f"backup -i {inventory}", 0)
    verified = document_of(tmp_path, f"verify {saved['directory']}", 0)
    assert (saved["class"], verified["class"], verified["kind"]) == ("saved", "intact", "backup")

    lab.break_hosts(["etcd-1", "etcd-2"], "destroyed")
    [lost] = document_of(tmp_path, check, 1)["clusters"]
    assert (lost["verdict"], lost["failures_tolerated"]) == ("lost", None)
    plan = document_of(tmp_path, f"plan -i {inventory}", 0)
    assert {change["result"] for change in plan["changes"]} == {"planned"}

    keyboard, terminal = pty.openpty()
    try:
        os.write(keyboard, f"{plan['cluster']}\n".encode())
        recovered = document_of(tmp_path, f"recover -i {inventory} --plan-file {plan['plan_file']}", 0, terminal)
    finally:
        os.close(keyboard)
        os.close(terminal)
    assert (recovered["class"], len(recovered["healthy"]), recovered["codes"]) == ("recovered", 3, [])

    [healthy] = document_of(tmp_path, check, 0)["clusters"]
    assert healthy["backup_taken_at"] == saved["manifest"]["taken_at"]
    assert_complete_and_valid(promtool, metrics.read_text(), may_lack=("finding",))
    found = {name.partition("{")[0]: value for name, value in samples(metrics).items()}
    assert (found["check_success"], found["failures_tolerated"]) == (1, 1)
    assert found["quota_used_ratio"] == healthy["database_bytes"] / (8 << 30)
    assert found["backup_timestamp_seconds"] == parse_time(healthy["backup_taken_at"]).timestamp()
    assert found["certificate_expiry_timestamp_seconds"] > found["check_timestamp_seconds"]
    assert set(tmp_path.glob("reports/*/2*")) == {Path(one["directory"]) for one in (plan, recovered, healthy)}
