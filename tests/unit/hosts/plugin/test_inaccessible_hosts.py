"""A recovery does not succeed beside a removed host that may be up and that it cannot fence."""

import os
from pathlib import Path

import pytest

from requorum.hosts.diagnosis.verdict.diagnose import diagnose
from requorum.hosts.recovery.run import Run
from requorum.plugin.outcome import outcome
from requorum.plugin.output.layout import flatten
from requorum.run.unknown import UnreachableHost
from tests.unit.builders import healthy, inventory, members, name, survey


@pytest.mark.parametrize(
    ("signs", "listed", "is_danger"),
    [
        ({"alive": True}, (0, 2), True),
        ({"alive": True, "jump": True}, (0, 2), True),
        ({"is_port_closed": True}, (0, 2), True),
        ({}, (0, 2), False),
        ({"alive": True}, (0, 1, 2), False),
    ],
    ids=["login", "jump host", "no sshd", "off", "still a member"],
)
def test_a_removed_host_that_cannot_be_fenced_fails_the_run(
    tmp_path: Path, signs: dict[str, bool], listed: tuple[int, ...], is_danger: bool
) -> None:
    rejected = UnreachableHost(name(1), "Its key is unknown.", "Add the key.", **signs)
    hosts = survey(healthy(0, members(*listed)), rejected, healthy(2, members(*listed)))
    diagnosis = diagnose(inventory(), hosts)
    (tmp_path / "journal.jsonl").touch()
    run = Run("recovery", inventory(), tmp_path, "run", "op@here", os.getpid(), (), hosts, diagnosis=diagnosis)

    ended = outcome(run, diagnosis, stopped=False)

    assert ended.exit == (1 if is_danger else 0)
    assert ("etcd-1 is outside the cluster and NOT FENCED" in ended.answer) == is_danger
    if is_danger:
        assert "Add the key. Then run the same command again." in flatten(ended.answer)
