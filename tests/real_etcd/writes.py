"""Write keys to a real member."""

from tests.real_etcd.tail_cluster import Member, b64


def put(member: Member, pairs: dict[str, str]) -> int:
    """Put keys in transactions, which is faster than one at a time, and return the revision."""
    client, left = member.client(30), [{"key": b64(k.encode()), "value": b64(v.encode())} for k, v in pairs.items()]
    revision = 0
    while left:
        now, left = left[:100], left[100:]
        result = client.call("kv/txn", success=[{"request_put": one} for one in now])
        revision = int(result["header"]["revision"])
    return revision
