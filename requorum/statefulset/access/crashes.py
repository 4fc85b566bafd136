"""End the wait for a member whose container keeps failing in the same way, or is never started."""

import re
import time
from collections.abc import Iterator
from dataclasses import dataclass

from requorum.common.wording import command, lines
from requorum.remote.errors import LastingError
from requorum.statefulset.access.kubectl import Kubectl
from requorum.statefulset.facts.log import parse_container_log
from requorum.statefulset.facts.objects import Pod

_FAILURES = 3
_SILENT_FAILURES = 5
"""A script that prints nothing may be waiting for DNS. The kubelet takes over a minute for this many starts."""
_SLOW_SECONDS = 15
"""A pod's events are read once it has waited this long for its container."""
_IDLE_SECONDS = 60
_NEVER_STARTS = ("CreateContainerConfigError", "InvalidImageName", "ErrImageNeverPull")
"""The states that only a correction ends. A pull, a mount and the search for a node may succeed later."""
_AWAITS_DNS = re.compile(
    r"no such host|lookup \S+( on |:)|(to|not|n't) resolve|bad address|NXDOMAIN|Name or service not known|unknown host"
    r"|failure in name resolution|Headless service domain",
    re.IGNORECASE,
)


@dataclass(frozen=True)
class _Exit:
    outcome: str
    errors: tuple[str, ...]
    remedy: str

    @property
    def manner(self) -> str:
        """What two failures of one kind have in common, which excludes times, IDs and addresses."""
        return self.outcome + re.sub(r"[0-9a-f]*\d[0-9a-f]*", "", "".join(self.errors[-1:]))


class CrashWatch:
    """Remembers how containers have ended, because Kubernetes keeps only the last time."""

    def __init__(self, kubectl: Kubectl) -> None:
        self._kubectl = kubectl.unrecorded
        self._exits: dict[tuple[str, str], dict[str, _Exit]] = {}
        self._waiting_since: dict[tuple[str, str], float] = {}

    def explain(self, pod: Pod | None) -> str:
        """Return why a member's container does not run. Raises LastingError if waiting for it is pointless."""
        if pod is None or pod.is_ours or pod.is_parked or pod.is_terminating:
            return "Its container does not run."
        for view in _list_containers(pod):
            if view.last_exit and not view.is_running and (exits := self._observe(view)):
                self._require_hope(view, exits)
                summary = f"Its container {view.container['name']} has ended with {exits[-1].outcome}."
                return lines(summary, *map(command, exits[-1].errors))
        return self._explain_wait(pod)

    def _explain_wait(self, pod: Pod) -> str:
        summary = f"Its container does not run. {pod.holdup}".strip()
        now = time.monotonic()
        waited = now - self._waiting_since.setdefault((pod.uid, pod.holdup.reason), now)
        if pod.is_running or waited < _SLOW_SECONDS:
            return summary
        summary = lines(summary, self._kubectl.read_warning(pod))
        # A kubelet reports a state for the containers as soon as it has accepted their pod.
        is_ignored = bool(pod.node) and not pod.holdup.reason and not pod.status.get("containerStatuses")
        if is_ignored:
            summary = lines(summary, f"The kubelet on {pod.node} has not taken up the pod, and the cause is not known.")
        if waited < _IDLE_SECONDS or not (is_ignored or pod.holdup.reason in _NEVER_STARTS):
            return summary
        advice = lines(
            "Correct that, and run the same command again. For all of the pod's events, run:",
            self._kubectl.target.command("describe", "pod", pod.name),
        )
        raise LastingError(pod.name, expected="the member starts", found=summary, advice=advice)

    def _observe(self, pod: Pod) -> list[_Exit]:
        exits = self._exits.setdefault((pod.uid, pod.container["name"]), {})
        ending = pod.last_exit
        attempt = f"{ending.get('containerID')} {ending.get('finishedAt')}"
        if attempt not in exits:
            log = self._kubectl.read_log(pod)
            # The kubelet answers with this text, and with success, if it has just removed that container.
            if log.is_success and not log.text.startswith("unable to retrieve container logs"):
                logged = parse_container_log(log.text, pod.literal_variables)
                errors = logged.exit_errors
                if ending.get("reason") in ("StartError", "ContainerCannotRun"):
                    errors = (ending.get("message", ""),)
                outcome = f"exit code {ending.get('exitCode')} ({ending.get('reason')})"
                exits[attempt] = _Exit(outcome, errors, logged.remedy)
        return list(exits.values())

    def _require_hope(self, pod: Pod, exits: list[_Exit]) -> None:
        last = exits[-1]
        if any(map(_AWAITS_DNS.search, last.errors)):
            return
        is_explained = bool(last.errors) or pod.last_exit.get("reason") == "OOMKilled"
        count = _FAILURES if is_explained else _SILENT_FAILURES
        failures = pod.restarts + 1
        # The kubelet's first restart is immediate, so one failure may have gone unseen.
        if failures < count or len(exits) < count - 1:
            return
        if any(earlier.manner != last.manner for earlier in exits[-count:]):
            return
        name = pod.container["name"]
        summary = f"The container {name} of {pod.name} has ended {failures} times, most recently with {last.outcome}."
        task = f"{last.remedy} Then" if last.remedy else "Correct that, and"
        advice = lines(
            f"{task} run the same command again. For the container's log and the pod's events, run:",
            self._kubectl.target.command("logs", pod.name, "-c", name),
            self._kubectl.target.command("describe", "pod", pod.name),
        )
        failure = lines(summary, *map(command, last.errors))
        raise LastingError(pod.name, expected="the member starts", found=failure, advice=advice)


def _list_containers(pod: Pod) -> Iterator[Pod]:
    """Yield the pod as if it had only one failed init container, for each of them, and then the pod itself."""
    statuses = pod.status.get("initContainerStatuses", ())
    for container in pod.spec.get("initContainers", ()):
        view = Pod(pod.manifest | {"spec": {"containers": [container]}, "status": {"containerStatuses": statuses}})
        if view.last_exit.get("exitCode"):
            yield view
    yield pod
