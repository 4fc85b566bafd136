"""The recovery marker, and telling a damaged marker from an absent one."""

from __future__ import annotations

import json
import subprocess
from dataclasses import replace
from pathlib import Path

import pytest

from requorum.hosts.facts import marker
from requorum.hosts.facts.marker import Baseline, Marker

SIGNED = Marker("r1", "prod", "etcd-0", "ada@desk", "2026-11-05T03:00:00Z")


def test_marker_round_trip() -> None:
    assert marker.parse(SIGNED.text()) == SIGNED
    assert marker.parse(replace(SIGNED, earlier=SIGNED).text()) == replace(SIGNED, earlier=SIGNED)
    assert marker.parse_both("\n--- forced ---\n") == (None, None)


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
