"""Stop a real member."""

from tests.real_etcd.tail_cluster import Member


def stop(member: Member) -> None:
    member.process.terminate()
    member.process.wait(60)
