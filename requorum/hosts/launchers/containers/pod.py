"""Read the state of etcd's static pod: its manifest, its process and the node service."""

from __future__ import annotations

import base64
import binascii
import shlex
from dataclasses import dataclass

from requorum.common.parsing.errors import FileContentError
from requorum.etcd.config.env_file import PATH
from requorum.hosts.launchers.containers import manifest
from requorum.hosts.launchers.containers.manifest import SAVED_MANIFEST, Manifest

_MAYBE_ETCD = r"""
maybe_etcd_pod() {  # YAML or JSON: keys and values may be quoted, in braces, or on separate lines
  local before="(^|[[:space:]{,\"'])" is="[\"']?[[:space:]]*:[[:space:]]*[\"']?"
  sed '/^[[:space:]]*#/d' "$1" | tr '\n' ' ' | grep -qE "${before}((openshift\.io/)?component${is}etcd|name${is}(master-)?etcd)"
}
"""
"""Shell: `maybe_etcd_pod FILE` succeeds if the name or label of etcd's pod appears anywhere in a manifest.

A volume, container or selector of another pod may match too, so `strays` makes the final decision.
"""

_PROBE_ETCDCTL = r"""
probe_etcdctl_version() {  # prints the version of the first etcdctl in a running container, or nothing
  local comm name folder
  for comm in /proc/[0-9]*/comm; do
    { read -r name < "$comm"; } 2>/dev/null && [ "$name" = etcd ] || continue
    for folder in usr/local/bin usr/bin bin; do
      [ -x "${comm%comm}root/$folder/etcdctl" ] || continue
      ETCDCTL_API=2 timeout 5 "${comm%comm}root/$folder/etcdctl" --version 2>/dev/null | sed -n 's/^etcdctl version: /Probing=/p'
      return
    done
  done
}
"""
"""Shell: `probe_etcdctl_version`. The probe runs the container's etcdctl, not the host's or the extracted one."""

FUNCTION = f"""{_MAYBE_ETCD}{_PROBE_ETCDCTL}
static_pod() {{  # uses unit states: active, activating (starting or in back-off), inactive
  local at node active=inactive sub='manifest moved out' boot=disabled node_boot=disabled file
  for at in $pod_manifest $pod_parked $pod_aside; do [ ! -f $at ] || break; done
  node=$(systemctl show "$unit" -p ActiveState -p UnitFileState)
  [[ ! $node =~ UnitFileState=(enabled|static|indirect|alias|generated|transient) ]] || node_boot=enabled  # like `is-enabled`
  node=${{node#*ActiveState=}}; node=${{node%%$'\\n'*}}
  if [ $at = $pod_manifest ]; then
    boot=$node_boot sub='node service not running'
    [ "$node" != active ] || {{ active=activating sub='no process yet: starting, or in back-off'; }}
    ! etcd_lives || {{ active=active sub=running; }}
  elif etcd_lives; then
    active=deactivating sub='manifest moved out'
  fi
  printf '%s\\n' LoadState=loaded "ActiveState=$active" "SubState=$sub" "UnitFileState=$boot" "FragmentPath=$at" \\
    DropInPaths= "Profile=$profile" "Manifest=$at" "Node=$node" "NodeBoot=$node_boot"
  echo "Text=$(base64 -w0 < $at)"
  [ ! -f {SAVED_MANIFEST} ] || echo "Kept=$(base64 -w0 < {SAVED_MANIFEST})"
  for file in $pod_manifest $pod_parked $pod_aside; do
    [ "$file" = $at ] || [ ! -f "$file" ] || echo "Further=$file"
  done
  for file in $pod_dir/*; do
    [ -f "$file" ] && [ "$file" != $pod_manifest ] && maybe_etcd_pod "$file" && echo "Perhaps=$(base64 -w0 < "$file") $file"
  done
  [ $profile = openshift ] || return 0  # kubeadm's settings are all in the manifest, which the control node parses
  echo 'EnvironmentFiles={PATH} (ignore_errors=no)'
  inspect_files $at {PATH}
  [ $at != $pod_manifest ] || ! grep -q cluster-health $at || probe_etcdctl_version
}}
"""
"""Shell: `static_pod` prints the pod's state like `systemctl show`. Needs `inspect_files`, `etcd_lives`, `find_runtime`."""

SETTLING = ("activating", "deactivating", "reloading")
"""The states that a unit leaves by itself."""
SETTLE_SECONDS = 30
"""How long a node service gets for that. kubeadm's is restarted 10 s after each exit."""


def settle_command(unit: str, seconds: int = SETTLE_SECONDS) -> str:
    """Return a command that waits until a unit keeps a lasting state, and fails if it does not in time.

    A service that exits at every start is active for a moment each time, so one reading is not enough.
    """
    return f"""#: wait for the node service to settle
end=$((SECONDS + {seconds})) since=$SECONDS before=
while [ $SECONDS -lt $end ]; do
  now=$(systemctl show {shlex.quote(unit)} -p ActiveState -p MainPID)
  [[ $now == "$before" && ! $now =~ ActiveState=({"|".join(SETTLING)}) ]] || before=$now since=$SECONDS
  [ $((SECONDS - since)) -lt 3 ] || exit 0
  sleep 0.25
done
exit 1"""


@dataclass(frozen=True, slots=True)
class Pod:
    manifest: Manifest
    original: Manifest | None = None
    """The original manifest, saved while a recovery has removed the liveness probe."""
    etcdctl_version: str = ""
    """The version of the etcdctl that a `cluster-health` probe runs; empty if no container is running."""


def parse(output: str) -> Pod:
    """Parse the output of `FUNCTION`. Raises ValueError, with file and line, if a manifest cannot be read."""
    values = dict(line.partition("=")[::2] for line in output.splitlines())
    kept = manifest.parse(_decode(values["Kept"], SAVED_MANIFEST), SAVED_MANIFEST) if "Kept" in values else None
    path = values.get("Manifest", "")
    found = manifest.parse(_decode(values.get("Text", ""), path), path)
    return Pod(found, kept, values.get("Probing", ""))


def strays(output: str) -> tuple[str, ...]:
    """Return the other files in the manifest directory that define an etcd pod. Raises ValueError for invalid output."""
    lines = (line.partition("=") for line in output.splitlines())
    found = (value.partition(" ") for key, _, value in lines if key == "Perhaps")
    return tuple(
        path
        for encoded, _, path in found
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
