"""Extract etcd and etcdctl from a container image, for use on the host while no container is running."""

from dataclasses import dataclass, field

from requorum.common.shell import assign, call, quote, sh, shell_script
from requorum.hosts.changes.base import ScriptChange
from requorum.hosts.launchers.containers.docker import START_ALONE
from requorum.hosts.launchers.facts.image_files import IMAGE_FILES
from requorum.hosts.launchers.facts.runtime import FIND, NO_TOOLS, TOOL, TOOLS, TOOLS_IMAGE
from requorum.hosts.runtimes.engines import IS_DORMANT

CRASH_LOOP_SECONDS = 60
"""How long to wait for a crash-looping container to appear. It is restarted after 10 s, then after 20 s."""

DIRECTORY_FUNCTIONS = shell_script("hosts/runtimes/tools_directory.sh")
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
        extracted = f"[ -x {TOOLS}/etcd ] && [ -x {TOOLS}/etcdctl ]"
        return sh(t"""{{ {extracted:raw} && [ "$(cat {TOOLS_IMAGE:raw} 2>/dev/null)" = {self.image} ]; }} ||
  [ "$(cat {NO_TOOLS:raw} 2>/dev/null)" = $$ ]  # a later run tries again""")

    def act(self) -> str:
        return (
            TOOL
            + FIND
            + IMAGE_FILES
            + DIRECTORY_FUNCTIONS
            + IS_DORMANT_FUNCTION
            + shell_script("hosts/runtimes/image_tools.sh")
            + assign(extracted_image_note=TOOLS_IMAGE, no_tools_note=NO_TOOLS, crash_loop_seconds=CRASH_LOOP_SECONDS)
            + assign(no_place_error=NO_PLACE, no_place_advice=NO_PLACE_ADVICE, start_docker_alone=START_ALONE)
            + call("extract_tools", self.image, self.engine)
        )

    seconds = 330
    """Long enough to pull the image, which a reprovisioned host does not have."""


@dataclass(frozen=True)
class RemoveTools(ScriptChange):
    def describe(self) -> str:
        return f"rm -r {TOOLS}"

    def test(self) -> str:
        return f"[[ ! -e {TOOLS} && ! -L {TOOLS} ]]"

    def act(self) -> str:
        return f"""{DIRECTORY_FUNCTIONS}
remove_tools_directory {TOOLS} && {{ rmdir "$(dirname {TOOLS})" 2>/dev/null; return 0; }}"""
