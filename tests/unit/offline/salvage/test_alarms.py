"""What `inspect` and `salvage` do about alarms. tests/real_etcd shows that etcd accepts writes after a salvage."""

import json
from pathlib import Path

import pytest

from requorum.cli import main
from requorum.etcd.storage.backend import read_image
from requorum.etcd.storage.mvcc import CORRUPT, NOSPACE
from tests.fuzz import seeds


def test_an_alarm_is_cleared_in_the_snapshot_only(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("PATH", str(tmp_path))  # so that no installed etcd tries the result
    original = seeds.make_database(has_auth=True)
    assert [alarm.kind for alarm in read_image(original).alarms] == ["NOSPACE"]
    database = tmp_path / "db"
    database.write_bytes(original)
    snapshot = tmp_path / "snapshot.db"

    assert main(["salvage", str(database), "-o", str(snapshot), "--accept-loss"]) == 0

    assert read_image(snapshot.read_bytes()).alarms == ()
    assert database.read_bytes() == original


@pytest.mark.parametrize("copies", [1, 2])
@pytest.mark.parametrize("alarm", [NOSPACE, CORRUPT])
def test_inspect_warns_of_divergence_only_for_the_corrupt_alarm(
    tmp_path: Path, capfd: pytest.CaptureFixture[str], alarm: int, copies: int
) -> None:
    paths = [tmp_path / f"{number}.db" for number in range(copies)]
    for path in paths:
        path.write_bytes(seeds.make_database(has_auth=True, alarm=alarm))

    assert main(["inspect", *map(str, paths)]) == 0

    before_advice, advice = capfd.readouterr().out.split("\nnext ")
    has_warning = "be the one that diverged" in " ".join(before_advice.split())
    assert has_warning == (alarm == CORRUPT)
    assert "requorum recover" not in " ".join(advice.split())

    assert main(["inspect", *map(str, paths), "--json"]) == 0
    output = capfd.readouterr().out
    assert len(json.loads(output[output.index("{\n") :])["warnings"]) == has_warning
