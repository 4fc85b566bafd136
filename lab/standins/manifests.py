"""Read static pod manifests as the OpenShift 3.11 node service (kubelet 1.11) does.

Every regular file without a leading dot counts, whatever its suffix; directories do not. A pod's UID depends on the
host, the file name and the parsed manifest, so a comment does not change it but a second copy has another. If two files
name the same pod, the first by name wins. An invalid file is logged and skipped.
"""

from __future__ import annotations

import hashlib
import json
import platform
import sys
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any


class ManifestError(Exception):
    """A file is not a valid pod manifest."""


@dataclass(frozen=True)
class Probe:
    """A liveness probe: a command in the container, or an HTTPS request that must return a status below 400.

    Attributes:
        command: the command to run; empty for an HTTP probe.
        url: as in https://127.0.0.1:8443/healthz; empty for a command.
        delay, period, timeout: seconds. As with Docker, the timeout applies only to HTTP probes.
        failures: consecutive failures after which the container is killed.
    """

    command: tuple[str, ...]
    url: str
    delay: float
    period: float
    timeout: float
    failures: int


@dataclass(frozen=True)
class Program:
    """One container of a pod."""

    name: str
    image: str
    command: tuple[str, ...]
    directory: str
    environment: tuple[tuple[str, str], ...]
    volumes: tuple[tuple[str, str, bool], ...]
    probe: Probe | None


@dataclass(frozen=True)
class Pod:
    """A pod as its manifest declares it. The node's name is appended to its name."""

    uid: str
    name: str
    namespace: str
    labels: dict[str, str] = field(hash=False)
    programs: tuple[Program, ...] = ()
    grace: float = 30


def read_folder(folder: Path) -> list[Pod]:
    """Return the pods declared in a directory. Invalid files are reported on stderr."""
    pods: dict[tuple[str, str], Pod] = {}
    try:
        names = sorted(path for path in folder.iterdir() if not path.name.startswith(".") and path.is_file())
    except FileNotFoundError:
        return []
    for path in names:
        try:
            pod = read(path)
        except ManifestError as error:
            print(f'E1129 file_linux.go] Can\'t process manifest file "{path}": {error}', file=sys.stderr, flush=True)
            continue
        key = (pod.namespace, pod.name)
        if key in pods:
            print(
                f'W1129 config.go] Pod ({path}) failed validation due to duplicate pod name "{pod.name}", ignoring',
                file=sys.stderr,
                flush=True,
            )
            continue
        pods[key] = pod
    return list(pods.values())


def read(path: Path) -> Pod:
    """Parse one manifest. Raises ManifestError."""
    import yaml  # needed only on the lab's hosts

    try:
        parsed = yaml.safe_load(path.read_text(encoding="utf-8"))
    except (OSError, UnicodeDecodeError, yaml.YAMLError) as error:
        raise ManifestError(f"couldn't parse as pod: {error}") from None
    if not isinstance(parsed, dict) or parsed.get("kind") != "Pod" or parsed.get("apiVersion") != "v1":
        raise ManifestError("couldn't parse as pod(Object 'Kind' is missing, or it is no Pod of v1), please check")
    node = platform.node().lower()
    text = json.dumps(parsed, sort_keys=True, default=str)
    try:
        metadata, spec = parsed["metadata"], parsed["spec"]
        volumes = {
            volume["name"]: volume["hostPath"]["path"]
            for volume in spec.get("volumes") or ()
            if (volume.get("hostPath") or {})
        }
        return Pod(
            uid=hashlib.md5(f"host:{node}file:{path}{text}".encode()).hexdigest(),
            name=f"{metadata['name']}-{node}",
            namespace=metadata.get("namespace") or "default",
            labels={str(name): str(value) for name, value in (metadata.get("labels") or {}).items()},
            programs=tuple(_program(container, volumes) for container in spec["containers"]),
            grace=float(spec.get("terminationGracePeriodSeconds", 30)),
        )
    except (KeyError, TypeError, ValueError, AttributeError) as error:
        raise ManifestError(f"invalid pod: {type(error).__name__} {error}") from None


def _program(parsed: dict[str, Any], volumes: dict[str, str]) -> Program:
    return Program(
        name=parsed["name"],
        image=parsed["image"],
        command=tuple(map(str, [*(parsed.get("command") or ()), *(parsed.get("args") or ())])),
        directory=parsed.get("workingDir") or "/",
        environment=tuple((variable["name"], str(variable.get("value", ""))) for variable in parsed.get("env") or ()),
        volumes=tuple(
            (volumes[mount["name"]], mount["mountPath"], bool(mount.get("readOnly")))
            for mount in parsed.get("volumeMounts") or ()
        ),
        probe=_probe(parsed.get("livenessProbe")),
    )


def _probe(parsed: dict[str, Any] | None) -> Probe | None:
    """Parse a probe with Kubernetes' defaults: no delay, a 10 s period, a 1 s timeout and 3 failures."""
    if not parsed:
        return None
    url = ""
    if "httpGet" in parsed:
        get = parsed["httpGet"]
        host = get.get("host") or "127.0.0.1"
        url = f"{get.get('scheme', 'HTTP').lower()}://{host}:{int(get['port'])}/{str(get.get('path', '')).lstrip('/')}"
    elif "exec" not in parsed:
        raise ManifestError("this fake supports only exec and httpGet probes")
    return Probe(
        command=tuple(map(str, (parsed.get("exec") or {}).get("command") or ())),
        url=url,
        delay=float(parsed.get("initialDelaySeconds", 0)),
        period=float(parsed.get("periodSeconds", 10)),
        timeout=float(parsed.get("timeoutSeconds", 1)),
        failures=int(parsed.get("failureThreshold", 3)),
    )
