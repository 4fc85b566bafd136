"""Ask the cluster's DNS whether a pod of the StatefulSet has a name. The Role cannot read the Service."""

import re

from requorum.common.waiting import wait_out
from requorum.remote import RemoteError
from requorum.statefulset.access.pods import TemporaryPods
from requorum.statefulset.access.shell import PodShell
from requorum.statefulset.facts.survey import Survey

LOOKUP_FAILURE = re.compile(r"lookup [\w.-]+[^\"\\]*")
_PUBLICATION_SECONDS = 35
"""DNS may cache the absence of a new pod for 30 seconds."""
_CONNECT = (
    'env -i PATH="$PATH" ETCDCTL_API=3 etcdctl --endpoints="http://$1:1" --command-timeout="$2s" endpoint status 2>&1'
)
"""An image need not have a DNS client, but etcdctl reports a failed lookup. Nothing listens on that port."""


def look_up_pod(temporary: TemporaryPods, survey: Survey, *, is_ready: bool) -> str:
    """Return why a pod that is Ready, or one that is not, has no name; empty if it has one. Raises RemoteError.

    If no member's pod is in that state, a temporary one stands in for it.
    """
    workload = survey.workload
    for replica in survey.replicas.values():
        pod = replica.pod
        if pod is None or pod.is_terminating or pod.has_ended:
            continue
        is_listed = pod.address and pod.labels
        if is_listed and not replica.node_error and replica.is_ready == is_ready:
            return _look_up(temporary.client(workload, pod), replica.settings.peer_host)

    member = next(iter(survey.replicas.values()))
    with temporary.stand_in(workload, member.name, is_ready=is_ready) as hostname:
        client = temporary.client(workload, None)
        host = member.settings.peer_host.replace(member.name, hostname, 1)
        return wait_out(lambda: _look_up(client, host), _PUBLICATION_SECONDS)


def _look_up(shell: PodShell, host: str) -> str:
    """Return the error of a lookup. A timeout shows none, because a NetworkPolicy may drop the connection."""
    for seconds in ("0.5", "3"):
        try:
            output = "\n".join(shell.run(f"{_CONNECT}; true", host, seconds))
        except RemoteError:  # The journal has this error. It is no evidence against DNS, and no data depends on it.
            return ""
        if failure := LOOKUP_FAILURE.search(output):
            return failure[0]
        if "dial tcp" in output:
            break
    return ""
