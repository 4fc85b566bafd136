"""A cascade in the files of a real etcd. The requests imitate Kubernetes; a rehearsal has the real one."""

import json
from pathlib import Path

import pytest

from requorum import cli
from tests.real_etcd.copies import stop_and_copy
from tests.real_etcd.members import ctl, put, save
from tests.real_etcd.tail_cluster import Cluster, Etcd
from tests.unit.plugin.output.cascades import OWNERS, deleted_definition


@pytest.mark.parametrize("source", ["data", "lone.db"])
def test_a_cascade_is_one_deletion(
    etcds: list[Etcd], source: str, tmp_path: Path, capfd: pytest.CaptureFixture
) -> None:
    script = deleted_definition()
    with Cluster.of(etcds[-1], tmp_path / "cluster", 1) as cluster:
        [member] = cluster.members
        for key, value in script.writes:
            if value is None:
                ctl(member, "del", key.decode())
            else:
                put(member, {key: value})
        last = put(member, {b"later": b"x"}) - 1
        if source == "data":  # Only the WAL has the history then.
            ctl(member, "compact", "--physical", str(last + 1))
            stop_and_copy(member, tmp_path / source)
        else:
            save(member, tmp_path / source)
    capfd.readouterr()
    assert cli.main(["history", str(tmp_path / source), "--json"]) == 0
    output = capfd.readouterr().out
    [found] = json.loads(output[output.index("{") :])["deletions"]
    assert (found["first"] - 1, found["last"], found["keys"]) == (script.before, last, len(OWNERS))
