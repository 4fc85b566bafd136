"""`backup` and the restore test for several clusters, on the real command, with hosts that have no sshd."""

import os
import re
import signal
from pathlib import Path

import pytest

from tests.plugin.fleets import inventory
from tests.plugin.machine_output import document_of, samples

K3S = "cluster: edge\nssh: {port: 1}\netcd: {runtime: k3s, hosts: {a.example.com: {address: 127.0.0.1}}}\n"


def with_backup(folder: Path, body: str) -> dict[str, str]:
    """Return the variables that replace the backup of one cluster by the function `body`."""
    (folder / "sitecustomize.py").write_text(
        "import os, requorum.cli.backup\n"
        "def back_up(inventory, args, document):\n"
        + "".join(f"    {line}\n" for line in body.splitlines())
        + "requorum.cli.backup._back_up = back_up\n"
    )
    return {"PYTHONPATH": f"{Path(__file__).parents[2]}{os.pathsep}{folder}"}


def test_each_failure_has_its_row_output_and_metric(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    inventory(tmp_path, "prod")
    (tmp_path / "broken.yaml").write_text("[")
    (tmp_path / "edge.yaml").write_text(K3S)
    document = document_of(tmp_path, "backup -i . --prometheus m.prom", 6)
    broken, edge, prod = document["clusters"]
    assert (broken["inventory"], broken["exit"], broken["class"]) == ("broken.yaml", 4, "invalid")
    assert (edge["cluster"], edge["class"]) == ("edge", "skipped")
    assert (prod["cluster"], prod["exit"], prod["class"]) == ("prod", 6, "refused")
    assert document["codes"] == prod["codes"] != []
    shown = capsys.readouterr().out
    assert re.search(r"^broken.yaml +INVALID.*\nedge +skipped .*take their own.*\nprod +REFUSED", shown, re.M)
    assert re.findall(r"^#+ (\S+) #+$", shown, re.M) == ["broken.yaml", "prod"]
    successes = {name: value for name, value in samples(tmp_path / "m.prom").items() if "success" in name}
    assert successes == {'backup_success{cluster="broken.yaml"}': 0, 'backup_success{cluster="prod"}': 0}


@pytest.mark.parametrize(
    ("crash", "code"), [("raise ValueError", 3), (f"os.kill(os.getpid(), {signal.SIGKILL.value})", 2)]
)
def test_a_crash_does_not_stop_the_next_cluster(tmp_path: Path, crash: str, code: int) -> None:
    inventory(tmp_path, "a")
    inventory(tmp_path, "b")
    quiet = "import traceback; traceback.print_exc = lambda: None"
    variables = with_backup(tmp_path, f"{quiet}\nif inventory.cluster == 'a': {crash}\nreturn 0")
    document = document_of(tmp_path, "backup -i a.yaml b.yaml --forks 1 --prometheus m.prom", code, **variables)
    assert [cluster["exit"] for cluster in document["clusters"]] == [code, 0]
    metrics = samples(tmp_path / "m.prom")
    assert (metrics['backup_success{cluster="a"}'], metrics['backup_success{cluster="b"}']) == (0, 1)


def test_a_saved_backup_says_what_it_needs(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    inventory(tmp_path, "kubeadm")
    inventory(tmp_path, "plain")
    body = (
        "needs = ['enc.yaml'] if inventory.cluster == 'kubeadm' else []\n"
        "document.update(manifest={'keys': 1, 'files': {}, 'needs': needs}, removed=[])\n"
        "print('SAVED', *needs)\n"
        "return 0"
    )
    document_of(tmp_path, "backup -i .", 0, **with_backup(tmp_path, body))
    assert re.findall(r"^SAVED.*", capsys.readouterr().out, re.M) == ["SAVED enc.yaml"]


def test_k3s_fails_no_fleet_but_is_no_success_alone(tmp_path: Path) -> None:
    (tmp_path / "edge.yaml").write_text(K3S)
    assert document_of(tmp_path, "backup -i .", 5)["class"] == "skipped"
    inventory(tmp_path, "prod")
    assert document_of(tmp_path, "backup -i .", 0, **with_backup(tmp_path, "return 0"))["class"] == "saved"


@pytest.mark.parametrize(("given", "code", "label"), [("prod.yaml", 6, "prod"), ("none.yaml", 4, "none.yaml")])
def test_one_failed_backup_replaces_the_metrics(tmp_path: Path, given: str, code: int, label: str) -> None:
    inventory(tmp_path, "prod")
    (tmp_path / "m.prom").write_text('requorum_backup_success{cluster="prod"} 1\n')
    assert "clusters" not in document_of(tmp_path, f"backup -i {given} --prometheus m.prom", code)
    metrics = samples(tmp_path / "m.prom")
    assert metrics.pop(f'backup_success{{cluster="{label}"}}') == 0
    assert list(metrics) == [f'backup_run_timestamp_seconds{{cluster="{label}"}}']


def test_a_loss_is_accepted_for_one_cluster_only(tmp_path: Path) -> None:
    inventory(tmp_path, "prod")
    assert "--accept-loss-of" in document_of(tmp_path, "backup -i . --accept-loss-of prod-1", 4)["message"]
    assert not (tmp_path / "backups").exists()


def test_each_restore_test_has_its_report_and_metric(tmp_path: Path) -> None:
    inventory(tmp_path, "prod")
    (tmp_path / "broken.yaml").write_text("[")
    (tmp_path / "edge.yaml").write_text(K3S)
    document = document_of(tmp_path, "verify -i . --prometheus m.prom", 4)
    assert [cluster["class"] for cluster in document["clusters"]] == ["invalid", "skipped", "failed"]
    assert Path(document["clusters"][2]["directory"], "report.html").exists()
    successes = {name: value for name, value in samples(tmp_path / "m.prom").items() if "success" in name}
    assert successes == {'restore_test_success{cluster="broken.yaml"}': 0, 'restore_test_success{cluster="prod"}': 0}


@pytest.mark.parametrize("options", ["-i .", "-i prod.yaml --prometheus m.prom"])
def test_a_path_is_tested_on_one_cluster_without_metrics(tmp_path: Path, options: str) -> None:
    inventory(tmp_path, "prod")
    assert "PATH" in document_of(tmp_path, f"verify {options} snapshot.db", 4)["message"]
