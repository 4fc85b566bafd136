"""Container images for the lab, made from the files of the shared root file system.

Real Docker imports a small archive with etcd's programs and a shell. For Compose and Podman, the archive has no shell
and its programs are in /usr/local/bin, as in etcd's official image.

For the fake Docker, an image is a tree of hard links: the root directory that a container sees. `etcd` imitates
rhel7/etcd: /bin/sh is bash, as on RHEL, and it has etcd and etcdctl even if the host does not. `control-plane` imitates
OpenShift's image and has Python for the fakes. A host adds files to such an image by writing them to the same path in
its own layer.
"""

import json
import re
import shlex
import shutil
from pathlib import Path

from lab.shell import run
from lab.spec import ALL_PROGRAMS, WITH_ENGINE

ARCHIVE = "usr/share/etcd-image.tar"
"""The archive that a real container engine imports."""

IDLE_ARCHIVE = "usr/share/idle-image.tar"
"""An archive with only `sleep`, for a container that is not etcd."""

LAB_ETCDCTL = "usr/libexec/lab/ctl"
"""The lab's own etcdctl on a host that has etcd only in an image. Requorum does not find it there."""

ETCD = "registry.example.com/etcd:lab"
IDLE = "registry.example.com/idle:lab"
ETCD_PROGRAM = "/usr/local/bin/etcd"
FIRST_BOOT = "/etc/systemd/system/lab-first-boot.service"
"""The unit that imports these images on a new host. The lab has no registry."""

PLACE = "var/lib/openshift-images"
"""The directory of the fake Docker's images on a host."""

REFERENCES = {
    "etcd": ("registry.redhat.io/rhel7/etcd",),
    "control-plane": ("docker.io/openshift/origin-control-plane", "docker.io/openshift/origin-pod"),
}
"""The repositories, without a tag, under which each image is found."""

FIRST_IN_PATH = f"{PLACE}/etcd/usr/local/bin"
"""A host directory whose programs take precedence over those of the `etcd` image."""

ETCDCTL = "usr/bin/etcdctl"
"""The real etcdctl in the `etcd` image. A fake of etcdctl 3.2 in /usr/local/bin precedes it in PATH."""

RECIPE = 2
"""Increment this when the code below changes what it builds."""

_LINKED = ("bin", "sbin", "lib", "lib64", "usr/bin", "usr/sbin", "usr/lib", "usr/lib64")
_COPIED = ("passwd", "group", "nsswitch.conf", "ld.so.cache", "ssl")


def import_commands(engine: str) -> list[str]:
    """Return the commands with which `docker` or `podman` imports the images ETCD and IDLE."""
    wanted = ((ARCHIVE, ETCD, [ETCD_PROGRAM]), (IDLE_ARCHIVE, IDLE, ["sleep", "infinity"]))
    prefix = [engine, "import", "--change", "ENV PATH=/usr/local/bin:/usr/bin", "--change"]
    return [shlex.join([*prefix, f"CMD {json.dumps(command)}", f"/{path}", name]) for path, name, command in wanted]


def first_boot_unit(order: str, *commands: str) -> str:
    """Return the text of FIRST_BOOT, which runs the commands once. `order` holds its dependencies."""
    done = "/var/lib/misc/lab-first-boot"
    starts = "".join(f"ExecStart={command}\n" for command in (*commands, f"touch {done}"))
    return f"[Unit]\nConditionPathExists=!{done}\n{order}\n\n[Service]\nType=oneshot\n{starts}"


def make(root: Path, topology: str) -> None:
    """Create a topology's images below `root`."""
    programs = [f"/usr/bin/{name}" for name in ALL_PROGRAMS if (root / "usr/bin" / name).exists()]
    if topology == "container":
        _make_archive(root, ARCHIVE, [*programs, "/bin/sh"])
    elif topology in WITH_ENGINE:
        _make_archive(root, ARCHIVE, programs, "--transform=s,usr/bin/,usr/local/bin/,")
        _make_archive(root, IDLE_ARCHIVE, ["/usr/bin/sleep"])
        (root / LAB_ETCDCTL).parent.mkdir(parents=True, exist_ok=True)
        (root / LAB_ETCDCTL).unlink(missing_ok=True)
        (root / LAB_ETCDCTL).hardlink_to(root / ETCDCTL)
    else:
        _make_trees(root)


def _make_archive(root: Path, archive: str, programs: list[str], *options: str) -> None:
    """Pack programs and their libraries. An image is kept small, because every saved state has a copy for each host."""
    libraries = run(["chroot", str(root), "ldd", *programs], check=False).stdout  # it fails for a static program
    paths = sorted({*programs, *re.findall(r"(/\S+) \(0x", libraries)})
    (root / archive).unlink(missing_ok=True)  # it may be a hard link into another root file system
    pack = ["tar", "--create", "--dereference", "--hard-dereference", f"--file=/{archive}", *options, *paths]
    run(["chroot", str(root), *pack], timeout=120)


def _make_trees(root: Path) -> None:
    for name in REFERENCES:
        image = root / PLACE / name
        image.mkdir(parents=True)
        for place in _LINKED:
            _link(root / place, image / place)
        (image / "etc").mkdir()
        for place in _COPIED:
            run(["cp", "-a", str(root / "etc" / place), str(image / "etc" / place)])
    etcd = root / PLACE / "etcd"
    _replace(etcd / "usr/bin/sh" if (etcd / "bin").is_symlink() else etcd / "bin/sh", "bash")
    for program in ("etcd", "etcdctl"):
        (root / PLACE / "control-plane/usr/bin" / program).unlink()
    shutil.rmtree(etcd / "usr/lib/python3", ignore_errors=True)


def _link(source: Path, target: Path) -> None:
    target.parent.mkdir(parents=True, exist_ok=True)
    if source.is_symlink() or source.is_dir():
        run(["cp", "-al", str(source), str(target)], timeout=120)


def _replace(path: Path, points_at: str) -> None:
    path.unlink()
    path.symlink_to(points_at)
