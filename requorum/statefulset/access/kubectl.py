"""Call kubectl, which knows every kind of login. Each call names the inventory's context and has a deadline."""

from __future__ import annotations

import json
import re
import shlex
import subprocess
import time
from collections.abc import Callable, Collection, Sequence
from contextlib import suppress
from http import HTTPStatus
from typing import IO

from requorum.diagnosis.wording import lines
from requorum.engine.roles import CONTROL_NODE
from requorum.inventory.statefulset import Target
from requorum.parsing.etcd_log import readable_log
from requorum.remote import CONTROL_NODE_LABEL, CommandEnded, RemoteError, Result
from requorum.remote.recording import recorded_command, recorded_errors, recorded_output
from requorum.remote.result import OnCommand, as_text
from requorum.statefulset.access.proxy import Proxy, Response
from requorum.statefulset.facts.objects import Claim, Pod, Workload
from requorum.statefulset.facts.settings import Json

TIMED_OUT = 124
_POLL_SECONDS = 0.1
_FIRST_MINOR_WITH_ORDINALS = 27


class Kubectl:
    """The methods raise RemoteError if a request fails, unless they return its result. Close it afterwards."""

    def __init__(self, target: Target, on_command: OnCommand | None = None, proxy: Proxy | None = None) -> None:
        self.target = target
        self.on_command = on_command
        self._proxy = proxy or Proxy(target.kubectl)
        self._core = f"/api/v1/namespaces/{target.namespace}"
        self._statefulset = f"/apis/apps/v1/namespaces/{target.namespace}/statefulsets/{target.name}"

    @property
    def unrecorded(self) -> Kubectl:
        """The same access for calls that would flood the journal, or that follow its last record."""
        return Kubectl(self.target, None, self._proxy)

    def close(self) -> None:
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
    ) -> Result:
        """Run kubectl, and return its result whatever the exit code. The journal has `shown` in place of the command."""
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
        stderr = recorded_errors(result.stderr)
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
        if response.is_success:
            with suppress(ValueError):
                return dict(json.loads(response.text))
        advice = "Correct what the message names. To try your access, with the same KUBECONFIG, run:"
        raise RemoteError(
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

    def pods(self) -> dict[str, Pod]:
        """Return the pods whose names begin like those of the StatefulSet's."""
        pods = map(Pod, self.request("GET", f"{self._core}/pods")["items"])
        return {pod.name: pod for pod in pods if pod.name.startswith(f"{self.target.name}-")}

    def claims(self) -> dict[str, Claim]:
        claims = map(Claim, self.request("GET", f"{self._core}/persistentvolumeclaims")["items"])
        return {claim.name: claim for claim in claims}

    def read_log(self, pod: Pod, *, previous: bool = False) -> Response:
        query = f"container={pod.container['name']}&timestamps=true&tailLines=300&previous={str(previous).lower()}"
        return self._send("GET", f"{self._core}/pods/{pod.name}/log?{query}", None, seconds=15)

    def read_log_start(self, pod: Pod, *, previous: bool = False) -> Response:
        """Return the beginning of a container's log, which is that of its output unless the log was rotated."""
        query = f"container={pod.container['name']}&limitBytes=131072&previous={str(previous).lower()}"
        return self._send("GET", f"{self._core}/pods/{pod.name}/log?{query}", None, seconds=5)

    def create_pod(self, manifest: Json) -> None:
        """Create a pod, unless one has its name."""
        self.request("POST", f"{self._core}/pods", manifest, [HTTPStatus.CONFLICT])

    def patch_pod(self, pod: Pod, patch: Json) -> None:
        self.request("PATCH", f"{self._core}/pods/{pod.name}", patch, [HTTPStatus.NOT_FOUND])

    def delete_pod(self, pod: Pod) -> None:
        """Begin the graceful deletion of exactly this pod. A newer one of the same name is left alone."""
        if not pod.is_terminating:
            options = {"apiVersion": "v1", "kind": "DeleteOptions", "preconditions": {"uid": pod.uid}}
            self.request(
                "DELETE", f"{self._core}/pods/{pod.name}", options, [HTTPStatus.NOT_FOUND, HTTPStatus.CONFLICT]
            )

    def _send(self, method: str, path: str, body: object, seconds: float) -> Response:
        """Only a patch is journaled with its body. A pod may have a password in its environment."""
        content_type = "application/json"
        shown = f"{method} {path}"
        if method == "PATCH":
            content_type = f"application/{'json' if isinstance(body, list) else 'strategic-merge'}-patch+json"
            shown += f" {json.dumps(body)}"
        began = time.monotonic()
        response = self._proxy.request(method, path, body, content_type, seconds)
        error = "" if response.is_success else response.message
        self.record(CONTROL_NODE, Result(shown, int(bool(error)), "", error, round((time.monotonic() - began) * 1000)))
        return response


def last_error(stderr: str) -> str:
    """Return the end of the error output of kubectl, or of a program that it has run."""
    messages = readable_log(recorded_errors(stderr)).splitlines()
    telling = [line for line in messages if line.strip() and not line.startswith("command terminated with exit")]
    return "\n".join(line[:600] for line in (telling or messages)[-2:])


def wait_out(find_obstacle: Callable[[], str], seconds: float) -> str:
    """Call a function until it returns no obstacle or the time is up. Return the last obstacle."""
    deadline = time.monotonic() + seconds
    interval = _POLL_SECONDS
    while (obstacle := find_obstacle()) and time.monotonic() < deadline:
        time.sleep(interval)
        interval = min(1.0, interval * 1.1)
    return obstacle
