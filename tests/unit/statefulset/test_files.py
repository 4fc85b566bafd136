"""files.sh can be interrupted, repeated and rolled back, and never deletes old data."""

import shutil
from contextlib import suppress

import pytest

from requorum.remote import RemoteError
from requorum.statefulset.data.copies import Directories, list_volume
from tests.unit.statefulset.trees import read_tree, write_tree

pytestmark = pytest.mark.always


class StagedVolume:
    """A volume with old data and Bitnami's files, and with restored data beside them."""

    def __init__(self, shell, root, separate_wal):
        self.shell = shell
        self.root = root
        own = f"{root}/requorum-r1"
        self.directories = Directories(f"{root}/data", f"{root}/wal" if separate_wal else "", own, own)
        wal = "wal" if separate_wal else "data/member/wal"
        self.old = {
            "data/member/snap/db": b"old database",
            f"{wal}/old.wal": b"old WAL",
            "data/member_id": b"a0\n",
            "member_removal.log": b"Member a0 removed from cluster c1\n",
        }
        self.new = {"data/member/snap/db": b"new database", f"{wal}/new.wal": b"new WAL"}
        write_tree(root, self.old)
        write_tree(root / self.directories.new_data, {"member/snap/db": b"new database"})
        write_tree(root / self.directories.new_wal, {"new.wal": b"new WAL"})

    def run(self, *verbs):
        for verb in verbs:
            self.shell.run("files.sh", verb, *self.directories.arguments)

    def assert_installed(self):
        """Only the restored files are in place, without Bitnami's, and every old one is kept."""
        files = read_tree(self.root)
        assert {name: files[name] for name in files if not name.startswith("requorum-r1/")} == self.new
        assert set(self.old.values()) <= set(files.values())


@pytest.fixture(params=[False, True], ids=["the usual WAL", "a separate WAL"])
def staged(request, shell, tmp_path):
    return StagedVolume(shell, tmp_path / "a volume", separate_wal=request.param)


def test_each_verb_can_be_repeated(staged):
    staged.run("move-aside", "move-aside", "install", "install")
    staged.assert_installed()
    staged.run("withdraw", "withdraw", "put-back", "withdraw", "put-back")
    assert read_tree(staged.root) == staged.old


def test_each_verb_can_be_interrupted_after_every_move(staged, fake_program):
    fake_program("mv", f'{shutil.which("mv")} "$@"; exit 1')

    def finish(verb):
        for _ in staged.old:
            with suppress(RemoteError):
                return staged.run(verb)
        return staged.run(verb)

    finish("move-aside")
    finish("install")
    staged.assert_installed()
    finish("withdraw")
    finish("put-back")
    assert read_tree(staged.root) == staged.old


@pytest.mark.parametrize("verbs", [(), ("move-aside",)])
def test_an_early_rollback_restores_the_old_files(staged, verbs):
    staged.run(*verbs, "withdraw", "put-back")
    assert read_tree(staged.root) == staged.old


def test_old_data_that_is_moved_aside_is_found_and_no_empty_member_can_start(staged):
    staged.run("move-aside")
    listing = list_volume(staged.shell, staged.directories)
    assert read_tree(staged.root / listing.member_dir)["snap/db"] == b"old database"
    assert read_tree(staged.root / listing.wal_dir) == {"old.wal": b"old WAL"}
    with pytest.raises(NotADirectoryError):
        (staged.root / "data/member/snap").mkdir(parents=True)


def test_nothing_is_installed_over_old_data(staged):
    before = read_tree(staged.root)
    with pytest.raises(RemoteError):
        staged.run("install")
    assert read_tree(staged.root) == before


def test_bitnamis_files_are_listed(staged):
    listing = list_volume(staged.shell, staged.directories)
    assert listing.stored_id == "a0"
    assert listing.has_removal_log
