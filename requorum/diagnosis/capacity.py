"""Whether the survivor will take writes once it is forced, and others have joined: alarms, quotas, disks. Pure.

etcd raises NOSPACE where any member's quota is reached, and all refuse every write from then on, across restarts, until it is
lifted. Without a quorum nobody can lift it, nor compact; a larger quota needs nobody but etcd.conf. So that comes first,
and the recovery lifts the alarm itself, once the survivor is a cluster of one.
"""

from __future__ import annotations

import re

from requorum.etcd.config.env_file import PATH
from requorum.facts.host import HostFacts

NOSPACE, CORRUPT = "NOSPACE", "CORRUPT"
QUOTA = "ETCD_QUOTA_BACKEND_BYTES"
ROOM = 64 << 20
"""So many bytes have to be free below a quota, where the database has reached one before, or the survivor has a larger one."""
SEGMENT = 64 << 20
"""What a new member's log takes before anything is written to it, in bytes."""
_DEFAULT = 2 << 30
_MOST = 8 << 30
"""What etcd takes for a quota where none is set, and the most that it advises."""
_NONE = 1 << 63
"""More than any database has: a quota below 0 is none."""
_FLAG = re.compile(r"--?quota-backend-bytes(?:=| +)[\"']?(-?\d+)")

NOSPACE_NOTE = (
    "the database had reached its quota (NOSPACE); that alarm is lifted. Once the cluster is whole, compact it "
    "(ETCDCTL_API=3 etcdctl compact REVISION), and defragment each member (ETCDCTL_API=3 etcdctl defrag)"
)


def has_alarm(facts: HostFacts, kind: str) -> bool:
    """An alarm is raised, as the member says, or its database, which is read where no quorum answers.

    A status alone proves none: that of etcd 3.2 and 3.3 has no alarms.
    """
    told = facts.api.status.errors if facts.api.status is not None else ()
    db = facts.data.db if facts.data is not None else None
    return any(kind in error for error in told) or (db is not None and any(alarm.kind == kind for alarm in db.alarms))


def check_quota(facts: HostFacts, survivor: HostFacts) -> list[str]:
    """Why a cluster that the survivor founds would take no writes, with this host as a member; empty where it would."""
    found = []
    if facts.name == survivor.name and has_alarm(survivor, CORRUPT):
        found.append(
            "etcd found that members hold different data (CORRUPT is raised in the database here): it would take no write once "
            "it is forced, and whose data is right is not known. Restore the cluster from a snapshot that you trust, or ask "
            "for help"
        )
    quota, size, raised = _quota(facts), database_bytes(survivor), has_alarm(survivor, NOSPACE)
    serves = facts.name == survivor.name and facts.api.is_healthy and not facts.forced  # it is not started again
    room = ROOM if raised or quota < _quota(survivor) else 0
    if size + room < quota or (serves and not raised):
        return found
    enough = max(_MOST, 2 * size)
    cure = f"sed -i --follow-symlinks -e '$a {QUOTA}={enough}' -e '/^{QUOTA}=/d' {PATH}"
    if facts.flagged("quota-backend-bytes") or _flag(facts):
        cure = f"--quota-backend-bytes={enough} on etcd's command line, then systemctl daemon-reload"
    whose = "its database" if facts.name == survivor.name else f"the database of {survivor.name}"
    sizes = f"{whose} has {size} bytes, and the quota here is {quota}"
    cure = f"Raise the quota here, without starting etcd again: {cure}"
    found.append(
        f"etcd's space is used up (NOSPACE): {sizes}, so no write would be taken after the forced start. {cure}; the recovery "
        "then lifts the alarm"
        if raised
        else f"{sizes}: once etcd runs with that, it stops all writes of the cluster (NOSPACE), at once or soon. {cure}"
    )
    return found


def check_capacity(joiner: HostFacts, survivor: HostFacts) -> list[str]:
    """Why a host could not take the survivor's data in the place of its own, which stays there, set aside; empty where it could.

    It gets the survivor's database whole, free pages and all.
    """
    need, free, data_dir = database_bytes(survivor) + SEGMENT, joiner.machine.data_free, joiner.conf.data_dir
    found = [_other_file_system(joiner, at) for at in reversed(joiner.machine.mounted_within)]  # the inner one first
    if free < need:
        found.append(
            f"the data directory {data_dir} has {free} bytes free; the data of {survivor.name}, and a new log, want {need}: make "
            "room there (df), or enlarge its file system"
        )
    return found


def _other_file_system(facts: HostFacts, at: str) -> str:
    """What to do about one that is mounted at `at`.

    Etcd makes its log in a directory beside the one that is named, and then puts that in its place (wal.Create).
    """
    own = facts.conf.own_wal_dir
    if own and f"{at}/".startswith(f"{own}/"):
        return (
            f"a file system is mounted at {at}, and etcd can make no new log there: name a folder in it, ETCD_WAL_DIR={at}/wal "
            f"in {PATH}, and have etcd's user own {at}, too, where etcd makes that folder anew; if a log lies there, move it "
            "into that folder first, with etcd stopped"
        )
    if _is_foreign(facts, at):
        return (
            f"a file system is mounted at {at}, among the data of etcd, and is none of it: it cannot be set aside with that. "
            f"`umount {at}`, and mount it elsewhere, or there again once this host has joined"
        )
    stays = f"; or, if that disk is to stay, mount it at {facts.conf.data_dir}, with all it holds in a folder `member`"
    return (
        f"a file system is mounted at {at}, within the data of etcd: it cannot be set aside with that, and at the next boot it "
        "would hide the new data. With etcd stopped here, put what it holds in its place: "
        f"`cp -aT {at} {at}.copy && umount {at} && mv -T {at} {at}.below && mv -T {at}.copy {at}`"
        f"{stays if at.endswith('/member') else ''}. Then take its line out of /etc/fstab, and `systemctl daemon-reload`"
    )


def _is_foreign(facts: HostFacts, at: str) -> bool:
    """A mount point in the data directory where etcd keeps nothing: for snapshots, as a pod can write nowhere else."""
    data_dir, log = facts.conf.data_dir, f"{facts.conf.wal_dir}/"
    of_etcd = f"{at}/".startswith((f"{data_dir}/member/", log)) or log.startswith(f"{at}/")
    return at.startswith(f"{data_dir}/") and not of_etcd


def database_bytes(facts: HostFacts) -> int:
    """What a member sends to one that joins."""
    if facts.api.status is not None:
        return facts.api.status.db_bytes
    return facts.data.db.size if facts.data is not None and facts.data.db is not None else 0


LOADED_A_SECOND = 5_000_000
"""So many bytes of a database a member gets, or reads from its disk, in a second, at the least: half of what 100 Mbit/s carry."""


def seconds_to_load(through: HostFacts) -> int:
    """How long it may take this member to load its database, which it reads whole, or a joiner to get it and load it."""
    return database_bytes(through) // LOADED_A_SECOND


def _flag(facts: HostFacts) -> str:
    """The quota that a flag sets on the unit's line, or in a variable of etcd.conf that stands there; empty where none does."""
    lines = (line for line in facts.conf.text.splitlines() if not line.lstrip().startswith("#"))
    found = _FLAG.search("\n".join((facts.unit.exec_start, *lines)))
    return found[1] if found else ""


def _quota(facts: HostFacts) -> int:
    """In bytes, as the next start of etcd reads it; where a flag comes from elsewhere, as the living etcd has it."""
    living = _FLAG.search(" ".join(word for one in facts.processes for word in one.argv))
    text = _flag(facts) or facts.conf.get(QUOTA) or (living[1] if living else "")
    found = int(text) if re.fullmatch(r"-?\d+", text) else 0
    return _NONE if found < 0 else found or _DEFAULT
