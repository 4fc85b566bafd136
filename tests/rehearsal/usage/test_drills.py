"""Preview an outage of a healthy cluster, and rehearse one. A witness writes during each drill and judges it."""

import json
import re
from pathlib import Path

from lab import Lab, checksums, kubernetes
from tests.rehearsal.conftest import Labs
from tests.rehearsal.helpers.hazards import edited
from tests.rehearsal.helpers.interruptions import At, kill
from tests.rehearsal.helpers.kubeadm_clusters import VERSION
from tests.rehearsal.helpers.runbook_runs import (
    Done,
    assert_cluster_complete,
    assert_outcome,
    left_behind,
    run,
    written,
)

SITE_STEP = """
from requorum.api import action, step

@step("Tell the shop", after="verify_member")
def test_tell(cluster):
    with action("write a file"):
        open({file!r}, "a").write("told" * cluster.is_drill)
"""


def allowing_drills(lab: Lab, directory: Path) -> Path:
    """Write an inventory that allows drills, and has a site step that writes the file `told`."""
    steps = directory / "site/runbook/test_shop.py"
    steps.parent.mkdir(parents=True)
    steps.write_text(SITE_STEP.format(file=str(directory / "told")), encoding="utf-8")
    return edited(lab, directory / "drills.yaml", ("\nconfirm:", "\ndrills: true\nsteps: [site]\nconfirm:"))


def assert_drilled(done: Done) -> None:
    print(done.output)
    assert done.exit == 0, done.output
    assert "\nDRILLED " in done.output
    assert (done.summary["loss"]["extent"], done.summary["class"]) == ("none", "recovered")
    assert done.summary["revision_bump"]


def test_a_preview_only_reads_and_a_drill_keeps_every_write(past3: Lab, tmp_path: Path) -> None:
    inventory, before = allowing_drills(past3, tmp_path), past3.checksums()
    preview = run(past3, "--plan", "--assume-lost", "etcd-0,etcd-1", inventory=inventory)
    assert preview.exit == 0, preview.output
    page = preview.report.read_text(encoding="utf-8")
    assert page.index("--force-new-cluster") < page.index("member add") < page.rindex("Tell the shop")
    assert "Force and bump a copy of the data" in page
    assert "is set up differently" not in page
    assert "those of the control node on etcd-2.example.com." in page
    assert not (preview.report.parent / "plan.json").exists()
    assert run(past3, "--drill", is_watched=False).exit == 4
    assert checksums.changes(before, past3.checksums()) == []

    done = run(past3, "--drill", "-q", inventory=inventory)
    assert_drilled(done)
    assert re.search(r"without writes for [\d.]+ s, and whole again", done.flat)
    told = f"{done.output}\n{json.dumps(done.summary['account'])}"
    assert re.findall(r".*(?:fail|damage|\blost\b|\bgone\b).*", told, re.IGNORECASE) == []
    assert (tmp_path / "told").read_text(encoding="utf-8") == "told"
    assert left_behind(past3) == []


def test_an_interrupted_drill_is_aborted_or_resumed(lab3: Lab, tmp_path: Path) -> None:
    inventory, writes = allowing_drills(lab3, tmp_path), written(lab3, 50)
    kill(lab3, "--drill", inventory=inventory, after=At("fence"))
    assert_outcome(run(lab3, "--abort", inventory=inventory), exit=0, outcome="aborted", verdict="lost")
    assert_cluster_complete(lab3, writes)

    kill(lab3, "--drill", inventory=inventory, after=At("stop_for_drill", "StopEtcd"))
    kill(lab3, "--drill", inventory=inventory, after=At("join", "StartEtcd"))
    assert_drilled(run(lab3, inventory=inventory))
    assert_cluster_complete(lab3, writes)
    assert left_behind(lab3) == []


def test_a_drill_of_a_control_plane_keeps_every_write(labs: Labs, tmp_path: Path) -> None:
    lab = labs(topology="kubeadm", kubernetes=VERSION, past=True)
    assert_drilled(run(lab, "--drill", inventory=allowing_drills(lab, tmp_path)))
    kubernetes.wait_ready(lab, lab.hosts)
