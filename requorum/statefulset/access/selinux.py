"""Find out why a reader may not read a claim.

Invariant: a reader's claim stays read-only, so that Kubernetes does not relabel it under a running etcd. The reader
takes the level of the files instead.
"""

import re
from dataclasses import dataclass

from requorum.statefulset.access.kubectl import run_in_member
from requorum.statefulset.access.shell import PodShell
from requorum.statefulset.facts.objects import Pod

_OWN_CONTEXT = "/proc/self/attr/current"
_CONTEXT = re.compile(r"\w+:\w+:\w+:(s\d+(?::c\d+(?:[,.]c\d+)*)?)")


@dataclass(frozen=True)
class Denial:
    user: str
    own_level: str
    """The reader's SELinux level; empty without SELinux."""
    needed_level: str
    """That of the volume or of its member; empty if it is unknown."""

    @property
    def has_wrong_level(self) -> bool:
        return bool(self.own_level) and self.needed_level not in ("", "s0", self.own_level)

    @property
    def advice(self) -> str:
        check_owner = f"The pod runs as user {self.user}. Check that this user may read the member's files, and rerun."
        if not self.own_level or (self.needed_level and not self.has_wrong_level):
            return check_owner
        return (
            f"The node uses SELinux. The pod has the level {self.own_level}, and the volume's level is "
            f"{self.needed_level or 'unknown'}. Kubernetes does not relabel a read-only claim. "
            "Both pods have the same level if the template sets `securityContext.seLinuxOptions.level`, "
            f"but changing the template restarts the members. {check_owner}"
        )


def examine_denial(reader: PodShell, mount: str, member: Pod | None) -> Denial:
    """Raises RemoteError."""
    facts = dict(line.partition("=")[::2] for line in reader.run("identity.sh", mount))
    own_level = _parse_level(facts["process"])
    needed_level = _parse_level(facts["volume"])
    if own_level and not needed_level and member and member.is_running:
        needed_level = _parse_level(run_in_member(reader.kubectl, member, "cat", _OWN_CONTEXT).stdout)
    return Denial(facts["user"], own_level, needed_level)


def _parse_level(context: str) -> str:
    match = _CONTEXT.match(context)
    return match[1] if match else ""
