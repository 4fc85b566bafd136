"""Read the state of etcd's static pod: its manifest, its process and the node service."""

import base64
import binascii
from dataclasses import dataclass

from requorum.common.parsing.errors import FileContentError
from requorum.common.shell import assign, call, shell_script
from requorum.etcd.config.env_file import PATH
from requorum.hosts.launchers.containers import manifest
from requorum.hosts.launchers.containers.manifest import SAVED_MANIFEST, Manifest
from requorum.remote.probes.pod_log import POD_LOGS

FUNCTION = (
    shell_script("hosts/launchers/containers/kubelet_settings.sh")
    + shell_script("hosts/launchers/containers/pod.sh")
    + assign(saved_manifest=SAVED_MANIFEST, usual_conf=PATH, pod_logs_glob=POD_LOGS)
)
"""Shell: `static_pod` prints the pod's state like `systemctl show`. Needs `inspect_files`, `etcd_lives`, `find_runtime`."""

SETTLING = ("activating", "deactivating", "reloading")
"""The states that a unit leaves by itself."""
SETTLE_SECONDS = 30
"""How long a node service gets for that. kubeadm's is restarted 10 s after each exit."""


def settle_command(unit: str, seconds: int = SETTLE_SECONDS) -> str:
    """Return a command that waits until a unit keeps a lasting state, and fails if it does not in time."""
    function = shell_script("hosts/launchers/containers/settle.sh")
    wait = call("await_settled_unit", unit, seconds, "|".join(SETTLING))
    return f"#: wait for the node service to settle\n{function}{wait}"


@dataclass(frozen=True, slots=True)
class PodPath:
    """The kubelet's setting for where it reads static pods."""

    path: str
    """Empty if it is not set."""
    file: str
    is_flag: bool


@dataclass(frozen=True, slots=True)
class Pod:
    manifest: Manifest
    original: Manifest | None = None
    """The original manifest, saved while a recovery has removed the liveness probe."""
    etcdctl_version: str = ""
    """The version of the etcdctl that a `cluster-health` probe runs; empty if no container is running."""
    other_path: PodPath | None = None
    """Set if the kubelet is known not to read the manifest's directory."""
    has_log: bool = True
    """False if the kubelet's usual place has no log of etcd."""


def parse(output: str) -> Pod:
    """Parse the output of `FUNCTION`. Raises ValueError, with file and line, if a manifest cannot be read."""
    values = dict(line.partition("=")[::2] for line in output.splitlines())
    kept = manifest.parse(_decode(values["Kept"], SAVED_MANIFEST), SAVED_MANIFEST) if "Kept" in values else None
    path = values.get("Manifest", "")
    current = manifest.parse(_decode(values.get("Text", ""), path), path)
    other_path = None
    if "PodPath" in values:
        other_path = PodPath(values["PodPath"], values.get("PodPathFile", ""), "PodPathFlag" in values)
    return Pod(current, kept, values.get("Probing", ""), other_path, has_log="PodLog" not in values)


def strays(output: str) -> tuple[str, ...]:
    """Return the other files in the manifest directory that define an etcd pod. Raises ValueError for invalid output."""
    lines = (line.partition("=") for line in output.splitlines())
    candidates = (value.partition(" ") for key, _, value in lines if key == "Perhaps")
    return tuple(
        path
        for encoded, _, path in candidates
        if manifest.is_of_etcd(base64.b64decode(encoded).decode(errors="replace"), path)
    )


def _decode(encoded: str, path: str) -> str:
    try:
        content = base64.b64decode(encoded, validate=True)
    except binascii.Error as error:
        raise ValueError(f"The manifest {path} was not received as valid base64 ({error})") from None
    try:
        return content.decode()
    except UnicodeDecodeError as error:
        line = content.count(b"\n", 0, error.start) + 1
        raise FileContentError(f"{path}, line {line}: the text is not valid UTF-8") from None
