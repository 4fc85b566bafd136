"""Compare restored members with their snapshot."""

from pathlib import Path

from requorum.hosts.procedures.restore.fixture import compare_members
from requorum.offline.backups.snapshot_file import read_file
from tests.unit.hosts.recovery.fake_member import DATABASE, KEYS, REVISION, FakeMember


def test_only_the_member_that_lacks_a_key_is_reported(tmp_path: Path) -> None:
    path = tmp_path / "db"
    path.write_bytes(DATABASE)
    remotes = {name: FakeMember(name=name, served={REVISION: keys}) for name, keys in (("a", KEYS), ("b", KEYS[1:]))}
    [problem], notes = compare_members(read_file(path, "db"), 0, remotes, hashing=set())
    assert (problem.code, problem.host, notes) == ("member-differs-from-snapshot", "b", [])
    assert KEYS[0].key.decode() in problem.summary
