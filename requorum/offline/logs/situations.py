"""The situations that a message can show. The table in docs/guides/symptoms.md is generated from them.

Invariant: a log may be old, incomplete or from another cluster, so no advice here changes anything without asking.
Each phrase is printed by etcd 3.2 or later, by its host or by one of its clients. Find a new one in that program first.
"""

import sys
from dataclasses import dataclass

from requorum.common.parsing import etcd_messages as messages
from requorum.remote.probes.disk import FULL_DISK_ERRORS

Sign = str | tuple[str, ...]
"""A phrase, or several that must all be in one line. Only whole words count, and not their case or punctuation.

The exception is a single word with a colon, such as `panic: `, which a stack frame has without the colon.
"""

PLAN = "requorum plan -i prod.yaml"
CHECK = "requorum check -i prod.yaml"
RECOVER = "requorum recover -i prod.yaml"

_K3S_HAS_ETCD = ("data store connection OK", "Connection to etcd is ready", "ETCD server is now running")
_K3S_UP = ("k3s is up and running", "rke2 is up and running")
_K3S_STARTED = (*_K3S_HAS_ETCD, *_K3S_UP)
"""k3s runs a temporary etcd before it checks its token, so etcd's own lines do not show that k3s has started."""
_READY = (messages.READY, *_K3S_HAS_ETCD)
_LOADED = (*_READY, "now serving peer/client/metrics", "starting server... [version")
"""etcd has accepted its settings and read its data, but may lack quorum."""
_RECONNECTED = (*_READY, "no action. I am", "reconnected to etcd")
"""Patroni and APISIX say this when etcd answers them."""
_SERVES = (*messages.HAS_LEADER, "became leader at term", *_RECONNECTED)
_NEW_DATA = ("starting local member", ("starting member", "in cluster"))
"""The member has started without its old data, which had the alarms. With data, etcd says `restarting`."""
_PEER_CONNECTED = ("became active", "established TCP streaming connection", "established a TCP streaming connection")
_PEER_REMOVED = ("removed remote peer", "removed peer")
_PEER_REPAIRED = (*_PEER_CONNECTED, *_PEER_REMOVED)
"""A member that keeps running logs only this when a peer is repaired. If another peer has the fault, it is logged again."""
_MEMBERS_SETTLED = (*_READY, "promote member", "promoted member", "added member", *_PEER_REPAIRED)
_PEER_SETTLED = (
    *_PEER_CONNECTED,
    "stopped remote peer",
    "stopped peer",
    "closed etcd server",
    "skipped leadership transfer",
)
WORKING = (
    *_SERVES,
    "became active",
    "finished scheduled compaction",
    "saved snapshot",
    *_PEER_REMOVED,
    "added member",
)
"""The phrases of a cluster at work. Only a log that has one can show that a warning is old or occasional."""
_PEER_PROBES = ("prober detected unhealthy status", "health check for peer")
LATE_REPORTS = {**dict.fromkeys(_PEER_PROBES, 6), "does not match any of DNSNames": 30}
"""How many seconds after the event etcd may log each phrase. It reports its last probe, and waits for name lookups."""
NEW_ELECTION = "is starting a new election"
ALARM_LOGGED = ("alarm raised", "raised by peer")
"""Only etcd up to 3.5 logs that an alarm is raised, and it also logs when that is disarmed. Later releases log neither."""
ALARM_DETECTED = ("exceeded backend quota", "hash mismatch", "found different hash values")
"""etcd may log these only once, however long the alarm lasts."""
AFTER_PANIC = ("execute job failed", "SIGSEGV")
"""The phrases of lines that follow the one with a panic's message."""
API_SERVER_PORT = ":6443: "
"""The only number that counts as a word. A failed connection to this port was not meant for etcd."""
HARMLESS = sys.maxsize
"""The `repeats` of a situation that is no fault, however frequent it is. It is the answer only to a single message."""


@dataclass(frozen=True, eq=False)
class Situation:
    name: str
    """Its name in JSON output."""
    title: str
    examples: tuple[str, ...]
    """The messages in the table of symptoms."""
    advice: str
    page: str
    """Relative to docs/guides."""
    signs: tuple[Sign, ...]
    command: str = PLAN
    ended_by: tuple[Sign, ...] = _READY
    """The signs that it has passed. A healthy start goes through some of these situations."""
    repaired_by: tuple[Sign, ...] = ()
    """For an alarm, the signs of its repair. They end it if this release of etcd does not log that it is disarmed."""
    repeats: int = 0
    """If its messages repeat for as long as it lasts, how many recent lines make it current. Otherwise 0."""
    overriding: tuple[Sign, ...] = ()
    """Further signs, which decide a line even if it also fits a situation of a higher rank."""
    is_indirect: bool = False
    """It is seen from outside etcd, so only etcd's own log can tell the cause."""


def _each_with(phrases: tuple[str, ...], *contexts: str) -> list[Sign]:
    """Return the signs for phrases that are too general without one of the contexts."""
    return [(phrase, context) for phrase in phrases for context in contexts]


ROUTINE: tuple[Sign, ...] = (
    "check file permission",
    "cannot monitor file descriptor usage",
    ("compaction:<revision", "has been compacted"),  # Two compactors have chosen the same revision.
    ("failed to lock file", "already locked"),  # The purge has reached a WAL segment that is still in use.
    "alarm disarmed",
    "disarmed successfully",  # k3s does that when it starts.
    "OOMKilled: false",
    ("currently unable to handle the request", "metrics.k8s.io"),  # Only an add-on of the API server is down.
    # The API server dials every endpoint, and cancels the connections that it does not need.
    *_each_with(("addrConn.createTransport failed",), "operation was canceled", "context canceled"),
)
"""A line with one of these signs shows nothing."""
_MISSING = ("no such file or directory",)
_CRASHES = "repairs.md#a-member-that-crashes-on-its-data"
_FAILS = "repairs.md#a-member-that-fails-to-start"
_NOT_SERVING = "repairs.md#a-member-that-runs-and-does-not-serve"
_SLOW = "repairs.md#a-slow-or-nearly-full-cluster"
_CERTIFICATES = "repairs.md#expired-or-wrong-certificates"
_OUTAGE = "outage.md"
_HOST = "symptoms.md#a-fault-of-the-host"
_JOIN = "symptoms.md#a-member-cannot-join"
_CLIENT = "symptoms.md#an-error-of-a-client"
_KEEP_FILES = (
    "Leave the files as they are. The plan shows whether the member can be replaced from the others, or whether its "
    "data has to be salvaged."
)

# In order of rank: the case with a deadline, faults of the host, of the data, of the membership, of the settings and of
# connections, and last their consequences. A line that fits several situations shows the first.
# fmt: off
SITUATIONS = (
    Situation(
        "files-deleted", "Files were deleted under a running etcd",
        ("failed to purge wal file ... no such file or directory",),
        "Do not stop or restart etcd on any host. etcd keeps deleted files open, but exits within 30 seconds if its "
        "directories are gone, and the files are then lost. A member that has logged `failed to purge` has already "
        "exited, but others may still run. Run the command at once. It asks, and then puts the open files back, except "
        "in a StatefulSet.",
        "repairs.md#deleted-or-misplaced-data",
        (
            *_each_with(_MISSING, "failed to purge", "member/wal: no such", "member/snap: no such"),
            "snap/db (deleted)", ".wal (deleted)",
        ),
        command=RECOVER,
    ),
    Situation(
        "disk-full", "The disk is full", ("no space left on device",),
        "Free some space or enlarge the disk, but keep all of etcd's files, including the WAL. The plan then shows "
        "whether the member can start.",
        _HOST, (*FULL_DISK_ERRORS, "no space left"),
    ),
    Situation(
        "disk-failing", "The disk fails", ("read-only file system", "input/output error"),
        "etcd cannot use its disk. Look for the cause in the kernel's log, and check that the disk is mounted for writing.",
        _HOST, (*messages.READ_ONLY, "input/output error", "structure needs cleaning"),
    ),
    Situation(
        "no-access", "etcd cannot access its files", ("cannot access data directory", "open ...: permission denied"),
        "The files may belong to another user, as after a restore as root. Requorum can correct the owner of the data. "
        "Check the owner of an empty volume, the owner of certificates and the SELinux labels yourself. If the message "
        "names a desired file permission, set the directory's mode to 0700.",
        "repairs.md#stopped-members",
        (
            *_each_with(messages.NO_ACCESS, "open", "mkdir", "chmod", "stat", "directory", "member/snap", "member/wal"),
            "cannot access data directory", "cannot access member directory", "cannot write to member directory",
            "cannot write to WAL directory", "error listing data dir",
        ),
        ended_by=_LOADED,
    ),
    Situation(
        "out-of-memory", "etcd lacks memory", ("out of memory",),
        "Free memory on the host, or raise the memory limit of etcd's unit or container. A new limit can restart etcd, so "
        "change one member at a time, and begin with those that are down.",
        _HOST, (*messages.NO_MEMORY, "OOMKilled", "oom-kill", "OOM killer", "failed to reserve page summary memory"),
        ended_by=_LOADED,
    ),
    Situation(
        "open-files", "etcd lacks file descriptors", ("too many open files",),
        "Look for clients that hold many connections. A higher limit on open files needs a restart of etcd, so change "
        "one member at a time.",
        _HOST, (*messages.NO_FILES, "of file descriptors are used", "of the file descriptor limit is used"),
        repeats=1,
    ),
    Situation(
        "cannot-execute", "The host cannot run etcd's program", ("status=203/EXEC",),
        "The program, user or directory that the unit or container names is missing or unusable. Correct that. The data "
        "is not at fault.",
        _HOST,
        (
            "status=203/EXEC", "status=217/USER", "status=200/CHDIR", "exec format error", "executable file not found",
            "Refusing to run etcd on unsupported",
        ),
        ended_by=_LOADED, overriding=("Failed at step", "Failed to locate executable"),
    ),
    Situation(
        "already-running", "etcd's port or files are in use", ("address already in use",),
        "Another etcd may still be running on this host, or etcd's own listen URLs may overlap, as 0.0.0.0 and 127.0.0.1 "
        "do. The plan shows which. etcd also reports a locked database if it only takes long to open.",
        _HOST,
        (
            *messages.LOCKED, "address already in use", "another etcd process is using", "db file is flocked",
            "waiting for it to exit", *_each_with(("failed to open database", "cannot open database at"), "timeout"),
        ),
        ended_by=(*_LOADED, "opened backend db"),
    ),
    Situation(
        "quota-full", "The database has reached its quota", ("database space exceeded", "NOSPACE"),
        "etcd refuses writes until its NOSPACE alarm is disarmed, which it does not log from 3.6 on. The plan shows "
        "whether the alarm is still raised, and how Requorum would make room and disarm it.",
        "repairs.md#a-full-quota-nospace",
        ("database space exceeded", "NOSPACE", "etcdserver: no space", "exceeded backend quota"),
        ended_by=(("alarm disarmed", "NOSPACE"), "NOSPACE disarmed successfully", *_NEW_DATA),
        repaired_by=("finished defragmenting directory",), repeats=1,
    ),
    Situation(
        "snapshot-damaged", "A backup fails its checksum", ("snapshot missing hash",),
        "The file is incomplete, or is a copy of a member's database rather than a snapshot. Keep it, and find out what "
        "it contains.",
        "files.md",
        ("snapshot missing hash", "expected sha256", "snapshot file integrity check failed", "sha256 checksum not found"),
        command="requorum inspect FILE",
    ),
    Situation(
        "database-behind", "The database is missing or outdated", ("failed to find database snapshot file",),
        f"The database is older than the member's Raft snapshot, as after a power cut or a partial restore. {_KEEP_FILES}",
        _CRASHES,
        (
            *messages.DATABASE_BEHIND_SNAPSHOT, "snapshot file doesn't exist", "failed to find [SNAPSHOT-INDEX]",
            "of the backend is missing", "does not match with snapshot", "database snapshot file path error",
        ),
        ended_by=_LOADED,
    ),
    Situation(
        "database-damaged", "The database is damaged", ("failed to get all reachable pages", "invalid database"),
        f"A power cut or a faulty disk is the usual cause. {_KEEP_FILES}",
        _CRASHES,
        (
            *messages.DAMAGED_DATABASE, "failed to get all reachable pages", "already freed", "self identifies as",
            "failed to open database", "cannot open database at", "file size too small", "cannot find rev",
            "range failed to find revision pair", "failed to recover store from backend", "unexpected fault address",
            "fatal error: fault", "SIGBUS", "invalid revision length", "cannot unmarshal event",
            "failed to unmarshal mvccpb", "unexpected type/flags", "circular dependency occurred",
        ),
        ended_by=_LOADED,
    ),
    Situation(
        "wal-damaged", "The WAL is damaged", ("crc mismatch", "wal: file not found", "exceeds the last WAL entry index"),
        f"A file of the WAL or a Raft snapshot is damaged or missing. {_KEEP_FILES}",
        _CRASHES,
        (
            *messages.DAMAGED_WAL, "wal: file not found", "max entry size limit exceeded", "wal: snapshot not found",
            "wal: snapshot mismatch", "wal: slice bounds out of range", "wal: conflicting metadata", "read wal error",
            "open wal error", "failed to read WAL", "failed to open WAL", "failed to repair WAL", "cannot be repaired",
            "do not increase continuously", "corrupted snapshot file", "snap file is corrupt", "snap: empty snapshot",
            "failed to read a snap file", "missing log entry", "is out of range [prevApplied",
            "exceeds the last WAL entry index", "commit index is ahead of the last WAL entry",
        ),
        ended_by=_LOADED,
    ),
    Situation(
        "entries-lost", "A member has lost writes", ("tocommit is out of range",),
        "The leader remembers entries that this member no longer has. Its data was probably emptied, or replaced by an "
        "older copy. Restarts do not help. The plan shows how it would join as a new member.",
        _CRASHES, (*messages.LOST_ENTRIES, "was the raft log corrupted", "conflict with committed entry"),
    ),
    Situation(
        "member-list-damaged", "The stored member list lacks a member", ("failed to update; member unknown",),
        "The WAL has an entry about a member that is not in this member's list. That can follow a forced start, or a "
        f"restore with the tools of another etcd release. {_KEEP_FILES}",
        _CRASHES, ("failed to update; member unknown", "error updating attributes of unknown member"),
    ),
    Situation(
        "members-diverged", "The members' data differs", ("corrupt cluster", "data inconsistency"),
        "Leave the CORRUPT alarm raised, because it keeps the members from diverging further. The plan compares the "
        "members, and shows whose data would be kept.",
        "repairs.md#diverged-members-and-the-corrupt-alarm",
        (
            *messages.DIVERGED, "data inconsistency", "corrupt cluster", ("CORRUPT", "alarm"), "hash mismatch",
            "found different hash values", "mismatched hashes", "same compact revision then hashes must match",
        ),
        ended_by=(("alarm disarmed", "CORRUPT"), "initial corruption checking passed", *_NEW_DATA),
        repaired_by=(*_PEER_REMOVED, "successfully checked hash on whole cluster"), repeats=1,
    ),
    Situation(
        "cluster-id-mismatch", "Members belong to different clusters", ("cluster ID mismatch",),
        "A member has probably started without its data, or was restored or forced by itself. Keep the data on every "
        "host, because the log does not show which is right. The plan compares the hosts' data.",
        "repairs.md#after-a-manual-recovery-attempt",
        ("cluster ID mismatch", "remote cluster ID is different", "Etcd Cluster ID changed"),
        ended_by=(*_RECONNECTED, *_PEER_REPAIRED), repeats=1,
    ),
    Situation(
        "member-removed", "The member was removed", ("permanently removed",),
        "A removed member cannot return with its old data. Keep that data, whatever etcd's message says. The plan shows "
        "how the host would join as a new member.",
        _JOIN,
        (
            *messages.REMOVED, "permanently removed", "used by this member must be removed",
            "remote member ID is different", "tombstone file has been detected",
            "node has been removed from the cluster",
        ),
    ),
    Situation(
        "member-emptied", "A member has lost its data", ("has already been bootstrapped",),
        "The cluster knows this member, but its data directory is empty. Check that the right disk is mounted there. "
        "The plan looks for the data, and otherwise shows how the host would join as a new member.",
        "repairs.md#deleted-or-misplaced-data",
        (
            *messages.BOOTSTRAPPED, "has previously registered with discovery service",
            "member has been registered with discovery service", "could not find valid cluster configuration",
        ),
        ended_by=_LOADED,
    ),
    Situation(
        "member-id-missing", "A start script lacks the member's ID", ("bad member ID arg",),
        "Older Bitnami images keep the ID in the file `member_id`, and fail if that is missing or empty. The data may be "
        "intact, so keep the volume. The plan compares it with the member list.",
        "statefulset.md", ("member_id: no such file", "bad member ID arg"), ended_by=_LOADED,
    ),
    Situation(
        "address-changed", "The host's address has changed", ("cannot assign requested address",),
        "etcd's settings or the member list have an address that this host lacks. If an interface is down, bring it up. "
        "Otherwise put the new address into the inventory.",
        "outage.md#if-the-addresses-have-changed",
        ("cannot assign requested address", "not a member of the etcd cluster"),
    ),
    Situation(
        "version-mismatch", "The etcd releases do not fit", ("cluster cannot be downgraded", "invalid downgrade"),
        "This etcd is too old or too new for its data or its peers. On a member that fails to start, install the release "
        "that last ran on its data, or that of its peers if it is new. Leave the data and the running members as they are.",
        _HOST,
        (
            "cannot be downgraded", "invalid downgrade", "lower than determined cluster version", "version is too low",
            "incompatible with current running cluster", "server version incompatible", "version incompatibility",
            "remote member is not compatible", "the running cluster version",
            "cannot downgrade storage", "illegal v2store content", "disallowed custom content in v2store",
            ("etcd cluster version", "is less than the required version"), "disallowed v2 WAL",
            "version %d is not supported", "cannot create migration plan", "changing major storage version",
        ),
    ),
    Situation(
        "bootstrap-data-differs", "The credentials of k3s do not fit its data",
        ("encrypted with different token", "newer than datastore"),
        "k3s or RKE2 has another token or other certificates than the ones that are stored in etcd. Keep the data. Use "
        "the token from the time of that data, and copy any file that the message names before you touch it.",
        "k3s.md",
        (
            "encrypted with different token", "newer than datastore", "pass --token to complete the restoration",
            *_each_with(("cipher: message authentication failed",), "bootstrap", "preparing server"),
        ),
        ended_by=_K3S_STARTED,
    ),
    Situation(
        "token-wrong", "The token of k3s is missing or rejected", ("token CA hash does not match",),
        "Compare this host's token with the file `server/token` below /var/lib/rancher/k3s or /var/lib/rancher/rke2 on a "
        "working server. If the token used to work, that server may have started a new cluster, which the plan shows.",
        "k3s.md",
        (
            "token CA hash does not match", "token is required to join", "invalid token format",
            "invalid token CA hash length", "failed to normalize server token", "failed to normalize token",
            *_each_with(("not authorized", "401 Unauthorized"), "preparing server", "server-bootstrap", "validate token"),
        ),
        ended_by=(*_K3S_STARTED, "agent is up and running"),
    ),
    Situation(
        "reset-refused", "k3s refuses a reset because it has a server URL", ("cannot perform cluster-reset",),
        "Nothing has changed. Before you try again without the `server` setting, read the plan, because this server "
        "would become the only member. The plan shows whether that is needed, and which server has the newest data.",
        "k3s.md", ("cannot perform cluster-reset",), ended_by=(*_K3S_STARTED, "membership has been reset"),
    ),
    Situation(
        "reset-finished", "k3s has been reset", ("cluster membership was previously reset",),
        "This server is now the only member of its cluster, and has to start without that option. Read the plan first, "
        "because the other servers may still have quorum or newer data. Keep their data, whatever the message says.",
        "k3s.md", ("membership was previously reset", "membership has been reset"), ended_by=_K3S_STARTED,
    ),
    Situation(
        "certificate-expired", "A certificate has expired", ("x509: certificate has expired",),
        "A wrong clock causes the same message, so check the clocks first. The plan names etcd's expired certificates, "
        "and shows which of them Requorum can replace.",
        _CERTIFICATES, ("certificate has expired", "not yet valid", "expired certificate", "certificate expired"),
        ended_by=(*_RECONNECTED, *_PEER_REPAIRED), repeats=1,
    ),
    Situation(
        "certificate-setting", "etcd cannot load its TLS files", ("found a certificate rather than a key",),
        "A setting such as `cert-file`, `key-file` or `trusted-ca-file` may name the wrong file, or the file is missing "
        "or damaged. The plan looks for the right file, and names the setting.",
        _CERTIFICATES,
        (
            "found a certificate rather than a key", "PEM inputs may have been switched", "does not match public key",
            "failed to find any PEM data", "PEM block with type ending in", "PEM block in certificate input",
            "KeyFile and CertFile", "crt: no such file", "pem: no such file", "key: no such file",
        ),
        ended_by=(*_RECONNECTED, *_PEER_REPAIRED), repeats=1,
    ),
    Situation(
        "certificate-wrong", "A certificate is rejected",
        ("bad certificate", "unknown authority", "does not match any of DNSNames"),
        "A certificate is missing, has expired, is from another CA, or lacks a name or a usage. The plan checks the "
        "members' certificates. If they are right, correct those of the client.",
        _CERTIFICATES,
        (
            "bad certificate", "unknown authority", "unknown certificate", "certificate is valid for",
            "certificate is not valid for", "cannot validate certificate", "incompatible key usage",
            "does not match any of DNSNames", "tls: certificate required",
            "failed to verify certificate", "failed to verify client", "legacy Common Name",
            "certificate verify failed", "x509: certificate", "client certificate authentication failed",
        ),
        ended_by=(*_RECONNECTED, *_PEER_REPAIRED), repeats=1,
    ),
    Situation(
        "certificate-absent", "A client shows no certificate", ("client didn't provide a certificate",),
        "etcd requires one. If the address is that of a member, correct its peer certificate's settings. If it is a "
        "client, give it a certificate. A probe, such as Requorum's after a renewal, causes a few such lines.",
        _CERTIFICATES, ("didn't provide a certificate",),
        ended_by=(*_RECONNECTED, *_PEER_REPAIRED), repeats=10,
    ),
    Situation(
        "scheme-mismatch", "Only one side uses TLS", ("does not look like a TLS handshake",),
        "One side uses http, and the other https. If that is a client, correct its endpoint. If both are members, run "
        "the command before you change their URLs, because that can cut a member off.",
        _NOT_SERVING,
        (
            "does not look like a TLS handshake", "HTTP response to HTTPS client", "HTTP request to an HTTPS server",
            "malformed HTTP response", "oversized record received", "error reading server preface", "wrong version number",
        ),
        command=CHECK,
        ended_by=(*_RECONNECTED, *_PEER_REPAIRED), repeats=3,
    ),
    Situation(
        "api-missing", "A client asks for an API that is off", ("Failed to get list of machines ... 404 page not found",),
        "The endpoint answers, but lacks this API. From etcd 3.4 on, each member needs `enable-v2` for the v2 API. "
        "Without it, Patroni needs `etcd3` instead of `etcd` in its settings. The two APIs do not share their "
        "keys, so all nodes of a Patroni cluster must use the same one. For v3 over HTTP, check `enable-grpc-gateway` in "
        "etcd's settings, and that the endpoint is a client port.",
        _CLIENT,
        (
            *_each_with(("page not found",), "Failed to get list of machines", "EtcdException", "got malformed"),
            "gRPC gateway is not enabled in etcd",
        ),
        command=CHECK, ended_by=_RECONNECTED, repeats=1,
    ),
    Situation(
        "name-unresolved", "A host name does not resolve", ("no such host",),
        "Check the name and the DNS server. The name of a pod or container also vanishes while that is down. The plan "
        "shows which members run, and whether they have quorum.",
        _HOST,
        (
            "no such host", "server misbehaving", "failed to resolve URL Host", "failed resolving host",
            "could not resolve host", "failed to resolve host", "Name or service not known", "dial tcp: lookup",
            "Temporary failure in name resolution", "Headless service domain does not have an IP",
            ("could not be resolved", "etcd"),
        ),
        ended_by=(*_RECONNECTED, *_PEER_SETTLED, "resolved URL Host"), repeats=5,
    ),
    Situation(
        "join-count-differs", "A joining member lists too many or too few members", ("member count is unequal",),
        "Its `initial-cluster` must have exactly the current members, including itself. It may not have been added yet, "
        "or the cluster may still list a member that is gone. The plan compares the member list with the hosts.",
        _JOIN, ("member count is unequal",), ended_by=_MEMBERS_SETTLED, repeats=1,
    ),
    Situation(
        "join-failed", "A joining member has other peer URLs than the cluster", ("error validating peerURLs",),
        "Its `initial-cluster` must have the same peer URLs as the member list, which the message shows. Look for "
        "another scheme, address or port. The plan compares the member list with the hosts.",
        _JOIN, ("error validating peerURLs", "unmatched member while checking", "no match found for existing member"),
        ended_by=_MEMBERS_SETTLED, repeats=1,
    ),
    Situation(
        "join-unanswered", "A joining member gets no answer from its peers", ("cannot fetch cluster info from peer urls",),
        "It has no data, and no peer in its `initial-cluster` has sent the member list. The lines before this one say "
        "why. Leave `initial-cluster-state` as it is, because `new` can start an empty cluster. The plan examines the peers.",
        _JOIN, ("cannot fetch cluster info from peer urls", "could not retrieve cluster information"),
        ended_by=_MEMBERS_SETTLED, repeats=1,
    ),
    Situation(
        "learner-limit", "The cluster already has a learner", ("too many learner members",),
        "By default, only one member can join at a time. If this continues, an earlier join is stuck, and the plan shows "
        "which. If etcd 3.6 exits with this after an upgrade, its database may still list promoted members as learners.",
        _JOIN, ("too many learner members",), ended_by=_MEMBERS_SETTLED, repeats=1,
    ),
    Situation(
        "learner-behind", "A learner has not been promoted yet",
        ("which is in sync with leader", "rpc not supported for learner"),
        "This is normal while a member joins. A learner refuses most requests, and can be promoted once it has caught up. "
        "If this continues, read the learner's own log. The plan shows whether it runs.",
        _JOIN, ("which is in sync with leader", "not supported for learner", "not yet been promoted from learner"),
        ended_by=_MEMBERS_SETTLED, repeats=1,
    ),
    Situation(
        "member-exists", "The cluster already has this member", ("Peer URLs already exists", "duplicate node name found"),
        "The member list has this name or address, as after an earlier attempt or a reinstallation. The plan shows "
        "whether that member runs, and otherwise how the host would join.",
        _JOIN,
        (
            "Peer URLs already exists", "peerURL exists", "member ID already exist", "membership: ID exists",
            "duplicate node name found", "can only promote a learner member",
        ),
        ended_by=_MEMBERS_SETTLED, repeats=1,
    ),
    Situation(
        "member-id-unknown", "No member has this ID", ("etcdserver: member not found",),
        "A command or a start script has named a member that was removed, or never existed. Older Bitnami images take "
        "the ID from the file `member_id`, which may be out of date. Keep the data. The plan compares it with the "
        "member list.",
        _JOIN, ("etcdserver: member not found", "membership: ID not found"),
        ended_by=_MEMBERS_SETTLED, repeats=1,
    ),
    Situation(
        "settings-wrong", "etcd rejects its settings", ("error verifying flags", "couldn't find local name"),
        "Correct the setting that the message names. If that is the initial cluster, read the plan first. etcd uses it "
        "only when it finds no data, so a former member could then start an empty cluster.",
        _HOST,
        (
            *messages.BAD_FLAGS, "couldn't find local name", "conflicting environment variable", "but missing from",
            "initial-cluster must include", "error setting up initial cluster", "has duplicate url",
            "expected IP in URL for binding", "is required when --listen-client-urls", "to match --initial-cluster",
            "multiple discovery or bootstrap flags", "is not a valid flag", "URL scheme must be",
            "URL address does not have the form", "failed to load environment files",
            "forgot to set --initial", "should be at least as 5 times as", "is too long, and should be set less than",
            "must be provided for client url", "unknown auto-compaction-mode", "error parsing CompactionRetention",
            "initial cluster unset", "URL must not contain a path", "--logger=capnslog is removed",
            ("invalid value", "for flag"), ("invalid value", "for ETCD_"), "invalid boolean value",
            "ETCD_ROOT_PASSWORD environment variable is empty", 'must be "host:port"', "invalid flag use",
            "critical configuration value mismatch",
        ),
        ended_by=_LOADED,
    ),
    Situation(
        "restore-failed", "A restore cannot begin", ("not empty or could not be read",),
        "The snapshot is missing, or the directory to restore into already has data. Keep that data, which may be newer "
        "than any snapshot. The plan shows whether a restore is needed.",
        "backup-and-restore.md#restore",
        ("not empty or could not be read", "There was no snapshot to restore", "snapshot path does not exist"),
    ),
    Situation(
        "killed", "etcd was killed", ("status=9/KILL",),
        "The kernel kills a process if memory runs out, and systemd does if it takes too long to stop. The kernel's log "
        "shows the first case. The plan shows whether the member can start.",
        _HOST, ("status=9/KILL", "signal=KILL"), ended_by=_LOADED,
    ),
    Situation(
        "login-refused", "etcd refuses a login", ("user name is empty", "invalid auth token"),
        "Authentication is enabled, and the client's credentials are missing or insufficient. Requorum needs them too, "
        "under `etcd.auth` in the inventory.",
        "../reference/access.md#etcd-authentication",
        (
            "etcdserver: permission denied", "auth: permission denied", "user name is empty", "user name not found",
            "invalid auth token", "invalid user ID or password", "etcdserver: authentication failed",
            "auth: authentication failed", "insufficient credentials", "revision of auth store is old",
            "Etcd3 authentication failed", "old revision of auth store",
        ),
        command=CHECK,
        ended_by=_RECONNECTED, repeats=5,
    ),
    Situation(
        "clock-skew", "The clocks differ", ("high clock drift",),
        "Synchronize the hosts' clocks. A slow network or an overloaded member can cause the same message.",
        _HOST, ("clock difference against peer", "high clock drift"), command=CHECK,
        repeats=1,
    ),
    Situation(
        "disk-slow", "The disk is slow", ("slow fdatasync", "sync duration of"),
        "A write to the WAL took more than a second, which can cause elections and timeouts. Find what else uses the "
        "disk, or give etcd a faster one. A recovery does not make etcd faster.",
        _SLOW, ("slow fdatasync", "sync duration of"), command=CHECK, repeats=2,
    ),
    Situation(
        "no-leader", "Quorum may be lost", ("no leader", "failed to publish local member"),
        "This member has no leader. If that lasts for more than some seconds, it cannot reach a majority. The others may "
        "be down, or only cut off from it. The plan shows whether starting them is enough, or whether the cluster has to "
        "be recovered.",
        _OUTAGE,
        (
            *(phrase for phrase in messages.NO_LEADER if phrase != NEW_ELECTION), "quorum is not active",
            "not adding self to cluster", "Cluster not responding", "no enough active endpoints",
            "the cluster will try to recover on", "etcd cluster needs at least 50% and above healthy nodes",
        ),
        ended_by=_SERVES, repeats=1,
    ),
    Situation(
        "member-unknown", "The members' lists differ", ("failed to find remote peer in cluster",),
        "This is normal for some seconds while a member joins or stops. If it continues, a host runs another member than "
        "its peers expect. The plan compares the member list with the hosts.",
        _JOIN,
        (
            "failed to find member", "failed to find remote peer in cluster", "failed to find local node",
            "streaming request ignored (ID mismatch", "ignored streaming request; ID mismatch",
        ),
        ended_by=(*_MEMBERS_SETTLED, *_PEER_SETTLED), repeats=20,
    ),
    Situation(
        "peer-unreachable", "A peer is unreachable", ("prober detected unhealthy status", "health check for peer"),
        "Another member is down or overloaded, or its peer port is blocked. If that is true of half the members or more, "
        "quorum is lost. The plan shows which members run, and whether they have quorum.",
        _OUTAGE,
        (
            *_PEER_PROBES, "failed to reach the peer URL",
            "failed to reach the peerURL", "became inactive", "failed to get cluster response",
            "could not get cluster response", "cannot get the version of member", ("failed to dial", "on stream"),
            "lost TCP streaming connection", "lost the TCP streaming connection", "sending buffer is full",
            "failed to get version", "failed hash kv request", *_each_with(("failed to read", "failed to write"), "on stream"),
        ),
        ended_by=(*_READY, *_PEER_SETTLED), repeats=5,
    ),
    Situation(
        "change-refused", "etcd refuses to change the member list",
        ("etcdserver: unhealthy cluster", "not enough started members"),
        "The change could cost the quorum, because a member is down or has been connected for less than five seconds. "
        "Leave that safety check on. The plan shows which members run.",
        _JOIN, ("etcdserver: unhealthy cluster", "not enough started members", "reconfigure breaks active quorum"),
        ended_by=_MEMBERS_SETTLED, repeats=1,
    ),
    Situation(
        "slow", "The disk or network is slow", ("apply request took too long",),
        "A few of these warnings are harmless. If they are frequent, look at the disk's latency, the CPU and the "
        "network. A recovery does not make etcd faster.",
        _SLOW,
        (
            "request took too long", "apply entries took too long", ("took too long", "to execute"),
            "failed to send out heartbeat on time",
            "server is likely overloaded", "etcdserver: too many requests", "a tick missed to fire",
            "ignored out-of-date read index response", "Slow etcd operation",
        ),
        command=CHECK,
        repeats=20,
    ),
    Situation(
        "timeouts", "Requests time out", ("request timed out", "context deadline exceeded"),
        "This is a consequence. A member may be down or overloaded, or the cluster may have lost quorum. The client may "
        "also have the wrong endpoint or certificate. The plan examines the members.",
        _CLIENT,
        (
            "request timed out", "deadline exceeded", "DeadlineExceeded", "timed out waiting for read index",
            "waiting for ReadIndex response", "exceeded header timeout",
        ),
        ended_by=(*_SERVES, *_PEER_REPAIRED), repeats=5, is_indirect=True,
    ),
    Situation(
        "not-listening", "A client cannot reach etcd", ("connection refused",),
        "If the address is etcd's, then etcd is stopped, keeps crashing or listens elsewhere. The plan examines the "
        "members.",
        "repairs.md#stopped-members",
        (
            "connection refused", "no route to host", ("i/o timeout", "dial"), "etcdserver: server stopped",
            "cluster is unavailable or misconfigured", "addrConn.createTransport failed", "no available endpoints",
            "unable to create storage backend", "network is unreachable",
            # An open connection of etcd's Go client has broken.
            *_each_with(
                ("error reading from server", "connection timed out", "connection reset by peer"),
                "retrying of unary invoker failed",
            ),
        ),
        ended_by=(*_SERVES, *_PEER_SETTLED), repeats=3, is_indirect=True,
        overriding=(("connection refused", "latest balancer error"),),  # That is why the request has timed out.
    ),
    Situation(
        "health-failed", "A health check of etcd fails", ("etcd failed: reason withheld", "is unhealthy"),
        "Requorum finds no cause in this line. A member may be down, lack a leader or have an alarm, or the check may "
        "use the wrong endpoint or certificate. The plan examines the members.",
        _CLIENT,
        (
            "unhealthy cluster", "is unhealthy", "cluster is not healthy", "failed to commit proposal", "/health false",
            "/health error", "linearizable_read failed", "serializable_read failed", "failed to report healthy",
            # Kubernetes and k3s
            "etcd failed: reason withheld", "etcd-readiness failed", "etcd-%d Unhealthy", "failed to get etcd status",
            "failed to test data store connection", "failed to test etcd connection",
            "waiting for etcd server to become available",
        ),
        ended_by=(*_SERVES, *_PEER_REPAIRED), repeats=5, is_indirect=True,
    ),
    Situation(
        "client-failed", "A client cannot use etcd", ("DCS is not accessible", "no healthy etcd endpoint available"),
        "The client's error does not tell the cause. etcd may be down, slow or without quorum, or the client may have the "
        "wrong endpoint or certificate. The plan examines the members.",
        _CLIENT,
        (
            # Patroni
            "DCS is not accessible", "Error communicating with DCS", "failed to update leader lock", "waiting on etcd",
            "No more machines in the cluster", "Failed to get list of machines", "Could not get the list of servers",
            "Etcd is not responding properly", "Exceeded retry deadline", "EtcdConnectionFailed", "watchprefix failed",
            "Failed to keepalive/grant lease", ("Request to server", "MaxRetryError"), ("Request to server", "timed out"),
            "Machines cache is empty", ("EtcdException", "request failed"),
            # APISIX
            "no healthy etcd endpoint available", "all etcd nodes are unavailable", "failed to fetch data from etcd",
            "none of the configured etcd works well", "request etcd endpoint", ("update endpoint", "to unhealthy"),
            "failed to create etcd instance", "watchdir err", "got malformed version message",
            "got malformed key-put message",
            # Milvus
            "failed to create etcd client", "disconnected from etcd, process will exit", "disconnected from etcd and exited",
            "connection lost detected, shuting down", "failed to connect to etcd", "init with etcd failed",
            "disconnect with etcd, process will exit",
            # Kubernetes and k3s
            "error getting data from etcd", "etcd client connection not yet established", "error syncing endpoints with etcd",
            "could not retrieve the list of etcd endpoints", "Failed to get member list from etcd cluster",
            "timeout waiting for etcd cluster to be available",
            # Bitnami
            "Failed to add self to cluster",
        ),
        ended_by=_RECONNECTED, repeats=1, is_indirect=True, overriding=("lost leader lock",),
    ),
    Situation(
        "api-server-down", "Kubernetes' API server does not answer", ("did you specify the right host or port",),
        "The API server cannot work without etcd, but this error can have other causes, such as a wrong kubeconfig. The "
        "plan shows whether etcd is at fault.",
        "outage.md#on-kubeadm",
        (
            "did you specify the right host or port", "unable to return a response in the time allotted",
            "leaderelection lost", ("currently unable to handle the request", "Error from server"),
            "server cannot complete the requested operation",
        ),
        ended_by=(*_READY, "became active", *_K3S_UP),
        repeats=1, is_indirect=True, overriding=(("dial tcp", API_SERVER_PORT),),
    ),
    Situation(
        "crash", "etcd or its client has exited with an error", ("panic:", "level=fatal"),
        "Requorum does not know this error, so read the quoted line and those before it. Leave etcd's files as they are. "
        "The plan shows the state of each member.",
        _FAILS,
        (
            "panic: ", "level=panic", "level=fatal", "FATA[0000]", "fatal error", "discovery failed", "SIGSEGV",
            "starting kubernetes: preparing server", "failed to nodeToMember", "removed all voters",
        ),
        ended_by=_LOADED,
    ),
    Situation(
        "service-failed", "etcd's service has failed", ("etcd.service: Failed with result",),
        "systemd or the kubelet reports only that etcd has exited or is not ready. The plan looks for the cause.",
        _FAILS,
        (
            "failed to start etcd", "job for etcd.service failed", "etcd.service: failed with result",
            "etcd.service: main process exited", "etcd.service: start operation timed out",
            "etcd.service: start request repeated too quickly",
            *_each_with(("CrashLoopBackOff", "Back-off restarting failed container"), "etcd"),
        ),
        ended_by=(*_LOADED, *_SERVES, "became active"), is_indirect=True,
    ),
    Situation(
        "election", "The leader is changing", (NEW_ELECTION,),
        "One election is routine, as when a member stops or starts. If elections repeat without a result, the member "
        "cannot reach a majority.",
        _OUTAGE,
        (
            NEW_ELECTION, "lost leader", "became pre-candidate", "became candidate", "sent MsgVote request",
            "sent MsgPreVote request", "etcdserver: leader changed",
        ),
        command=CHECK, ended_by=(*_SERVES, "closed etcd server", "stopped peer"), repeats=20,
        overriding=("leadership transfer failed", "failed to transfer leadership"),
    ),
    Situation(
        "peer-removed", "A removed peer is still running", ("because it was removed",),
        "This member is not at fault. It refuses a peer that is no longer a member, which is normal just after a removal. "
        "If it continues, the plan shows how that host would join again.",
        _JOIN, ("because it was removed", "since it was removed", "from removed member"),
        ended_by=(*_READY, *_PEER_REMOVED, "added member"), repeats=20,
    ),
    Situation(
        "lease-expired", "A client's lease has expired", ("requested lease not found",),
        "The client did not renew its lease in time, and needs a new one. If that is frequent, etcd or the client is slow.",
        _CLIENT, ("lease not found", "Our lease disappeared from Etcd"),
        command=CHECK, ended_by=_RECONNECTED, repeats=20, is_indirect=True,
    ),
    Situation(
        "revision-gone", "A client wants an unavailable revision", ("required revision has been compacted",),
        "This is normal after a compaction, and the client has to list its keys again. If it continues after a restore, "
        "restart the clients one at a time, because their caches no longer fit the data.",
        _CLIENT,
        (
            "required revision has been compacted", "is a future revision", "too large resource version",
            "too old resource version", "etcd compacted, compact_revision", "received smaller revision",
        ),
        command=CHECK,
        repeats=20,
    ),
    Situation(
        "request-too-large", "A request is too large", ("request is too large",),
        "The cluster is not at fault. Make the request smaller, or check the client's own limit. A higher "
        "`max-request-bytes` or `max-txn-ops` needs a restart of etcd, so change one member at a time.",
        _CLIENT, ("request is too large", "message larger than max", "too many operations in txn"), command=CHECK,
        repeats=3,
    ),
    Situation(
        "connection-closed", "A connection has failed before its first request", ("rejected connection ... EOF",),
        "This is harmless if the error is `EOF`, and comes from a probe that only opens the port. Otherwise, read the "
        "error and that client's log.",
        _CLIENT, ("rejected connection",), command=CHECK,
        repeats=HARMLESS,
    ),
)
# fmt: on
