"""The end of a successful `requorum recover`, which the outage guide shows.

The fakes of the other screens cannot be changed, so these runs use the small project. To write the files again:

    tox -e screens
"""

import os
import re
from pathlib import Path

import pytest

from tests.plugin.small_project import CONFTEST, Project

EXPECTED = Path(__file__).parent / "screens/expected"
INVENTORY = """
cluster: prod
etcd:
  hosts:
    etcd-0: {address: 127.0.0.1}
    etcd-1: {address: 127.0.0.2}
    etcd-2: {address: 127.0.0.3}
"""
OUTAGE = """
from requorum.common import invocation, request
from requorum.run.loss import MissingWrites, Unread

invocation.remember(request.Request(typed={typed!r}))


def survey_lost_quorum(run, **_):
    fake_survey(run)
    loss = Loss(unread=Unread.UNKNOWN, missing=MissingWrites("The service log shows nothing."))
    run.diagnosis = replace(
        run.diagnosis, survivor="etcd-0", members=("etcd-0",), others={joiners!r}, joiners={joiners!r}, possible_loss=loss
    )


inspection.examine = survey_lost_quorum
Cluster.diagnose_again = lambda cluster, afresh=(): replace(
    cluster.diagnosis,
    verdict=Verdict.HEALTHY,
    members=("etcd-0", *{joiners!r}),
    joiners=(),
    missing=() if {joiners!r} else ("etcd-1", "etcd-2"),
)
"""
SEAL = "52d2e6b28d1a0f853e3d72a661ebd9ccdc8ed63ed35ebdeef716985ae606477b"
VOLATILE = {r"\d{8}T\d{6}Z(-\d+)?": "20270104T104028Z", r"\b[0-9a-f]{64}\b": SEAL}


@pytest.mark.parametrize(
    ("name", "flags", "joiners"),
    [
        ("two-emptied-result", (), ("etcd-1", "etcd-2")),
        ("two-dead-result", ("--lost", "etcd-1", "--lost", "etcd-2"), ()),
    ],
)
def test_result(project: Project, name: str, flags: tuple[str, ...], joiners: tuple[str, ...]) -> None:
    typed = ("requorum", "recover", "-i", "prod.yaml", *flags)
    (project.folder / "inventory.yaml").write_text(INVENTORY)
    (project.folder / "conftest.py").write_text(CONFTEST + OUTAGE.format(typed=typed, joiners=joiners))

    output = project.start("--confirm=prod", *flags).finish().output

    assert "\nRECOVERED" in output, output
    result = output[output.index("\nRECOVERED") + 1 :]
    result = result.replace(f"-i inventory.yaml --reports {project.reports}", "-i prod.yaml")
    result = result.replace("inventory.yaml", "prod.yaml")
    result = result.replace(str(project.reports), "/home/ops/outage/reports")
    for pattern, constant in VOLATILE.items():
        result = re.sub(pattern, constant, result)
    session = f"$ {' '.join(typed)}\n...\n{result}"
    file = EXPECTED / f"{name}.txt"
    if os.environ.get("REQUORUM_WRITE_SCREENS"):
        file.write_text(session, encoding="utf-8")
    assert session == file.read_text(encoding="utf-8")
