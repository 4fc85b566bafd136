"""The order of the snapshots that a search finds, and its limits."""

from pathlib import Path

import pytest

from requorum.run.snapshots import search as find_snapshots
from requorum.run.snapshots.found import FoundSnapshot, list_snapshots
from tests.unit.offline.backups.stored_backups import FakeRemote, suggested, write
from tests.unit.run.snapshots.revisions import LATER, REVISION
from tests.unit.run.snapshots.snapshot_files import GOOD, PACKERS


@pytest.mark.parametrize("place", ["host", "to"])
@pytest.mark.parametrize("name", ["a.db", *PACKERS])
def test_an_old_snapshot_that_was_just_copied_is_not_the_newest(tmp_path: Path, place: str, name: str) -> None:
    pack = PACKERS.get(name, bytes)
    copied = write(tmp_path / place / name, pack(GOOD), 0)
    newest = write(tmp_path / place / "nightly" / name, pack(LATER), 5)
    write(tmp_path / place / "unrelated", pack(b"text"), 0)
    [advice] = [text for text in suggested(tmp_path, FakeRemote()).advice if "highest revision" in text]
    assert advice.index(f"{newest} (revision {REVISION + 9}, file modified 5 h") < advice.index(f"{copied} (revision")
    assert advice.endswith(str(newest))
    assert "unrelated" not in advice


def test_revisions_of_different_histories_are_not_compared() -> None:
    def found(name: str, age: int, revision: int, *members: int) -> FoundSnapshot:
        return FoundSnapshot(name, age, 1, revision=revision, member_ids=frozenset(members))

    before = [found("copied", 1, 900, 1), found("old", 90, 800, 1)]
    text, best = list_snapshots([*before, found("restored", 20, 10, 2), newest := found("grown", 10, 11, 2, 3)])
    assert best == newest
    assert text.index("  restored") < text.index("cannot be compared") < text.index("  copied")


@pytest.mark.parametrize("limit", ["READ_SECONDS", "MAX_PACKED_BYTES"])
def test_a_file_past_a_limit_is_listed_unread(tmp_path: Path, limit: str, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(find_snapshots, limit, 0)
    path = write(tmp_path / "host/a.zip", PACKERS["a.zip"](GOOD), 1)
    advice = "".join(suggested(tmp_path, remote := FakeRemote()).advice)
    assert f"{path} (file modified" in advice
    assert "To verify one" in advice
    assert len(remote.asked) == 1


@pytest.mark.parametrize(("address", "is_unknown"), [(b"127.0.0.1", True), (b"192.0.2.1", False)])
def test_a_file_with_loopback_peer_urls_is_of_an_unknown_cluster(
    tmp_path: Path, address: bytes, is_unknown: bool
) -> None:
    path = write(tmp_path / "to/a.db", GOOD.replace(b"127.0.0.1", address), 0)
    [advice] = [text for text in suggested(tmp_path, FakeRemote()).advice if "highest revision" in text]
    assert ("of an unknown cluster" in advice) is is_unknown
    assert (f"Restore {path} only if you know" in advice) is is_unknown
