"""Find the servers that have gone on without one on which `--cluster-reset` was run. Changes nothing."""

from collections.abc import Collection
from dataclasses import replace

from requorum.etcd.storage.backend import read_db
from requorum.etcd.storage.errors import DataError
from requorum.k3s.facts import ASIDE_PREFIX, Server
from requorum.remote import Remote
from requorum.remote.probes import ports
from requorum.remote.probes.database import read_database
from requorum.run.other_data import OtherMembers, list_further_members


def find_running_members(remote: Remote, server: Server, surveyed: Collection[str] = ()) -> OtherMembers | None:
    """Return the further members that the other data of a cluster's only server names; None unless one is running.

    `surveyed` has the addresses of the other servers that were read. Raises RemoteError.
    """
    if server.reset_logs:
        return None  # A plan has printed that reset, after it had inspected the other servers.
    for folder in server.nearby:
        if f"/{ASIDE_PREFIX}" in folder:
            continue
        try:
            named = read_database(remote, f"{folder}/snap", read_db()).members
        except DataError:
            continue
        others = OtherMembers(folder, list_further_members(named, {*server.addresses, *surveyed}, member_count=1))
        listening = ports.probe(remote, others.peer_urls)
        if listening:
            return replace(others, listening=listening)
    return None
