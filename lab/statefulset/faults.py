"""Break the members of a StatefulSet. No fault runs a preStop hook.

A function returns once the fault is in place. What follows depends on the flavour, so wait with `Etcd.wait_down`.
"""

import shutil
import signal
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from lab import disks, wait
from lab.errors import LabError
from lab.statefulset import processes
from lab.statefulset.etcd import Etcd
from lab.statefulset.namespace import Document

_PAGE = 4096


@contextmanager
def crashed(etcd: Etcd, *members: int) -> Iterator[list[Path]]:
    """Freeze members and yield their volumes. Then kill them, so that the kubelet restarts them on the changed files."""
    volumes = [etcd.volume(member) for member in members]
    pods = etcd.namespace.pods()
    pids = []
    for member in members:
        if pod := pods.get(f"etcd-{member}"):
            pids += processes.find(etcd.lab, pod)
    processes.send(pids, signal.SIGSTOP)
    try:
        yield volumes
    finally:
        processes.send(pids, signal.SIGKILL)


def remove_member(etcd: Etcd, member: int) -> None:
    """Remove a member from the member list. It keeps its data."""
    member_id = int(_find_entry(etcd, member)["ID"])
    _change_members(etcd, member, "remove", f"{member_id:x}")


def give_wrong_id(etcd: Etcd, member: int) -> None:
    """Remove a member and add it again, so that the cluster expects another ID than its data has."""
    urls = ",".join(_find_entry(etcd, member)["peerURLs"])
    remove_member(etcd, member)
    _change_members(etcd, member, "add", f"etcd-{member}", f"--peer-urls={urls}")


def empty_volume(etcd: Etcd, *members: int) -> None:
    """Delete everything on the members' volumes."""
    with crashed(etcd, *members) as volumes:
        for volume in volumes:
            for path in volume.iterdir():
                if path.is_dir():
                    shutil.rmtree(path)
                else:
                    path.unlink()


def delete_claim(etcd: Etcd, *members: int) -> None:
    """Delete the members' claims and pods. The StatefulSet creates new ones."""
    etcd.stop(*members)
    for member in members:
        etcd.namespace.request("DELETE", f"persistentvolumeclaims/data-etcd-{member}")
    etcd.start(*members)


def damage_database(etcd: Etcd, *members: int) -> None:
    """Overwrite every page of the members' databases except the two meta pages. The WAL stays intact."""
    with crashed(etcd, *members) as volumes:
        for volume in volumes:
            database = volume / etcd.options.layout.data / "member/snap/db"
            with database.open("r+b") as stream:
                stream.seek(2 * _PAGE)
                stream.write(b"\xa5" * (database.stat().st_size - 2 * _PAGE))


def damage_wal(etcd: Etcd, *members: int) -> None:
    """Damage the middle record of the members' last WAL segments. The database stays intact."""
    with crashed(etcd, *members) as volumes:
        for volume in volumes:
            segment = max((volume / etcd.options.layout.wal).glob("*.wal"))
            with segment.open("r+b") as stream:
                stream.seek(_find_middle_record(stream.read()))
                stream.write(b"\xa5" * 4)


def fill_volume(etcd: Etcd, *members: int) -> None:
    """Use up the free space on the members' volumes with the file `filler`. etcd runs on until it needs space."""
    if not etcd.options.volume_mib:
        raise LabError("only a volume that was deployed with volume_mib can be filled")
    for member in members:
        disks.fill(etcd.volume(member))


def make_room(etcd: Etcd, *members: int) -> None:
    """Free the space that `fill_volume` used."""
    for member in members:
        disks.make_room(etcd.volume(member))


def _find_middle_record(segment: bytes) -> int:
    """Return the offset of the last four bytes of the middle record. etcd would repair damage that looks like a torn end."""
    ends = []
    offset = 0
    while length := int.from_bytes(segment[offset : offset + 7], "little"):
        ends.append(offset + 8 + length)
        offset += 8 + length + -length % 8
    return ends[len(ends) // 2] - 4


def _find_entry(etcd: Etcd, member: int) -> Document:
    for entry in etcd.member_list(etcd.find_serving(other_than=member)):
        if entry.get("name") == f"etcd-{member}":
            return entry
    raise LabError(f"etcd-{member} is not in the member list")


def _change_members(etcd: Etcd, member: int, *arguments: str) -> None:
    """Run `etcdctl member` through another member. etcd refuses until its peers have been connected for five seconds."""

    def change() -> None:
        etcd.etcdctl(etcd.find_serving(other_than=member), "member", *arguments)

    wait.until_passes(change, f"etcd accepts `member {arguments[0]}`", within=60, every=1)
