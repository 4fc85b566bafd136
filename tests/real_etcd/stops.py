"""Stop a real member."""

from __future__ import annotations

from tests.tail.tail_cluster import Member


def stop(member: Member) -> None:
    member.process.terminate()
    member.process.wait(60)
