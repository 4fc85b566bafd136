"""The obstacles to etcd 3.6 in a member's files, as `check`, `inspect` and the end of a recovery find them."""

import json
import os
import shlex
import shutil
from collections.abc import Sequence
from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace

import pytest

from requorum.cli import main
from requorum.etcd.api.responses import Member
from requorum.etcd.storage.bolt_pages import encode_meta, newest_meta
from requorum.etcd.storage.protobuf import encode_field
from requorum.offline.salvage.rescue.bolt_writer import write_database
from requorum.remote import Result
from requorum.remote.probes import database as probes
from requorum.run.upgrade import ServingMember, UpgradeFindings, examine_upgrade
from requorum.statefulset.access.pod_files import MemberContainer
from tests.unit.builders import member, node, peer
from tests.unit.etcd.wal_writer import FIRST, Writer, field
from tests.unit.local_shell import stand_in
from tests.unit.run.local_files import LocalFiles

LEFTOVERS, LEARNERS, V2_DATA = "upgrade-leftover-members", "upgrade-stored-learners", "upgrade-v2-data"
TWO = (member(0), member(1))
APPLIED = 3
SNAPSHOT_INDEX = 300


def write_files(
    data_dir: Path, stored: Sequence[Member] = TWO, *, voters: Sequence[int] = (0, 1), version: str = "3.5.0"
) -> Path:
    """Write a database and an empty WAL, and return a copy of the database. Before 3.5, it has no `voters`."""
    records = []
    for listed in stored:
        fields = {"id": listed.id, "peerURLs": listed.peer_urls, "isLearner": listed.is_learner}
        records.append((b"%x" % listed.id, json.dumps(fields).encode()))
    meta = [(b"confState", json.dumps({"voters": list(map(node, voters))}).encode())] if voters else []
    meta.append((b"consistent_index", APPLIED.to_bytes(8, "big")))
    buckets = dict.fromkeys(b"alarm auth authRoles authUsers key lease members_removed".split(), ())
    buckets |= {b"members": sorted(records), b"meta": meta, b"cluster": [(b"clusterVersion", version.encode())]}
    (data_dir / "member/snap").mkdir(parents=True)
    (data_dir / "member/wal").mkdir()
    (data_dir / "member/wal" / FIRST).write_bytes(Writer().content)
    write_database(data_dir / "member/snap/db", buckets, checksum=False)
    return Path(shutil.copy(data_dir / "member/snap/db", data_dir / "copy.db"))


def examine(data_dir: Path, listed: Sequence[Member] = TWO, version: str = "3.5.16") -> UpgradeFindings:
    serving = ServingMember(LocalFiles(), version, listed, f"{data_dir}/member/snap", f"{data_dir}/member/wal")
    return examine_upgrade({"etcd-0": serving})


def codes_of(findings: UpgradeFindings) -> list[str]:
    assert not findings.unknown
    return [problem.code for problem in findings.problems]


def inspect(path: Path, capfd: pytest.CaptureFixture[str]) -> list[str]:
    assert main(["inspect", "--json", str(path)]) == 0
    output = capfd.readouterr().out
    codes: list[str] = json.loads(output[output.index('{\n  "schema"') :])["upgrade_codes"]
    return codes


@pytest.mark.parametrize(
    ("stored", "expected"),
    [(TWO, []), ((*TWO, member(2)), [LEFTOVERS]), ((member(0), member(1, learner=True)), [LEARNERS])],
)
def test_the_database_is_compared_with_the_members(
    tmp_path: Path, capfd: pytest.CaptureFixture[str], stored: Sequence[Member], expected: list[str]
) -> None:
    database = write_files(tmp_path, stored)
    assert codes_of(examine(tmp_path)) == expected
    assert inspect(database, capfd) == expected


def change_of(kind: int, listed: Member) -> bytes:
    context = json.dumps({"id": listed.id, "peerURLs": listed.peer_urls}).encode()
    return field(2, kind) + field(3, listed.id) + encode_field(4, context)


@pytest.mark.parametrize(
    ("stored", "last_entry", "expected"),
    [
        pytest.param(TWO, (b"", 0), [], id="clean"),
        pytest.param(TWO, (change_of(1, member(1)), 1), [], id="a removal that the database has yet to apply"),
        pytest.param((*TWO, member(2)), (b"", 0), [LEFTOVERS], id="restored"),
        pytest.param(TWO, (field(1, 9) + encode_field(2, b"PUT") + encode_field(3, b"/1/key"), 0), [V2_DATA], id="v2"),
    ],
)
def test_a_data_directory_is_compared_with_its_wal(
    tmp_path: Path,
    capfd: pytest.CaptureFixture[str],
    stored: Sequence[Member],
    last_entry: tuple[bytes, int],
    expected: list[str],
) -> None:
    write_files(tmp_path, stored, voters=(), version="3.4.0").unlink()
    wal = Writer()
    wal.snapshot(0, 0)
    for index, listed in enumerate(TWO, 1):
        wal.entry(index, 1, change_of(0, listed), kind=1)
    wal.entry(APPLIED, 2)
    wal.entry(APPLIED + 1, 2, *last_entry)
    wal.state(2, APPLIED + 1)
    (tmp_path / "member/wal" / FIRST).write_bytes(wal.content)
    os.truncate(tmp_path / "member/wal" / FIRST, 64_000_000)
    assert inspect(tmp_path, capfd) == expected


def test_a_real_learner_is_no_obstacle(tmp_path: Path) -> None:
    listed = (member(0), member(1, learner=True))
    write_files(tmp_path, listed)
    assert codes_of(examine(tmp_path, listed)) == []


def test_etcd_3_6_gets_no_warning(tmp_path: Path, capfd: pytest.CaptureFixture[str]) -> None:
    database = write_files(tmp_path, (*TWO, member(2)), version="3.6.0")
    assert codes_of(examine(tmp_path, version="3.6.4")) == []
    assert inspect(database, capfd) == []


def test_the_state_from_before_a_restore_is_no_evidence(tmp_path: Path, capfd: pytest.CaptureFixture[str]) -> None:
    assert inspect(write_files(tmp_path, voters=(0, 5)), capfd) == []


def test_before_3_5_a_shared_peer_url_shows_leftovers(tmp_path: Path, capfd: pytest.CaptureFixture[str]) -> None:
    former = replace(member(2), peer_urls=(peer(0),))
    assert inspect(write_files(tmp_path / "clean", voters=(), version="3.4.0"), capfd) == []
    assert inspect(write_files(tmp_path / "restored", (*TWO, former), voters=(), version="3.4.0"), capfd) == [LEFTOVERS]


@pytest.mark.parametrize(
    ("path", "is_obstacle"),
    [
        ("/0/members/1", False),
        ("/1", False),
        ("/1/_hidden", False),
        ("/2/users", False),
        ("/1/key", True),
        ("/2/users/ada", True),
        ("/2/roles/guest", True),
    ],
)
def test_v2_data_in_the_newest_raft_snapshot(tmp_path: Path, path: str, is_obstacle: bool) -> None:
    write_files(tmp_path)
    (tmp_path / f"member/snap/{2:016x}-{5:016x}.snap").write_text('{"Path":"/1/deleted"}')
    (tmp_path / f"member/snap/{2:016x}-{SNAPSHOT_INDEX:016x}.snap").write_text(f'{{"Path":"{path}"}}')
    assert codes_of(examine(tmp_path)) == [V2_DATA] * is_obstacle


@pytest.mark.parametrize(
    ("method", "path", "index", "version", "is_obstacle"),
    [
        (b"PUT", b"/1/key", SNAPSHOT_INDEX + 1, "3.4.23", True),
        (b"PUT", b"/1/key", SNAPSHOT_INDEX, "3.5.16", False),
        (b"DELETE", b"/1/key", SNAPSHOT_INDEX + 1, "3.5.16", True),
        (b"PUT", b"/0/version", SNAPSHOT_INDEX + 1, "3.5.16", False),
        (b"QGET", b"", SNAPSHOT_INDEX + 1, "3.5.16", True),
        (b"QGET", b"", SNAPSHOT_INDEX + 1, "3.4.23", False),
    ],
)
def test_v2_requests_count_only_if_they_are_replayed(
    tmp_path: Path, method: bytes, path: bytes, index: int, version: str, is_obstacle: bool
) -> None:
    write_files(tmp_path)
    (tmp_path / f"member/snap/{2:016x}-{SNAPSHOT_INDEX:016x}.snap").write_text("{}")
    wal = Writer()
    wal.entry(index, 2, encode_field(1, 1 << 60) + encode_field(2, method) + bytes([0x1A, len(path)]) + path)
    (tmp_path / "member/wal" / FIRST).write_bytes(wal.content)
    (tmp_path / f"member/wal/{1:016x}-{SNAPSHOT_INDEX + 2:016x}.wal").write_bytes(Writer().content)
    assert codes_of(examine(tmp_path, version=version)) == [V2_DATA] * is_obstacle


@pytest.mark.parametrize("missing", ["snap/db", f"wal/{FIRST}"])
def test_files_that_cannot_be_read_are_not_called_clean(tmp_path: Path, missing: str) -> None:
    write_files(tmp_path)
    (tmp_path / "member" / missing).unlink()
    unknown = examine(tmp_path).unknown
    assert "etcd-0" in unknown
    assert f"{tmp_path}/member/{os.path.dirname(missing)}/" in unknown


class BusyFiles(LocalFiles):
    """A host whose etcd commits between any two commands, and reuses the page that had the list of buckets."""

    def __init__(self, database: Path) -> None:
        self._database = database

    def run(self, script: str, *, seconds: float, clients_data: bool) -> Result:
        content = bytearray(self._database.read_bytes())
        old = newest_meta(bytes(content))
        new = replace(old, root=old.pages, pages=old.pages + 1, txid=old.txid + 1)
        old_root, new_root, meta = (
            slice(number * old.page_size, (number + 1) * old.page_size) for number in (old.root, new.root, new.txid % 2)
        )
        content[new_root] = new.root.to_bytes(8, "little") + content[old_root][8:]
        content[old_root] = bytes(old.page_size)
        content[meta] = encode_meta(new)
        self._database.write_bytes(content)
        return super().run(script, seconds=seconds, clients_data=clients_data)


@pytest.mark.parametrize("count", [3, 80])
def test_a_database_is_read_while_clients_write(tmp_path: Path, count: int) -> None:
    write_files(tmp_path, [replace(member(0), id=member(0).id + number) for number in range(count)])
    host = BusyFiles(tmp_path / "member/snap/db")
    serving = ServingMember(host, "3.5.16", [member(0)], f"{tmp_path}/member/snap", f"{tmp_path}/member/wal")
    findings = examine_upgrade({"etcd-0": serving})
    assert codes_of(findings) == [LEFTOVERS]
    assert f"{count - 1} former members" in findings.problems[0].summary


def test_a_database_that_changes_during_every_read_is_called_busy(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    write_files(tmp_path)
    commit = f"head -c 8 /dev/urandom | /bin/dd of={tmp_path}/member/snap/db bs=8 seek=5 conv=notrunc status=none"
    stand_in(tmp_path / "bin", "dd", f'/bin/dd "$@"; {commit}')
    monkeypatch.setenv("PATH", f"{tmp_path}/bin:{os.environ['PATH']}")
    monkeypatch.setattr(probes, "_BUSY_SECONDS", 0)
    assert "etcd-0 (etcd wrote to its database during every read" in examine(tmp_path).unknown


def test_the_files_of_another_cluster_are_no_evidence(tmp_path: Path) -> None:
    write_files(tmp_path, (member(4), member(5)))
    findings = examine(tmp_path)
    assert findings.unknown
    assert findings.problems == []


def test_a_pod_is_read_through_its_own_shell(tmp_path: Path) -> None:
    def attempt(words: list[str], **_: str) -> Result:
        return LocalFiles().run(shlex.join(words[words.index("--") + 1 :]), seconds=30, clients_data=True)

    write_files(tmp_path, (*TWO, member(2)))
    pod = SimpleNamespace(name="etcd-0", container={"name": "etcd"})
    container = MemberContainer(SimpleNamespace(attempt=attempt), pod)
    serving = ServingMember(container, "3.5.16", TWO, f"{tmp_path}/member/snap", f"{tmp_path}/member/wal")
    assert codes_of(examine_upgrade({"etcd-0": serving})) == [LEFTOVERS]


@pytest.mark.parametrize(
    ("errors", "reason"),
    [
        ('exec: "sh": executable file not found in $PATH', "etcd's image has no shell"),
        (
            'error: Post "https://node.invalid/exec?command=print_bucket_list": EOF',
            'error: Post "https://node.invalid/exec": EOF',
        ),
    ],
)
def test_a_pod_that_cannot_be_read_gets_the_true_reason(errors: str, reason: str) -> None:
    kubectl = SimpleNamespace(attempt=lambda words, **_: Result("", 1, "", errors, 0))
    container = MemberContainer(kubectl, SimpleNamespace(name="etcd-0", container={"name": "etcd"}))
    serving = ServingMember(container, "3.5.16", TWO, "/data/member/snap", "/data/member/wal")
    assert f"etcd-0 ({reason})" in examine_upgrade({"etcd-0": serving}).unknown


def test_a_member_that_does_not_serve_is_not_called_clean() -> None:
    assert "etcd-1 (no answer from etcd)" in examine_upgrade({"etcd-1": None}).unknown
