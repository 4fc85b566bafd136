"""A change's description can be pasted into a shell: a path with a space or a quote stays one argument."""

import re
import shlex
from pathlib import Path

import pytest

from requorum.hosts.changes.backup import CopyTree, SaveSnapshot
from requorum.hosts.changes.data_dir import MoveAside, MoveBack
from requorum.hosts.changes.fetch import FetchTree
from requorum.hosts.changes.files import RemoveFile, RestoreFile
from requorum.hosts.changes.membership import AddMember, UpdatePeerUrls
from requorum.hosts.clients.ansible.changes import CopyLocalFile
from requorum.hosts.clients.openshift.snapshot import SaveSnapshotByOc
from requorum.hosts.procedures.v2.changes import BackUpV2
from requorum.hosts.runtimes.static_pod.changes import ParkManifest, SaveManifest
from requorum.run.change import Change, ChangeFailedError
from tests.unit.builders import name
from tests.unit.local_shell import LocalShell

HOST = name(0)
PLAIN, ODD = "/backup/a", "/b'q; touch /tmp/pwn/$(id) `id`"


def changes(path: str) -> list[Change]:
    return [
        CopyTree(HOST, path, path),
        FetchTree(HOST, path, path),
        SaveSnapshot(HOST, path),
        SaveSnapshotByOc(HOST, path, "https://here:8443", path),
        RemoveFile(HOST, path),
        MoveAside(HOST, path, path),
        CopyLocalFile(HOST, path, path, "0"),
        AddMember(HOST, path, (path,)),
        UpdatePeerUrls(HOST, "m0", (path,), 7),
        ParkManifest(HOST, "kubelet", path),
        SaveManifest(HOST, path, "0"),
        MoveBack(HOST, path, path, path),
        RestoreFile(HOST, path, path, "0", "0"),
        BackUpV2(HOST, path, path, "etcd", path, path, "3.4.23", running=True, serves=True, by_etcdctl=True),
    ]


@pytest.mark.parametrize("number", range(len(changes(PLAIN))), ids=[type(one).__name__ for one in changes(PLAIN)])
def test_paths_are_quoted_only_if_needed(number: int) -> None:
    plain, odd = changes(PLAIN)[number].describe(), changes(ODD)[number].describe()
    assert "'" not in plain
    assert odd == plain.replace(PLAIN, shlex.quote(ODD))
    words = shlex.split(odd.partition("\n")[0])
    assert not any(re.fullmatch(r"touch|/tmp/pwn/.*|q;", word) for word in words), words


@pytest.mark.parametrize(
    "change",
    [MoveAside(HOST, "/nowhere/$(touch PWN)", "/nowhere/to"), CopyLocalFile(HOST, "`touch PWN`", "copy", "0" * 64)],
    ids=lambda change: type(change).__name__,
)
def test_a_path_in_an_error_message_is_not_executed(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, change: Change
) -> None:
    monkeypatch.chdir(tmp_path)
    Path("`touch PWN`").touch()
    with pytest.raises(ChangeFailedError):
        change.do(LocalShell())
    assert not (tmp_path / "PWN").exists()
