"""The recovery marker, and telling a damaged marker from an absent one."""

import json
import subprocess
from dataclasses import replace
from pathlib import Path

import pytest

from requorum.common.rescued import Rescued
from requorum.etcd.bump import DatabaseBump
from requorum.etcd.restore import Restore, RestoredMember
from requorum.etcd.snapshot import Replayed
from requorum.hosts.facts import marker
from requorum.hosts.facts.marker import Baseline, Decided, HostSeen, Marker
from requorum.run.diagnosis import RepairWork

SIGNED = Marker("r1", "prod", "etcd-0", "ada@desk", "2026-11-05T03:00:00Z")
LARGEST_ID = 2**64 - 1
RESTORE = Restore(
    "0f" * 32,
    "/backup/snapshot.db",
    (RestoredMember("etcd-0", "m0", ("https://192.0.2.1:2380",)),),
    token="requorum-r1",
    replayed=Replayed(member_ids=(LARGEST_ID,), losses=("A lease.",), rescued=Rescued(missing=((5, 7),))),
)
COMPLETE = replace(
    SIGNED,
    members=(f"{LARGEST_ID:x} https://192.0.2.1:2380",),
    found=Baseline("active", "enabled", False, True, True, "0", (("/etc/etcd.yaml", "1"),)),
    restore=RESTORE,
    bump=RESTORE,
    database_bump=DatabaseBump(cluster_id=LARGEST_ID, revision=100, bump=10**9),
    repairs=(RepairWork("replace", ("etcd-1",), (("etcd-1", "b"),)),),
    decided=Decided(("--accept-loss",), (HostSeen("etcd-0", LARGEST_ID, True, LARGEST_ID),), (("etcd-1", LARGEST_ID),)),
)


def test_marker_round_trip() -> None:
    assert marker.parse(SIGNED.text()) == SIGNED
    assert marker.parse(replace(SIGNED, earlier=SIGNED).text()) == replace(SIGNED, earlier=SIGNED)
    assert marker.parse_both("\n--- forced ---\n") == (None, None)


def test_every_nested_value_and_the_largest_ids_are_read_back() -> None:
    """etcd's cluster and member IDs have 64 bits, so most of them have 19 or 20 digits."""
    written = replace(COMPLETE, earlier=COMPLETE)
    assert marker.parse(written.text()) == written


@pytest.mark.parametrize("is_earlier", [False, True])
@pytest.mark.parametrize(
    "damage",
    [
        {"found": {"etcd": "active"}},
        {"found": "active"},
        {"members": 3},
        {"term": "7"},
        {"restore": {"snapshot": "0", "source": "a.db", "members": [], "token": "t"}},
        {"bump": {"snapshot": "0", "source": "a.db", "members": [{"host": "a", "name": "a", "peer_urls": []}]}},
        {"database_bump": {"cluster_id": "none", "revision": 1, "bump": 1}},
        {"repairs": [{"name": "", "hosts": []}]},
        {"repairs": [{"name": "replace", "hosts": "etcd-1"}]},
        {"repairs": [{"name": "replace", "hosts": [], "details": [["etcd-1", "b"]]}]},
        {"decided": {"hosts": [{"host": 1}]}},
        {"decided": {"hosts": [{"host": "etcd-0", "revision": -1}]}},
        {"decided": {"hosts": [{"host": "etcd-0", "last_index": -1}]}},
    ],
    ids=str,
)
def test_a_damaged_field_is_an_error(damage: dict[str, object], is_earlier: bool) -> None:
    intact = json.loads(COMPLETE.text())
    damaged = intact | {"earlier": intact | damage} if is_earlier else intact | damage
    with pytest.raises(marker.DamagedMarkerError):
        marker.parse(json.dumps(damaged))


def test_marker_of_another_version_is_read() -> None:
    """A missing `forces` counts as true. Keys that a newer version added are ignored."""
    fields = json.loads(replace(SIGNED, found=Baseline("active", "enabled", False, True, True, "0")).text())
    assert "forces" not in fields
    assert marker.parse(json.dumps({**fields, "since_then": [1], "found": {**fields["found"], "more": 1}})) == replace(
        SIGNED, found=Baseline("active", "enabled", False, True, True, "0")
    )
    not_forced = replace(SIGNED, forces=False)
    assert marker.parse(not_forced.text()) == not_forced


def test_default_values_are_not_written() -> None:
    """An older version refuses a marker with a key that it does not know."""
    assert set(json.loads(SIGNED.text())) == {"recovery", "cluster", "survivor", "operator", "since"}
    assert set(json.loads(replace(SIGNED, earlier=SIGNED).text())["earlier"]) == set(json.loads(SIGNED.text()))


@pytest.mark.parametrize("text", ["[]", "{}", "null", "no json", '{"recovery": "r1"}', SIGNED.text()[:-3], "\n"])
def test_damaged_marker_is_an_error(text: str) -> None:
    """Markers are written atomically, so an empty one was damaged later."""
    with pytest.raises(marker.DamagedMarkerError, match=r"recovery\.json is empty or damaged") as caught:
        marker.parse(text)
    assert "remove the file and finish the recovery" in caught.value.advice
    assert caught.value.advice.endswith("\nrm /var/lib/requorum/recovery.json")


@pytest.mark.parametrize("which", [0, 1])
@pytest.mark.parametrize("content", [None, "", SIGNED.text()])
def test_empty_file_differs_from_no_file(tmp_path: Path, which: int, content: str | None) -> None:
    paths, command = (tmp_path / "recovery.json", tmp_path / "forced.json"), marker.BOTH_COMMAND
    for path, there in zip(paths, (marker.PATH, marker.FORCED_PATH), strict=True):
        command = command.replace(there, str(path))
    if content is not None:
        paths[which].write_text(content)
    output = subprocess.run(["bash", "-c", command], capture_output=True, text=True, check=True).stdout
    if content == "":
        with pytest.raises(marker.DamagedMarkerError, match=paths[which].name):
            marker.parse_both(output)
    else:
        assert marker.parse_both(output)[which] == (SIGNED if content else None)
        assert marker.parse_both(output)[1 - which] is None
