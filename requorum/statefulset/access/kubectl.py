"""Call kubectl, which knows every kind of login. Each call names the inventory's context and has a deadline."""

import json
import re
import shlex
import subprocess
import threading
import time
from collections.abc import Collection, Sequence
from contextlib import suppress
from copy import copy
from http import HTTPStatus
from typing import IO

from requorum.common.parsing.etcd_log import readable_log
from requorum.common.threads import read_each
from requorum.common.wording import lines
from requorum.inventory.statefulset import Target
from requorum.remote import CONTROL_NODE_LABEL, CommandEnded, RemoteError, Result
from requorum.remote.client import FAR_ROUND_TRIP
from requorum.remote.recording import recorded_command, recorded_errors, recorded_output
from requorum.remote.redact import redact
from requorum.remote.result import OnCommand, as_text
from requorum.run.roles import CONTROL_NODE
from requorum.statefulset.access import retries
from requorum.statefulset.access.connections import IdleConnections
from requorum.statefulset.access.proxy import Proxy, Response
from requorum.statefulset.facts.marker import parse_marker
from requorum.statefulset.facts.objects import OWNER_LABEL, Claim, Pod, Workload
from requorum.statefulset.facts.settings import Json

LOG_LINES = 300
TIMED_OUT = 124
_FIRST_MINOR_WITH_ORDINALS = 27
_URL_QUERY = re.compile(r'("(?:https?|wss?)://[^"\s?]+)\?[^"\s]*')
_REFUSALS = (HTTPStatus.BAD_REQUEST, HTTPStatus.FORBIDDEN, HTTPStatus.UNPROCESSABLE_ENTITY)


class RepeatFailedError(RemoteError):
    """A repeated request has failed, possibly because an earlier attempt was carried out."""


class PodRefusedError(RemoteError):
    """The API server does not admit a pod."""

    is_enlarged = False
    """The pod has asked for more ephemeral storage than a member has."""

    @property
    def is_over_quota(self) -> bool:
        return "exceeded quota" in self.found


class Kubectl:
    """The methods raise RemoteError if a request fails, unless they return its result. Close it afterwards.

    A request is repeated after a transient failure. So each one that changes something must be safe to send twice.
    """

    def __init__(self, target: Target, on_command: OnCommand | None = None, proxy: Proxy | None = None) -> None:
        self.target = target
        self.on_command = on_command
        self._proxy = proxy or Proxy(target.kubectl)
        self.idle = IdleConnections()
        self._is_answering = threading.Event()
        self._is_near = threading.Event()
        self._core = f"/api/v1/namespaces/{target.namespace}"
        self._statefulset = f"/apis/apps/v1/namespaces/{target.namespace}/statefulsets/{target.name}"

    @property
    def unrecorded(self) -> Kubectl:
        """The same access for calls that would flood the journal, or that follow its last record."""
        kubectl = copy(self)
        kubectl.on_command = None
        return kubectl

    @property
    def is_far(self) -> bool:
        """Whether every answer of the API server has taken so long that bulk data should be compressed."""
        return self._is_answering.is_set() and not self._is_near.is_set()

    def backoff(self) -> retries.Backoff:
        is_answering = self._is_answering.is_set()
        return retries.Backoff(retries.PATIENCE_SECONDS if is_answering else retries.FIRST_CONTACT_SECONDS)

    def close(self) -> None:
        self.idle.close()
        self._proxy.close()

    def start(self, words: Sequence[str], stderr: int | IO[bytes] = subprocess.PIPE) -> subprocess.Popen[bytes]:
        try:
            argv = [*self.target.kubectl, *words]
            return subprocess.Popen(argv, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=stderr)
        except OSError as error:
            raise RemoteError(
                CONTROL_NODE_LABEL,
                expected="kubectl in PATH",
                found=f"kubectl cannot be started: {error.strerror}.",
                advice="Install kubectl, and run the same command again.",
            ) from None

    def attempt(
        self,
        words: Sequence[str],
        stdin: bytes = b"",
        *,
        seconds: float = 30,
        host: str = CONTROL_NODE,
        shown: str = "",
        is_repeatable: bool = True,
    ) -> Result:
        """Run kubectl, and return its result whatever the exit code. The journal has `shown` in place of the command.

        A command that may have run is repeated only if it `is_repeatable`. etcd refuses a second change of a member.
        """
        backoff = self.backoff()
        while True:
            result = self._run(words, stdin, seconds, host, shown)
            is_transient = result.exit != 0 and retries.is_transient_exec(result.stderr, is_repeatable=is_repeatable)
            if not (is_transient and backoff.pause()):
                return result

    def _run(self, words: Sequence[str], stdin: bytes, seconds: float, host: str, shown: str) -> Result:
        began = time.monotonic()
        with self.start(words) as process:
            try:
                stdout, stderr = process.communicate(stdin, timeout=seconds)
                code = process.returncode
            except subprocess.TimeoutExpired:
                stdout = b""
                stderr = f"kubectl got no answer within {seconds:.0f} s".encode()
                code = TIMED_OUT
            finally:
                process.kill()
        milliseconds = round((time.monotonic() - began) * 1000)
        shown = shown or shlex.join(["kubectl", *words])
        result = Result(shown, code, as_text(stdout), as_text(stderr), milliseconds, stdout_bytes=stdout)
        self.record(host, result)
        return result

    def record(self, host: str, result: Result) -> None:
        """Journal a command. Its output is recorded only if the command is declared harmless."""
        if self.on_command is None:
            return
        stdout = recorded_output(result.command, result.stdout)
        stderr = _redact_errors(result.stderr)
        shown = recorded_command(result.command)
        self.on_command(CommandEnded(host, shown, result.exit, result.milliseconds, stdout, stderr, change=False))

    def read_config(self, *words: str) -> str:
        """Return the output of `kubectl config`, which contacts no server."""
        result = self.attempt(["config", *words])
        if result.exit != 0:
            advice = "Set KUBECONFIG to the file that has this cluster's context."
            raise RemoteError(
                CONTROL_NODE_LABEL, expected="a kubeconfig", found=last_error(result.stderr), advice=advice
            )
        return result.stdout.strip()

    def request(self, method: str, path: str, body: object = None, tolerated: Collection[int] = ()) -> Json:
        """Return the API server's answer. It is empty if the status is one of the `tolerated` failures."""
        response = self._send(method, path, body, seconds=60)
        if response.status in tolerated:
            return {}
        return self._parse(method, path, response)

    def _parse(self, method: str, path: str, response: Response) -> Json:
        if response.is_success:
            with suppress(ValueError):
                return dict(json.loads(response.text))
        advice = "Correct what the message names. To try your access, with the same KUBECONFIG, run:"
        if retries.is_transient(method, path, response):
            advice = "Run the same command again when the API server answers. To try it, with the same KUBECONFIG, run:"
        failure = RepeatFailedError if response.is_repeat else RemoteError
        raise failure(
            str(self.target),
            expected=f"the API server accepts {method} {path}",
            found=last_error(response.message),
            advice=lines(advice, self.target.command("get", "statefulset", self.target.name)),
        )

    def workload(self) -> Workload:
        return Workload(self.request("GET", self._statefulset), self.target)

    def patch_workload(self, patch: Json | list[Json]) -> bool:
        """Apply a strategic merge patch or a JSON patch. Return False after a conflict of resource versions."""
        tolerated = [HTTPStatus.CONFLICT] if isinstance(patch, dict) else []
        return bool(self.request("PATCH", self._statefulset, patch, tolerated))

    def try_workload_patch(self, patch: list[Json]) -> Workload:
        """Return what a JSON patch would make of the StatefulSet, without changing it."""
        return Workload(self.request("PATCH", f"{self._statefulset}?dryRun=All", patch), self.target)

    def has_ordinals(self) -> bool:
        """Return False if the server is known to be too old for `ordinals.start`."""
        version = self.request("GET", "/version", tolerated=[HTTPStatus.FORBIDDEN]).get("gitVersion", "")
        minor = re.match(r"v1\.(\d+)", version)
        return minor is None or int(minor[1]) >= _FIRST_MINOR_WITH_ORDINALS

    def pod(self, name: str) -> Pod | None:
        manifest = self.request("GET", f"{self._core}/pods/{name}", tolerated=[HTTPStatus.NOT_FOUND])
        return Pod(manifest) if manifest else None

    def pods(self, names: Sequence[str] | None = None) -> dict[str, Pod]:
        """Return the pods with some names, by default the members'. A selector would miss a fenced pod."""
        if names is None:
            workload = self.workload()
            record = parse_marker(workload) or workload.fence
            names = sorted({*workload.pods_in_range, *workload.pod_names(record.size if record else 0)})
        return {name: pod for name, pod in read_each(names, self.pod).items() if pod}

    def own_pods(self) -> list[Pod]:
        selector = f"labelSelector={OWNER_LABEL}%3D{self.target.name}"
        return list(map(Pod, self.request("GET", f"{self._core}/pods?{selector}")["items"]))

    def read_warning(self, pod: Pod) -> str:
        """Return a pod's last warning event. It is empty if there is none, or if the Role does not cover events."""
        path = f"{self._core}/events?fieldSelector=involvedObject.uid%3D{pod.uid},type%3DWarning"
        events = self.request("GET", path, tolerated=[HTTPStatus.FORBIDDEN]).get("items")
        if not events:
            return ""
        return redact(f"{events[-1].get('reason', '')}: {events[-1].get('message', '')}")

    def claims(self) -> dict[str, Claim]:
        claims = map(Claim, self.request("GET", f"{self._core}/persistentvolumeclaims")["items"])
        return {claim.name: claim for claim in claims}

    def read_log(self, pod: Pod, *, previous: bool = False, lines: int = LOG_LINES) -> Response:
        query = f"container={pod.container['name']}&timestamps=true&tailLines={lines}&previous={str(previous).lower()}"
        return self._send("GET", f"{self._core}/pods/{pod.name}/log?{query}", None, seconds=15)

    def read_log_start(self, pod: Pod, *, previous: bool = False) -> Response:
        """Return the beginning of a container's log, which is that of its output unless the log was rotated."""
        query = f"container={pod.container['name']}&limitBytes=131072&previous={str(previous).lower()}"
        return self._send("GET", f"{self._core}/pods/{pod.name}/log?{query}", None, seconds=5)

    def read_log_since(self, pod: Pod, since: str) -> Response:
        """Return a container's log from a time in the format of RFC 3339."""
        query = f"container={pod.container['name']}&sinceTime={since}&limitBytes=8388608"
        return self._send_once("GET", f"{self._core}/pods/{pod.name}/log?{query}", None, seconds=15)

    def read_from_pod(self, pod: Pod, scheme: str, port: str, path: str, seconds: float) -> Response:
        """Have the API server send an HTTP request to a pod, once. The Role need not allow that."""
        return self._send_once("GET", f"{self._core}/pods/{scheme}:{pod.name}:{port}/proxy{path}", None, seconds)

    def create_pod(self, manifest: Json) -> None:
        """Create a pod, unless one has its name."""
        self._admit("POST", f"{self._core}/pods", manifest, Pod(manifest).name)

    def try_pod(self, manifest: Json) -> Json | None:
        """Return what admission would make of a pod, or None if it is admitted but its name is taken."""
        return self._admit("POST", f"{self._core}/pods?dryRun=All", manifest, Pod(manifest).name)

    def try_pod_patch(self, pod: Pod, patch: Json) -> None:
        self._admit("PATCH", f"{self._core}/pods/{pod.name}?dryRun=All", patch, pod.name)

    def _admit(self, method: str, path: str, body: Json, name: str) -> Json | None:
        response = self._send(method, path, body, seconds=60)
        if response.reason == ("AlreadyExists" if method == "POST" else "NotFound"):
            return None
        if response.status in _REFUSALS:
            raise PodRefusedError(
                str(self.target),
                expected=f"Kubernetes admits the pod {name}",
                found=redact(response.message)[:1000],
                advice="Have an administrator adjust the quota, limit or policy that the message names, and rerun.",
            )
        return self._parse(method, path, response)

    def patch_pod(self, pod: Pod, patch: Json) -> None:
        self.request("PATCH", f"{self._core}/pods/{pod.name}", patch, [HTTPStatus.NOT_FOUND])

    def delete_pod(self, pod: Pod) -> None:
        """Begin the graceful deletion of exactly this pod. A newer one of the same name is left alone."""
        self.idle.drop(pod.name)
        if not pod.is_terminating:
            options = {"apiVersion": "v1", "kind": "DeleteOptions", "preconditions": {"uid": pod.uid}}
            self.request(
                "DELETE", f"{self._core}/pods/{pod.name}", options, [HTTPStatus.NOT_FOUND, HTTPStatus.CONFLICT]
            )

    def _send(self, method: str, path: str, body: object, seconds: float) -> Response:
        backoff = self.backoff()
        is_repeat = False
        while retries.is_transient(method, path, response := self._send_once(method, path, body, seconds)):
            if not backoff.pause(at_least=response.retry_after):
                self._is_answering.clear()
                break
            is_repeat = is_repeat or response.status != HTTPStatus.TOO_MANY_REQUESTS
        if response.is_success:
            self._is_answering.set()
        return response._replace(is_repeat=is_repeat)

    def _send_once(self, method: str, path: str, body: object, seconds: float) -> Response:
        """Only a patch is journaled with its body. A pod may have a password in its environment."""
        content_type = "application/json"
        shown = f"{method} {path}"
        if method == "PATCH":
            content_type = f"application/{'json' if isinstance(body, list) else 'strategic-merge'}-patch+json"
            shown += f" {json.dumps(body)}"
        began = time.monotonic()
        response = self._proxy.request(method, path, body, content_type, seconds)
        if response.is_success and time.monotonic() - began < FAR_ROUND_TRIP:
            self._is_near.set()
        error = "" if response.is_success else response.message
        self.record(CONTROL_NODE, Result(shown, int(bool(error)), "", error, round((time.monotonic() - began) * 1000)))
        return response


def run_in_member(kubectl: Kubectl, pod: Pod, *command: str, purpose: str = "") -> Result:
    """Run a command in etcd's container. The journal has the `purpose`, if there is one, in place of the command."""
    shown = f"kubectl exec {pod.name}: {purpose}" if purpose else ""
    return kubectl.attempt(["exec", pod.name, "-c", pod.container["name"], "--", *command], host=pod.name, shown=shown)


def _redact_errors(stderr: str) -> str:
    """The query of a URL looks like a setting, and would be redacted together with the reason that follows it."""
    return recorded_errors(_URL_QUERY.sub(r"\1", stderr))


def last_error(stderr: str) -> str:
    """Return the end of the error output of kubectl, or of a program that it has run."""
    messages = readable_log(_redact_errors(stderr)).splitlines()
    telling = [line for line in messages if line.strip() and not line.startswith("command terminated with exit")]
    return "\n".join(line[:600] for line in (telling or messages)[-2:])
