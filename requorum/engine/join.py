"""Whether a learner may vote, and a member be restarted: a vote that does not answer can stop every write."""

from __future__ import annotations

import json

from requorum.engine.cluster import Cluster, EtcdMember
from requorum.engine.survey import UnexpectedOutputError
from requorum.facts.shell import CTL


class Learner:
    """A host that was added as a learner, and has started.

    It is asked on its own host: others may not reach the URL that it tells its clients (a closed port, localhost).

    It answers now, as this learner, without an alarm; it holds what the survivor has written this moment, and as many keys.
    etcd refuses to promote it only while its log is behind; what a log that was cut does not hold, no learner replays, and
    etcd does not notice (etcd issue 14009).
    """

    def __init__(self, cluster: Cluster, etcd: EtcdMember) -> None:
        self._cluster, self._etcd, self._written = cluster, etcd, 0

    def lacks(self) -> str:
        """What keeps it from voting; empty where nothing does, where it votes already, and in a plan."""
        survivor, conf = self._cluster.survivor, self._etcd.surveyed.conf
        if self._cluster.run.mode != "recovery":
            return ""
        listed = survivor.members.of(conf.peer_urls)
        if listed is None:
            return f"no member has its peer URL {', '.join(conf.peer_urls)}"
        if not listed.is_learner:
            return ""
        if not self._written:
            survivor.writes()
            self._written = survivor.revision()
        status = self._etcd.status
        if status.member_id != listed.id:
            return f"another member answers there: {status.member_id:x}"
        if status.errors:
            return f"it has an alarm: {', '.join(status.errors)}"
        if status.revision < self._written:
            return f"it holds revision {status.revision}, the survivor {self._written}"
        held, there = self._keys(self._etcd), self._keys(survivor)
        return "" if held == there else f"it holds {held} keys at revision {self._written}, the survivor {there}"

    def _keys(self, etcd: EtcdMember) -> int:
        """How many keys a member holds at the revision; a learner answers no linearizable read."""
        script = f"{CTL}ctl get '' --prefix --keys-only --limit=1 --consistency=s --rev={self._written} -w json"
        answer = self._cluster.run.remotes[etcd.name].run(script, seconds=30)
        try:
            return int(json.loads(answer.stdout).get("count", 0))  # of all; where there are none it is left out
        except (ValueError, AttributeError):
            self._written = 0  # it may be compacted by now, and is never told again: the next look writes anew
            found = answer.stderr.strip() or answer.stdout[:200]
            raise UnexpectedOutputError(
                etcd.name, expected="a count of keys", found=found, advice="look at etcd's log"
            ) from None


def unhealthy_peers(cluster: Cluster, etcd: EtcdMember) -> list[str]:
    """The other members that do not answer now: one that restarts beside them may take the quorum away."""
    return [one for one in cluster.run.hosts("whole") if one != etcd.name and not cluster.member(one).is_healthy()]
