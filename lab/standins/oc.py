#!/usr/bin/python3
"""A fake `oc`, covering what the master steps and the OpenShift 3.11 guide need.

    oc [--config=FILE | --kubeconfig=FILE] [--server=URL] [--request-timeout=15s] create -f -
    oc … get configmap|service NAME -n NS -o jsonpath={.metadata.annotations.KEY}
    oc … delete configmap|service NAME -n NS
    oc … get --raw PATH
    oc … login [URL] -u system:admin
    oc … get pods -n NS [-l LABEL=VALUE] [--no-headers] [-o wide|name|json|jsonpath={.items[*].metadata.name}]
    oc … exec -n NS POD [-c CONTAINER] [--] COMMAND…

Like the real program, it prints errors on stderr in oc's wording and exits with 1. It needs the client certificate
from the kubeconfig (a flag, $KUBECONFIG or ~/.kube/config), and verifies the server against its CA. `exec` returns the
command's exit code, and needs the API server, etcd quorum and the pod's node service.
"""

from __future__ import annotations

import base64
import calendar
import http.client
import json
import os
import re
import ssl
import sys
import tempfile
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any
from urllib.parse import urlencode, urlsplit


class RefusedError(Exception):
    """An error message for stderr, with an exit code."""

    def __init__(self, text: str, code: int = 1) -> None:
        super().__init__(text)
        self.code = code


def kubeconfig_of(options: dict[str, str]) -> Path:
    """Return the path of the kubeconfig."""
    named = options.get("config") or options.get("kubeconfig") or os.environ.get("KUBECONFIG")
    return Path(named) if named else Path.home() / ".kube/config"


def context_of(kubeconfig: Path) -> tuple[ssl.SSLContext, str]:
    """Return a TLS context with a kubeconfig's certificates, and its server URL."""
    import yaml  # needed only on the lab's hosts

    try:
        content = yaml.safe_load(kubeconfig.read_text(encoding="utf-8"))
    except FileNotFoundError:
        raise RefusedError(f"error: stat {kubeconfig}: no such file or directory") from None
    cluster, user = content["clusters"][0]["cluster"], content["users"][0]["user"]
    context = ssl.create_default_context(cadata=_pem(cluster["certificate-authority-data"]))
    with tempfile.NamedTemporaryFile("w") as both:
        both.write(_pem(user["client-certificate-data"]) + _pem(user["client-key-data"]))
        both.flush()
        context.load_cert_chain(both.name)
    return context, cluster["server"]


def _pem(data: str) -> str:
    return base64.b64decode(data).decode("ascii")


class Server:
    """A client for the API server given on the command line."""

    def __init__(self, url: str, context: ssl.SSLContext, seconds: float | None) -> None:
        self._place, self._context, self._seconds = urlsplit(url), context, seconds

    def request(self, method: str, path: str, body: str = "") -> str:
        """Return the response body. Raises RefusedError with oc's wording."""
        return "".join(self.stream(method, path, body))

    def stream(self, method: str, path: str, body: str = "") -> Iterator[str]:
        """Yield the response body as it arrives, which a watch needs. Raises RefusedError with oc's wording."""
        host, port = self._place.hostname or "", self._place.port or 443
        connection = http.client.HTTPSConnection(host, port, timeout=self._seconds, context=self._context)
        try:
            connection.request(method, path, body or None, {"Content-Type": "application/json"})
            answer = connection.getresponse()
            if answer.status >= 400:
                raise RefusedError(_format_error(answer.read().decode()))
            while line := answer.readline():
                yield line.decode()
        except ConnectionRefusedError:
            raise RefusedError(
                f"The connection to the server {host}:{port} was refused - did you specify the right host or port?"
            ) from None
        except ssl.SSLError as error:
            raise RefusedError(f"Unable to connect to the server: x509: {error.reason}") from None
        except TimeoutError:
            raise RefusedError(
                "Unable to connect to the server: net/http: request canceled (Client.Timeout exceeded while awaiting headers)"
            ) from None
        except (OSError, http.client.HTTPException) as error:
            raise RefusedError(f"Unable to connect to the server: {error or 'EOF'}") from None
        finally:
            connection.close()


def _format_error(text: str) -> str:
    try:
        status = json.loads(text)
    except ValueError:
        return f"Error from server (InternalError): {text}"
    if status.get("reason") == "Timeout":
        status["message"] = (
            "the server was unable to return a response in the time allotted, but may still be processing the request"
        )
    reason = f" ({status['reason']})" if status.get("reason") else ""
    return f"Error from server{reason}: {status.get('message')}"


SHORT = {"n": "namespace", "o": "output", "f": "filename", "c": "container", "l": "selector", "u": "username"}
VALUES = {*(f"-{short}" for short in SHORT), *(f"--{name}" for name in SHORT.values())}
VALUES |= {"--raw", "--config", "--kubeconfig", "--server", "--request-timeout"}


def options_of(words: list[str]) -> tuple[dict[str, str], list[str]]:
    """Parse a command line into options by name and the remaining arguments."""
    options: dict[str, str] = {}
    rest: list[str] = []
    queue = list(words)
    while queue:
        word = queue.pop(0)
        if word in VALUES:
            name = word.lstrip("-")
            options[SHORT.get(name, name)] = queue.pop(0) if queue else ""
        elif word == "--":
            return options, rest + queue
        elif rest[:1] == ["exec"] and len(rest) > 1:
            return options, [*rest, word, *queue]  # the rest belongs to the command
        elif word == "--no-headers":
            options["no-headers"] = "true"
        elif match := re.fullmatch(r"--([a-z-]+)=(.*)", word, re.DOTALL):
            options[match[1]] = match[2]
        else:
            rest.append(word)
    return options, rest


def run(words: list[str], stdin: str) -> str:
    """Run a command and return its stdout. Raises RefusedError."""
    options, rest = options_of(words)
    seconds = float(options["request-timeout"].rstrip("s")) if "request-timeout" in options else None
    context, default = context_of(kubeconfig_of(options))
    if rest[:1] == ["login"]:
        return login(options, rest[1:], context, default)
    server = Server(options.get("server", default), context, seconds)
    if rest == ["get"] and "raw" in options:
        for line in server.stream("GET", options["raw"]):
            print(line, end="", flush=True)
        return ""
    if rest == ["create"] and options.get("filename") == "-":
        body: dict[str, Any] = json.loads(stdin)
        metadata = body["metadata"]
        kind = body["kind"].lower()
        server.request("POST", f"/api/v1/namespaces/{metadata['namespace']}/{kind}s", json.dumps(body))
        return f"{kind}/{metadata['name']} created\n"
    if rest[:1] == ["exec"] and len(rest) > 2:
        return execute(server, options, rest[1], rest[2:])
    if len(rest) in (2, 3) and rest[0] == "get" and rest[1] in ("pod", "pods", "po"):
        return get_pods(server, options, rest[2:])
    if len(rest) == 3 and rest[1] in ("configmap", "service") and rest[0] in ("get", "delete"):
        path = f"/api/v1/namespaces/{options.get('namespace', 'default')}/{rest[1]}s/{rest[2]}"
        if rest[0] == "delete":
            server.request("DELETE", path)
            return f'{rest[1]} "{rest[2]}" deleted\n'
        api_object = json.loads(server.request("GET", path))
        wanted = re.fullmatch(r"jsonpath=\{\.metadata\.annotations\.([a-z]+)\}", options.get("output", ""))
        return (
            str(api_object["metadata"]["annotations"].get(wanted[1], "")) if wanted else json.dumps(api_object) + "\n"
        )
    raise RefusedError(f"error: this fake oc does not support: {' '.join(rest)}")


def login(options: dict[str, str], urls: list[str], context: ssl.SSLContext, default: str) -> str:
    """Log in as the administrator whose certificate is in the kubeconfig."""
    url = urls[0] if urls else options.get("server", default)
    if options.get("username", "system:admin") != "system:admin":
        raise RefusedError("error: this fake oc does not support passwords")
    place = urlsplit(url)
    try:
        content = Server(url, context, 30).request("GET", "/apis/user.openshift.io/v1/users/~")
    except RefusedError as refused:
        if "was refused" in str(refused):
            raise RefusedError(
                f"error: dial tcp {place.hostname}:{place.port or 443}: connect: connection refused - verify you have "
                "provided the correct host and port and that the server is currently running."
            ) from None
        raise
    name = json.loads(content)["metadata"]["name"]
    return f'Logged into "{url}" as "{name}" using existing credentials.\n'


def get_pods(server: Server, options: dict[str, str], names: list[str]) -> str:
    """Return pods as a table, as names or as JSON."""
    base = f"/api/v1/namespaces/{options.get('namespace', 'default')}/pods"
    if names:
        response = json.loads(server.request("GET", f"{base}/{names[0]}"))
        pods = [response]
    else:
        response = json.loads(server.request("GET", base))
        label, _, wanted = options.get("selector", "").partition("=")
        pods = [pod for pod in response["items"] if not label or pod["metadata"]["labels"].get(label) == wanted]
        response["items"] = pods
    form = options.get("output", "")
    if form == "json":
        return json.dumps(response, indent=4) + "\n"
    if form == "name":
        return "".join(f"pod/{pod['metadata']['name']}\n" for pod in pods)
    if form.startswith("jsonpath="):
        if form.removeprefix("jsonpath=").strip("'\"") != "{.items[*].metadata.name}" or names:
            raise RefusedError(f"error: this fake oc does not support {form}")
        return " ".join(pod["metadata"]["name"] for pod in pods)
    if form not in ("", "wide"):
        raise RefusedError(f'error: output format "{form}" not recognized')
    if not pods:
        print("No resources found.", file=sys.stderr)
        return ""
    rows = [] if "no-headers" in options else [["NAME", "READY", "STATUS", "RESTARTS", "AGE", "IP", "NODE"]]
    rows += [_row(pod) for pod in pods]
    rows = rows if form == "wide" else [row[:5] for row in rows]
    widths = [max(len(row[column]) for row in rows) + 3 for column in range(len(rows[0]))]
    lines = ("".join(row[column].ljust(width) for column, width in enumerate(widths)).rstrip() for row in rows)
    return "\n".join(lines) + "\n"


def _row(pod: dict[str, Any]) -> list[str]:
    statuses = pod["status"]["containerStatuses"]
    waiting = [status["state"]["waiting"]["reason"] for status in statuses if "waiting" in status["state"]]
    age = int(time.time() - _epoch(pod["metadata"]["creationTimestamp"]))
    shown = f"{age}s" if age < 120 else f"{age // 60}m" if age < 10800 else f"{age // 3600}h"
    return [
        pod["metadata"]["name"],
        f"{sum(status['ready'] for status in statuses)}/{len(statuses)}",
        waiting[0] if waiting else pod["status"]["phase"],
        str(sum(status["restartCount"] for status in statuses)),
        shown,
        pod["status"]["hostIP"],
        pod["spec"]["nodeName"],
    ]


def _epoch(text: str) -> float:
    return calendar.timegm(time.strptime(text, "%Y-%m-%dT%H:%M:%SZ"))


def execute(server: Server, options: dict[str, str], pod: str, command: list[str]) -> str:
    """Run a command in a pod. Raises RefusedError with the command's exit code if that is not 0."""
    query = urlencode([("container", options.get("container", "")), *(("command", word) for word in command)])
    path = f"/api/v1/namespaces/{options.get('namespace', 'default')}/pods/{pod}/exec?{query}"
    try:
        content = json.loads(server.request("POST", path))
    except RefusedError as refused:
        missing = re.search(r"container not found \(.*\)", str(refused))
        raise RefusedError(f"error: unable to upgrade connection: {missing[0]}") if missing else refused from None
    sys.stdout.buffer.write(base64.b64decode(content["stdout"]))
    sys.stdout.flush()
    sys.stderr.buffer.write(base64.b64decode(content["stderr"]))
    sys.stderr.flush()
    if content["code"] != 0:
        raise RefusedError(f"command terminated with exit code {content['code']}", content["code"])
    return ""


def main() -> int:
    """Run the command line and return the exit code. Errors go to stderr."""
    try:
        sys.stdout.write(run(sys.argv[1:], sys.stdin.read() if "create" in sys.argv[1:] else ""))
    except RefusedError as refused:
        print(refused, file=sys.stderr)
        return refused.code
    return 0


if __name__ == "__main__":
    sys.exit(main())
