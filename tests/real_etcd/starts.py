"""Ask etcd whether it starts on some data."""

from tests.real_etcd.tail_cluster import Member, until


def is_able_to_start(member: Member) -> bool:
    member.start([member])
    try:
        until("etcd to serve or to exit", lambda: member.process.poll() is not None or member.serves())
        return member.process.poll() is None
    finally:
        member.kill()
