"""`requorum inspect` on files that a real etcd has written. Its prediction is compared with a real start."""

import json
import random
import shutil
import subprocess
from collections.abc import Callable, Iterator
from contextlib import suppress
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

from requorum.cli import main
from requorum.etcd.storage.ancestry import is_produced_by
from requorum.etcd.storage.backend import read_image
from requorum.etcd.storage.wal.log import LogReader
from requorum.etcd.storage.wal.remains import read_remains
from tests.real_etcd.starts import is_able_to_start
from tests.real_etcd.stops import stop
from tests.real_etcd.tail_cluster import Cluster, Etcd, Member, b64, until
from tests.real_etcd.tail_load import Writer

Inspect = Callable[..., tuple[dict[str, Any], str]]
KEYS, VALUE = 61, b"confidential" * 100
HOSTILE = b"/\x1b[2J\nINTACT\xff\xe2\x80\xae/x"


def overwrite(path: Path, at: int, data: bytes) -> None:
    with path.open("r+b") as file:
        file.seek(at)
        file.write(data)


def in_wal(data: bytes, share: float) -> Callable[[Path], None]:
    def damage(member: Path) -> None:
        [path] = member.glob("wal/*.wal")
        content = path.read_bytes()
        end = LogReader(None).read([(path.name, content)])[0].end.offset
        overwrite(path, end if share == 1 else content.index(VALUE, int(end * share)), data)

    return damage


def zero_page(member: Path) -> None:
    content = (member / "snap/db").read_bytes()
    for at in range(0, len(content), 4096):
        if b"/app/data/10" in content[at : at + 4096]:
            overwrite(member / "snap/db", at, bytes(4096))


def break_record(member: Path) -> None:
    path = member / "snap/db"
    path.write_bytes(path.read_bytes().replace(b"/app/data/10\x10", b"/app/data/10\x17"))


def change_key(member: Path) -> None:
    path = member / "snap/db"
    path.write_bytes(path.read_bytes().replace(b"/app/data/10\x10", b"/app/data/1O\x10"))


def shell(script: str) -> Callable[[Path], object]:
    return lambda member: subprocess.run(["bash", "-ec", script], cwd=member, check=True)


DAMAGE = {  # how to cause it, the exit code, and whether etcd starts
    "none": (shell("true"), 0, "yes"),
    "torn tail": (in_wal((2000).to_bytes(8, "little") + b"\x08\x02\x10\x01\x1a\xc9\x0fabc", 1), 0, "yes"),
    "wrong CRC": (in_wal(b"X", 0.5), 1, "no"),
    "zeros in the WAL": (in_wal(bytes(1100), 0.5), 1, "unsafe"),
    "truncated WAL": (shell("truncate -s 30000 wal/*.wal"), 1, "unsafe"),
    "no WAL": (shell("rm -r wal"), 1, "unsafe"),
    "no .snap": (shell("rm snap/*.snap"), 0, "yes"),
    "empty .snap": (shell("truncate -s 0 snap/*.snap"), 1, "yes"),
    "no database": (shell("rm snap/db"), 1, "no"),
    "empty database": (shell("truncate -s 0 snap/db"), 1, "no"),
    "only the WAL": (shell("rm snap/*"), 1, "yes"),
    "truncated database": (shell("truncate -s 32768 snap/db"), 1, "no"),
    "zeroed page": (zero_page, 1, "no"),
    "malformed record": (break_record, 1, "no"),
    "changed key": (change_key, 1, "unsafe"),
    "one meta page": (lambda member: overwrite(member / "snap/db", 4096 + 64, b"XXXX"), 1, "yes"),
    "no meta pages": (lambda member: overwrite(member / "snap/db", 0, bytes(8192)), 1, "no"),
}


def fill(member: Member) -> None:
    client = member.client(30)
    for key in [HOSTILE, b"/gone/a", b"/app/data/0", *(b"/app/data/%d" % number for number in range(KEYS - 1))]:
        client.call("kv/put", key=b64(key), value=b64(VALUE))
    client.call("kv/deleterange", key=b64(b"/gone/a"))
    save = [f"--endpoints=127.0.0.1:{member.client_port}", "snapshot", "save", member.folder / "snapshot.db"]
    subprocess.run([member.etcd.folder / "etcdctl", *save], env={"ETCDCTL_API": "3"}, check=True, capture_output=True)
    stop(member)


def copy_of(member: Member, name: str, damage: str = "none") -> Member:
    copy = replace(member, directory=name)
    shutil.rmtree(copy.data, ignore_errors=True)
    subprocess.run(["cp", "-a", "--sparse=always", member.data, copy.data], check=True)
    DAMAGE[damage][0](copy.data / "member")
    return copy


@pytest.fixture(scope="module")
def member(etcds: list[Etcd], tmp_path_factory: pytest.TempPathFactory) -> Iterator[Member]:
    with Cluster.of(etcds[-1], tmp_path_factory.mktemp("inspect"), 1, "--snapshot-count=20") as cluster:
        fill(cluster.members[0])
        yield cluster.members[0]


@pytest.fixture
def etcd_in_path(member: Member, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("PATH", member.etcd.path)


@pytest.fixture
def inspect(capfd: pytest.CaptureFixture[str]) -> Inspect:
    def run(*paths: Path) -> tuple[dict[str, Any], str]:
        capfd.readouterr()
        code = main(["inspect", "--json", *map(str, paths)])
        text, start, rest = capfd.readouterr().out.partition('{\n  "schema"')
        document = json.loads(start + rest)
        assert document["exit"] == code
        assert "confidential" not in text + rest
        assert len(text.splitlines()) <= 24
        return document, text

    return run


@pytest.mark.parametrize("name", ["m0", "snapshot.db"])
def test_the_contents_are_described(member: Member, inspect: Inspect, name: str) -> None:
    document, text = inspect(member.folder / name)
    [found] = document["inputs"]
    assert (document["exit"], found["keys"], found["revision"]) == (0, KEYS, KEYS + 4)
    assert [one["peer_urls"] for one in found["members"]] == [[member.peer]]
    escaped = r"/\x1b[2J\nINTACT\xff\u202e/"
    assert [(one["prefix"], one["keys"]) for one in found["prefixes"]] == [("/app/data/", KEYS - 1), (escaped, 1)]
    assert escaped in text


@pytest.mark.parametrize("damage", DAMAGE)
def test_damage_is_found(member: Member, inspect: Inspect, damage: str) -> None:
    document, _ = inspect(copy_of(member, "copy", damage).data)
    assert (document["exit"], document["inputs"][0]["starts"]) == DAMAGE[damage][1:]


@pytest.mark.parametrize("room", [1, 2000])
def test_keys_beyond_the_memory_limit_are_counted(
    member: Member, inspect: Inspect, monkeypatch: pytest.MonkeyPatch, room: int
) -> None:
    expected = inspect(member.data)
    monkeypatch.setattr("requorum.etcd.storage.store_check._MAX_SEEN_BYTES", room)
    assert inspect(member.data) == expected


def test_a_changed_value_fails_the_checksum(member: Member, inspect: Inspect, tmp_path: Path) -> None:
    (path := tmp_path / "s.db").write_bytes((member.folder / "snapshot.db").read_bytes().replace(b"dent", b"dant"))
    document, text = inspect(path)
    assert (document["exit"], document["inputs"][0]["keys"]) == (1, KEYS)
    assert "does not match the checksum" in text


def test_the_advised_output_is_a_new_file(member: Member, inspect: Inspect, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(member.folder)
    Path("salvaged.db").touch()
    assert inspect(Path("m0"))[0]["next"] == ["requorum salvage m0 -o salvaged-2.db"]


def test_a_path_without_data_is_not_damage(inspect: Inspect, tmp_path: Path) -> None:
    assert inspect(tmp_path)[0]["exit"] == 4


def test_histories_are_compared_by_content(member: Member, inspect: Inspect) -> None:
    left, right = copy_of(member, "left"), copy_of(member, "right")
    for fork in (left, right):
        fork.start([fork])
        try:
            until("etcd", fork.serves)
            fork.client(30).call("kv/put", key=b64(b"fork"), value=b64(fork.directory.encode()))
        finally:
            stop(fork)
    document, _ = inspect(member.folder / "snapshot.db", left.data, copy_of(member, "copy", "wrong CRC").data)
    assert (document["shared_history"], document["newest"]) == (True, [str(left.data)])
    databases = [shutil.copy(fork.data / "member/snap/db", fork.data.with_suffix(".db")) for fork in (left, right)]
    for paths in ([member.data, left.data, right.data], databases):
        document, _ = inspect(*paths)
        assert (document["shared_history"], document["newest"], len(document["next"])) == (False, [], 2)


def test_a_repaired_segment_is_short_but_intact(member: Member, inspect: Inspect, tmp_path: Path) -> None:
    copy = copy_of(member, "repaired", "torn tail")
    copy.start([copy])
    try:
        until("etcd", copy.serves)
    finally:
        stop(copy)
    [segment] = copy.data.glob("member/wal/*.wal")
    assert segment.stat().st_size < 1 << 20
    archive = shutil.make_archive(str(tmp_path / "copy"), "tar", copy.data)
    assert (inspect(copy.data)[0]["exit"], inspect(Path(archive))[0]["exit"]) == (0, 0)
    assert main(["salvage", archive, "-o", str(tmp_path / "out.db")]) == 0
    segment.with_suffix(".wal.broken").unlink()
    assert "is truncated" in " ".join(inspect(copy.data)[1].split())


@pytest.mark.parametrize("damage", ["torn tail", "truncated WAL", "zeros in the WAL", "changed key"])
@pytest.mark.usefixtures("etcd_in_path")
def test_salvage_names_the_same_damage(
    member: Member, inspect: Inspect, capfd: pytest.CaptureFixture[str], tmp_path: Path, damage: str
) -> None:
    data = copy_of(member, "copy", damage).data
    is_damaged = bool(inspect(data)[0]["exit"])
    main(["salvage", str(data), "-o", str(tmp_path / "out.db")])
    text = " ".join("".join(capfd.readouterr()).split())
    assert ("is damaged" in text or "has other writes" in text) == is_damaged


def test_a_mixed_load_matches_its_wal_unless_a_value_is_changed(etcds: list[Etcd], seed: str, tmp_path: Path) -> None:
    for etcd in etcds:
        with Cluster.of(etcd, tmp_path / etcd.version, 1) as cluster:
            [one], writer = cluster.members, Writer(random.Random(seed))
            client, images = one.client(30), []
            client.call("kv/txn", success=[{"request_put": {"key": b64(b"!"), "value": b64(b"first value")}}])
            for number in range(600):
                with suppress(ValueError):  # Some requests are meant to fail.
                    writer.one(client)
                if number % 50 == 49:
                    one.copy_database(tmp_path / "db")
                    images.append((tmp_path / "db").read_bytes())
            stop(one)
            images.append((one.data / "member/snap/db").read_bytes())
            [stretch] = read_remains("", [(path.name, path.read_bytes()) for path in one.data.rglob("*.wal")]).stretches
        for stretch_of_wal in (stretch, stretch.between(stretch.last // 2, stretch.last)):
            covered = [image for image in images if (read_image(image).consistent_index or 0) >= stretch_of_wal.first]
            assert False not in [is_produced_by(image, stretch_of_wal) for image in covered], etcd.version
        assert read_image(images[-1]).compact_revision
        assert is_produced_by(images[-1].replace(b"first value", b"other value"), stretch) is False, etcd.version


def test_the_prediction_matches_etcd(etcds: list[Etcd], inspect: Inspect, tmp_path: Path) -> None:
    wrong = []
    for etcd in etcds:
        with Cluster.of(etcd, tmp_path / etcd.version, 1, "--snapshot-count=20") as cluster:
            fill(cluster.members[0])
            for damage in DAMAGE:
                copy = copy_of(cluster.members[0], "copy", damage)
                predicted = inspect(copy.data)[0]["inputs"][0]["starts"]
                if is_able_to_start(copy) == (predicted == "no"):
                    wrong.append((etcd.version, damage, predicted))
    assert wrong == []


@pytest.mark.parametrize("value", [b"X" * 100, bytes(100)], ids=["other bytes", "zeros"])
def test_a_changed_value_is_found_at_the_start_of_a_wal(etcds: list[Etcd], tmp_path: Path, value: bytes) -> None:
    """The write might have failed, and one older entry shows that the WAL covers it."""
    with Cluster.of(etcds[-1], tmp_path, 1) as cluster:
        [one] = cluster.members
        create_keys(one, b"a")
        one.client(30).call("kv/put", key=b64(b"first"), value=b64(b"certain"))
        create_keys(one, b"b", b"c", b"d")
        stop(one)
        image = (one.data / "member/snap/db").read_bytes()
        [stretch] = read_remains("", [(path.name, path.read_bytes()) for path in one.data.rglob("*.wal")]).stretches
    stretch = stretch.between(next(entry.index for entry in stretch if b"certain" in entry.data), stretch.last)
    assert is_produced_by(image, stretch) is True
    assert is_produced_by(image.replace(b"c" * 100, value), stretch) is False


def create_keys(member: Member, *names: bytes) -> None:
    """Write as Kubernetes does, with transactions that might have failed."""
    for name in names:
        is_absent = {"key": b64(name), "target": "MOD", "mod_revision": 0}
        put = {"request_put": {"key": b64(name), "value": b64(name * 100)}}
        member.client(30).call("kv/txn", compare=[is_absent], success=[put])


def test_a_forced_start_excuses_only_the_writes_before_it(etcds: list[Etcd], tmp_path: Path) -> None:
    with Cluster.of(etcds[-1], tmp_path, 2) as cluster:
        survivor, lost = cluster.members
        create_keys(survivor, b"a", b"b")
        stop(survivor)
        lost.kill()
        survivor.start([survivor], "--force-new-cluster")
        until("the forced member", survivor.serves)
        survivor.client(30).call("kv/put", key=b64(b"first"), value=b64(b"certain"))
        create_keys(survivor, b"u", b"v", b"w")
        stop(survivor)
        image = (survivor.data / "member/snap/db").read_bytes()
        segments = [(path.name, path.read_bytes()) for path in survivor.data.rglob("*.wal")]
        [stretch] = read_remains("", segments).stretches
    assert is_produced_by(image, stretch) is True
    # No entry explains the last write before the forced start, as if that had discarded its entry.
    assert is_produced_by(image.replace(b"b" * 100, b"X" * 100), stretch) is True
    assert is_produced_by(image.replace(b"v" * 100, b"X" * 100), stretch) is False
    assert is_produced_by(image.replace(b"w" * 100, b"X" * 100), stretch) is False
