"""Stop a real member."""

from __future__ import annotations

from tests.real_etcd.tail_cluster import Member


def stop(member: Member) -> None:
    member.process.terminate()
    member.process.wait(60)
