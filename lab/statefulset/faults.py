"""Break the members of a StatefulSet. No fault runs a preStop hook.

A function returns once the fault is in place. What follows depends on the flavour, so wait with `Etcd.wait_down`.
"""

import shutil
import signal
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from lab import wait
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


def empty_volume(etcd: Etcd, *members: int) -> None:
    """Delete everything on the members' volumes."""
    with crashed(etcd, *members) as volumes:
        for volume in volumes:
            for path in volume.iterdir():
                if path.is_dir():
                    shutil.rmtree(path)
                else:
                    path.unlink()


def damage_database(etcd: Etcd, *members: int) -> None:
    """Overwrite every page of the members' databases except the two meta pages. The WAL stays intact."""
    with crashed(etcd, *members) as volumes:
        for volume in volumes:
            database = volume / etcd.options.layout.data / "member/snap/db"
            with database.open("r+b") as stream:
                stream.seek(2 * _PAGE)
                stream.write(b"\xa5" * (database.stat().st_size - 2 * _PAGE))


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
