"""Tell a member that does not serve from one that could not be asked.

Invariant: a member counts as not serving only if etcd says so, lets the request time out, has not opened its port, or
has ended. Any other failure says nothing about the member.
"""

import re
from enum import Enum

_NO_SHELL = re.compile(r"""["`']sh\\?["`'](: executable file)? not found|the shell cannot pass the certificate on""")
"""The words of runc, of crun and of etcdctl.sh."""
_NO_ETCDCTL = re.compile(r"etcdctl\W+(executable file |stat \S+ )?(not found|no such file)", re.IGNORECASE)
_HAS_ENDED = re.compile(
    r"container not found|container is not (created or )?running|CONTAINER_EXITED|in a (stopped|deleted|completed) "
    r"|container that has stopped|no running task|(task|container|pods) \S+ not found|pod does not exist"
)
_DENIAL = re.compile(
    r"(etcdserver|auth): (permission denied|user (name )?not found|user name is empty|authentication failed"
    r"|user does not have root role|invalid auth token)"
)
_TLS_FAILURE = re.compile(r"\btls: |x509: |Error: open |KeyFile and CertFile|empty string is passed")
_HANG_UP = re.compile(r"balancer error.*(connection closed|connection reset|broken pipe|EOF)")
"""With TLS 1.3, this is often all that a client sees of a rejected certificate."""
_NOT_SERVING = re.compile("etcdserver: |deadline exceeded|connection refused|rpc error: ")
_FROM_KUBECTL = re.compile(r"^(error: |Error from server|Unable to connect|OCI runtime)", re.MULTILINE)
_NO_ROUTE = re.compile(r"lookup \S+|no route to host|network is unreachable|dial tcp \S+ i/o timeout")


class Obstacle(Enum):
    """Why a member could not be asked. The value is shown in the members table."""

    LOGIN = "login refused"
    TLS = "TLS fails"
    EXEC = "exec fails"
    NO_ETCDCTL = "no etcdctl"
    NO_SHELL = "no shell"
    UNKNOWN_URL = "URL unknown"
    NO_ANSWER = "no connection"

    @property
    def may_pass(self) -> bool:
        """A container that is just starting or ending can cause it too."""
        return self not in (Obstacle.LOGIN, Obstacle.NO_ETCDCTL, Obstacle.NO_SHELL)


def is_shell_missing(errors: str) -> bool:
    return bool(_NO_SHELL.search(errors))


def find_obstacle(errors: str, *, is_url_known: bool = True) -> Obstacle | None:
    """Return what kept etcdctl from asking a member; None if its errors show that the member does not serve."""
    if is_shell_missing(errors):
        return Obstacle.NO_SHELL
    if _NO_ETCDCTL.search(errors):
        return Obstacle.NO_ETCDCTL
    if _HAS_ENDED.search(errors):
        return None
    if _FROM_KUBECTL.search(errors):
        return Obstacle.EXEC
    if _DENIAL.search(errors):
        return Obstacle.LOGIN
    if _TLS_FAILURE.search(errors):
        return Obstacle.TLS
    if not _NOT_SERVING.search(errors):
        return Obstacle.EXEC
    if not is_url_known and "etcdserver: " not in errors:
        return Obstacle.UNKNOWN_URL
    if _HANG_UP.search(errors):
        return Obstacle.TLS
    return Obstacle.NO_ANSWER if _NO_ROUTE.search(errors) else None
