"""A transfer is complete and verified, or it fails. kubectl's exit code shows neither."""

import pytest

from requorum.remote import ConnectionLostError, RemoteError
from requorum.statefulset.access import transfer
from requorum.statefulset.access.kubectl import Kubectl
from requorum.statefulset.data.copies import Directories, fetch_volume, list_volume
from tests.unit.statefulset.trees import read_tree, write_tree

pytestmark = pytest.mark.always

BLOCK = 256
FILES = {
    "member/snap/db": b"first\nsecret value\n",
    "member/wal/0-0.wal": bytes(range(BLOCK)) + bytes(BLOCK) + b"end",
}


@pytest.fixture
def fetch(shell, tmp_path, monkeypatch):
    """Return a function that copies `data` to `copy`, with a fault of the fake kubectl."""
    monkeypatch.setattr(transfer, "BLOCK_SIZE", BLOCK)
    monkeypatch.setattr(Kubectl, "is_far", False)
    write_tree(tmp_path / "data", FILES)

    def fetch_with(fault=""):
        listing = list_volume(shell, Directories(f"{tmp_path}/data", "", f"{tmp_path}/own", f"{tmp_path}/own"))
        monkeypatch.setenv("FAKE_FAULT", fault)
        shell.kubectl.idle.close()
        return fetch_volume(shell, listing, tmp_path / "copy")

    return fetch_with


def test_the_copy_is_exact_and_private(fetch, tmp_path, records):
    fetch()
    assert read_tree(tmp_path / "copy") == FILES
    assert (tmp_path / "copy/member/snap/db").stat().st_mode & 0o077 == 0
    assert records
    assert "secret value" not in repr(records)


def test_blocks_are_compressed_on_a_far_link(fetch, tmp_path, monkeypatch):
    monkeypatch.setattr(Kubectl, "is_far", True)
    fetch(f"output:/gzip [0-9]* [0-9]* /w {tmp_path}/sent")
    assert read_tree(tmp_path / "copy") == FILES
    assert (tmp_path / "sent").read_bytes().count(b"gzip ") == 3


def test_a_snapshot_is_compressed_on_a_far_link(shell, tmp_path, monkeypatch, fake_program, records):
    monkeypatch.setattr(Kubectl, "is_far", True)
    fake_program("etcdutl", f'/bin/cp "$3" {tmp_path}/restored')
    (tmp_path / "snapshot").write_bytes(b"a key" * 10_000)
    transfer.restore_snapshot(shell, tmp_path / "snapshot", [])
    assert (tmp_path / "restored").read_bytes() == b"a key" * 10_000
    assert records[-1].command.endswith(" gzip")


def test_an_earlier_copy_is_brought_up_to_date(fetch, tmp_path):
    write_tree(tmp_path / "copy", FILES | {"member/wal/0-0.wal": b"x" * 4 * BLOCK, "member/wal/purged.wal": b"x"})
    assert fetch() == {"wal/0-0.wal"}
    assert read_tree(tmp_path / "copy") == FILES


@pytest.mark.parametrize("has_cmp", [True, False])
def test_only_the_blocks_that_differ_are_sent(fetch, tmp_path, fake_program, has_cmp):
    if not has_cmp:
        fake_program("cmp", "exit 127")
    blocks = [b"%03d\n" % number * (BLOCK // 4) for number in range(40)]
    write_tree(tmp_path / "copy", FILES | {"member/snap/db": b"".join(blocks)})
    blocks[30] = b"new\n" * (BLOCK // 4)
    blocks[31] = bytes(BLOCK)
    files = FILES | {"member/snap/db": b"".join(blocks) + bytes(BLOCK + 1)}
    write_tree(tmp_path / "data", files)
    assert fetch(f"output:/^block /w {tmp_path}/sent") == {"snap/db"}
    assert read_tree(tmp_path / "copy") == files
    assert [line.split()[1] for line in (tmp_path / "sent").read_text().splitlines()] == ["30", "41"]


@pytest.mark.parametrize("line", ["file snap", "secret", "file wal"])
def test_truncated_output_is_noticed_although_kubectl_exits_with_0(fetch, line):
    with pytest.raises(ConnectionLostError):
        fetch(f"truncate-before:{line}")


def test_a_corrupted_block_is_noticed(fetch):
    with pytest.raises(ConnectionLostError, match="checksum"):
        fetch("output:s/secret/sacred/")


def test_a_missing_block_is_noticed(fetch):
    with pytest.raises(ConnectionLostError):
        fetch("output:/^block 0 19 /,/^secret value/d")


@pytest.mark.parametrize("name", ["snap/../../../escaped", "../escaped", "{tmp_path}/escaped"])
def test_a_pod_cannot_write_outside_the_copy(fetch, tmp_path, name):
    with pytest.raises(RemoteError, match="name"):
        fetch(f"output:s|^file snap/db|file {name.format(tmp_path=tmp_path)}|")
    assert list(tmp_path.rglob("escaped")) == []


def test_a_stray_file_with_an_odd_name_does_not_disturb_the_copy(fetch, tmp_path):
    write_tree(tmp_path / "data/member/wal", {"a $(exit 1)\nzeros 0.wal": b"x", "-copy.wal": b"x"})
    fetch()
    assert read_tree(tmp_path / "copy") == FILES


@pytest.mark.parametrize("path", ["data", "data/member/wal", "data/member/snap/db"])
def test_unreadable_data_is_not_taken_for_an_empty_volume(fetch, tmp_path, path):
    (tmp_path / path).chmod(0)
    with pytest.raises(RemoteError, match="Permission denied"):
        fetch()


def test_an_upload_gets_its_name_only_if_it_is_intact(shell, tmp_path, monkeypatch):
    source = tmp_path / "snapshot"
    source.write_bytes(b"\0value\n")
    transfer.upload(shell, source, f"{tmp_path}/pod/intact", "Upload")
    monkeypatch.setenv("FAKE_FAULT", "input:s/value/valve/")
    shell.kubectl.idle.close()
    with pytest.raises(RemoteError, match="checksum"):
        transfer.upload(shell, source, f"{tmp_path}/pod/corrupted", "Upload")
    assert read_tree(tmp_path / "pod") == {"intact": b"\0value\n"}


def test_an_upload_that_cannot_be_written_gets_no_name(shell, tmp_path, fake_program):
    source = tmp_path / "snapshot"
    source.write_bytes(b"value")
    fake_program("tee", 'touch "$1"; cat; exit 1')
    with pytest.raises(RemoteError):
        transfer.upload(shell, source, f"{tmp_path}/pod/full", "Upload")
    assert read_tree(tmp_path / "pod") == {}


def test_a_snapshot_that_the_images_tool_refuses_is_removed(shell, tmp_path, fake_program):
    source = tmp_path / "snapshot"
    source.write_bytes(b"\0value\n")
    fake_program("etcdutl", f'/bin/cp "$3" {tmp_path}/seen; shift 3; echo "expected sha256, with $*" >&2; exit 1')
    with pytest.raises(RemoteError, match="expected sha256, with --name=etcd-0"):
        transfer.restore_snapshot(shell, source, ["--name=etcd-0"])
    assert (tmp_path / "seen").read_bytes() == source.read_bytes()
    assert read_tree(tmp_path / "work") == {}
