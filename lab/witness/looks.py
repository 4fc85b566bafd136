"""Read what a member serves, as an administrator would."""

import json
from contextlib import closing
from dataclasses import dataclass

from lab.client import ROOT, Client, KeyValue
from lab.errors import LabError
from lab.parallel import in_parallel
from lab.past import history
from lab.witness.lease import KEY as LEASED_KEY
from lab.witness.scene import Scene

Accounts = dict[str, str]
"""The users, roles and leases, and whether a login is required. Each has a name, such as `user shop`, and a description."""

_PROBE_TIMEOUT = 2
_READ_TIMEOUT = 20


@dataclass(frozen=True, slots=True)
class Look:
    """What one member serves. `keys` has those of the past and those of the witness."""

    keys: dict[bytes, KeyValue]
    accounts: Accounts
    has_leased_key: bool


def look_at_members(scene: Scene) -> dict[str, Look]:
    """Return a look at each member that is part of a quorum."""
    members = scene.list_members()
    looks = in_parallel(lambda member: _look_at(scene, member), members)
    return {member: look for member, look in zip(members, looks, strict=True) if look}


def _look_at(scene: Scene, member: str) -> Look | None:
    try:
        # A linearizable read shows that the member has caught up. Without quorum, it would wait for the whole timeout.
        with closing(scene.connect(member, ROOT, _PROBE_TIMEOUT)) as client:
            if not client.healthy():
                return None
        with closing(scene.connect(member, ROOT, _READ_TIMEOUT)) as client:
            keys = client.read_all(prefix=history.PREFIX.encode())
            keys |= client.read_all(prefix=history.WITNESS_PREFIX.encode())
            has_leased_key = keys.pop(LEASED_KEY.encode(), None) is not None
            return Look(keys, _read_accounts(client), has_leased_key)
    except LabError:
        return None


def _read_accounts(client: Client) -> Accounts:
    accounts = {}
    for user in client.call("/auth/user/list").get("users", []):
        accounts[f"user {user}"] = json.dumps(client.call("/auth/user/get", name=user).get("roles", []))
    for role in client.call("/auth/role/list").get("roles", []):
        accounts[f"role {role}"] = json.dumps(client.call("/auth/role/get", role=role).get("perm", []))
    for lease in history.LEASES:
        response = client.call("/kv/lease/timetolive", ID=str(lease), keys=True)
        if int(response.get("TTL", 0)) > 0:
            accounts[f"lease {lease}"] = json.dumps(response.get("keys", []))
    accounts["the witness's password"] = "accepted" if client.try_log_in(history.WITNESS) else "not accepted"
    return accounts
