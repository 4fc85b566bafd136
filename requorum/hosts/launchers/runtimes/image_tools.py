"""Extract etcd and etcdctl from a container image, for use on the host while no container is running."""

from __future__ import annotations

from dataclasses import dataclass, field

from requorum.common.shell import shell_script
from requorum.hosts.changes.base import ScriptChange, quote
from requorum.hosts.launchers.containers.docker import START_ALONE
from requorum.hosts.launchers.facts.image_files import IMAGE_FILES
from requorum.hosts.launchers.facts.runtime import BIN_DIRECTORIES, FIND, NO_TOOLS, TOOL, TOOLS, TOOLS_IMAGE
from requorum.hosts.launchers.runtimes.engines import IS_DORMANT

_NAMES = ("etcd", "etcdctl")
_OPTIONAL = "etcdutl"
"""Images have it from 3.5 on, and 3.6 needs it to read a snapshot."""
_CONTAINER = "requorum-tools"
CRASH_LOOP_SECONDS = 60
"""How long to wait for a crash-looping container to appear. It is restarted after 10 s, then after 20 s."""

DIRECTORY_FUNCTIONS = shell_script("hosts/launchers/runtimes/tools_directory.sh")
IS_DORMANT_FUNCTION = f"is_dormant() {{ {IS_DORMANT}; }}\n"
NO_PLACE = "There is no directory from which the programs of etcd's image can run:"
NO_PLACE_ADVICE = (
    "Make one of these directories usable. If programs cannot run there, look for the mount option noexec, or a policy "
    "of fapolicyd or SELinux. You can instead install etcd and etcdctl of the image's version on the host."
)


@dataclass(frozen=True)
class ExtractTools(ScriptChange):
    """Copy an image's etcd and etcdctl to its host, from the running container or else through the container engine.

    They are used to read the backup of a stopped member and to try its WAL on a copy. On a host without data they reveal the
    version, because the kubelet removes a fenced pod's container and log after a minute.

    The host's own binaries may be another version. They are only a fallback, and the sandbox checks their version.
    """

    image: str
    engine: str = field(default="docker", repr=False)

    def describe(self) -> str:
        image = quote(self.image) if self.image else "the image"
        return f"copy etcd and etcdctl from {image} to {TOOLS}, or use the host's own if that fails"

    def test(self) -> str:
        extracted = " && ".join(f"[ -x {TOOLS}/{name} ]" for name in _NAMES)
        return f"""{{ {extracted} && [ "$(cat {TOOLS_IMAGE} 2>/dev/null)" = {quote(self.image)} ]; }} ||
  [ "$(cat {NO_TOOLS} 2>/dev/null)" = $$ ]  # a later run tries again"""

    def act(self) -> str:
        names = " ".join(_NAMES)
        copy = "docker cp -L" if self.engine == "docker" else f"{self.engine} cp"  # Podman always follows links
        create = "docker create" if self.engine == "docker" else f"{self.engine} create --pull=missing"
        # The container is never started: etcd's official images have no shell and no cp.
        via_engine = f"""trap '{self.engine} rm -fv {_CONTAINER} > /dev/null 2>&1' EXIT
{self.engine} rm -fv {_CONTAINER} > /dev/null 2>&1  # left by an interrupted run
{create} --name {_CONTAINER} "$1" etcd > /dev/null || exit 1
for name in {names}; do
  for folder in {BIN_DIRECTORIES}; do
    {copy} {_CONTAINER}:/$folder/$name {TOOLS}/$name.part > /dev/null 2>&1 && continue 2
  done
  exit 1
done
for folder in {BIN_DIRECTORIES}; do
  {copy} {_CONTAINER}:/$folder/{_OPTIONAL} {TOOLS}/{_OPTIONAL}.part > /dev/null 2>&1 && break
done
exit 0"""
        return f"""{TOOL}{FIND}{IMAGE_FILES}{DIRECTORY_FUNCTIONS}{IS_DORMANT_FUNCTION}
local dormant= place
find_runtime
copy_from_running() {{  # copies from the running etcd's root
  local name from
  for name in {names}; do
    from=$(beside_etcd $name apart) && [ -s "$from" ] && cp -L "$from" {TOOLS}/$name.part || return 1
  done
  from=$(beside_etcd {_OPTIONAL} apart) && [ -s "$from" ] || return 0
  cp -L "$from" {TOOLS}/{_OPTIONAL}.part
}}
copy_from_root() {{  # copies from the image whose root is $1
  local name from
  for name in {names}; do from=$(program_in "$1" $name) && cp -L "$from" {TOOLS}/$name.part || return 1; done
  from=$(program_in "$1" {_OPTIONAL}) || return 0
  cp -L "$from" {TOOLS}/{_OPTIONAL}.part
}}
copy_from_image() {{
  local image={quote(self.image)}
  if [ $profile = kubeadm ]; then
    with_image "$image" copy_from_root || {{ pull_image "$image" && with_image "$image" copy_from_root; }} && return
    type -P docker > /dev/null && [ $SECONDS -lt 30 ] || return 1  # cri-dockerd; no time for a second pull
  fi
  [ {self.engine} != docker ] || ! is_dormant || {{
    dormant=$'\\nDocker is stopped. Start it without starting the unit of etcd, then rerun:\\n  {START_ALONE}'; return 1; }}
  # Time-limited, so that a hanging Docker daemon leaves time for the fallbacks.
  timeout -k 5 240 bash -c {quote(via_engine)} - "$(image_in_use "$image")"
}}
copy_from_crashing() {{  # the same for a crash-looping container; under CRI-O, Docker does not have its image
  local end=$((SECONDS + {CRASH_LOOP_SECONDS}))
  [ -f $pod_manifest ] || return 1
  until copy_from_running; do [ $SECONDS -lt $end ] || return 1; sleep 0.2; done
}}
use_host_binaries() {{  # $1: the error to print if the host has none
  remove_tools_directory {TOOLS}
  type -P etcd > /dev/null && type -P etcdctl > /dev/null && mkdir -p -m 0755 {TOOLS} && echo $$ > {NO_TOOLS} && return
  echo "$1" >&2; return 1
}}
remove_tools_directory {TOOLS} || return 1
place=$(choose_tools_directory {TOOLS}) || {{
  use_host_binaries "$(printf '%s\\n' {quote(NO_PLACE)} "$place" {quote(NO_PLACE_ADVICE)})"; return; }}
create_tools_directory {TOOLS} "$place" || return 1
copy_from_running || copy_from_image || copy_from_crashing || {{
  use_host_binaries "etcd and etcdctl are not in a running container, the image "{quote(self.image)}", or the host.$dormant"
  return; }}
for name in {names} $([ ! -s {TOOLS}/{_OPTIONAL}.part ] || echo {_OPTIONAL}); do
  chmod 0755 {TOOLS}/$name.part && sync {TOOLS}/$name.part && mv -fT {TOOLS}/$name.part {TOOLS}/$name || return 1
done
output=$({TOOLS}/etcd --version 2>&1 && ETCDCTL_API=3 {TOOLS}/etcdctl version 2>&1) || {{
  use_host_binaries "The image's etcd and etcdctl do not run on this host: $output"; return; }}
echo {quote(self.image)} > {TOOLS_IMAGE}.part && sync {TOOLS_IMAGE}.part && mv -fT {TOOLS_IMAGE}.part {TOOLS_IMAGE}"""

    @property
    def seconds(self) -> float:
        """Long enough to pull the image, which a reprovisioned host does not have."""
        return 330


@dataclass(frozen=True)
class RemoveTools(ScriptChange):
    def describe(self) -> str:
        return f"rm -r {TOOLS}"

    def test(self) -> str:
        return f"[[ ! -e {TOOLS} && ! -L {TOOLS} ]]"

    def act(self) -> str:
        return f"""{DIRECTORY_FUNCTIONS}
remove_tools_directory {TOOLS} && {{ rmdir "$(dirname {TOOLS})" 2>/dev/null; return 0; }}"""
