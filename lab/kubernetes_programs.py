"""Fetch Kubernetes from conda-forge, and build its container images without a registry.

The result is built once for each root file system and version. It has a `layer`, which control plane hosts see above
the root file system, and `images`. As upstream, the images have no shell, and the hosts have no etcd programs.
"""

import hashlib
import io
import json
import shutil
import tarfile
import tempfile
from collections.abc import Mapping, Sequence
from pathlib import Path

from lab import binaries, state
from lab.shell import run
from lab.spec import ALL_PROGRAMS, PROGRAMS

REPOSITORY = "lab.invalid/k8s"
PAUSE_TAGS = {"1.29": "3.9", "1.34": "3.10.1"}
"""The tag of the sandbox image that each version of kubeadm expects."""
ETCDCTL = "/usr/libexec/lab/etcdctl"
"""The lab's own etcdctl on a control plane host. It is in no PATH, so Requorum does not find it."""
RECIPE = 2
"""Increment this when the code below changes what it builds."""

_HOST_PROGRAMS = ("kubelet", "kubeadm", "kubectl")
_COMPONENTS = ("kube-apiserver", "kube-controller-manager", "kube-scheduler")
_LIBRARIES = (
    "lib64/ld-linux-x86-64.so.2",
    *(f"lib/x86_64-linux-gnu/{name}" for name in ("libc.so.6", "libdl.so.2", "libpthread.so.0", "libresolv.so.2")),
)


def path_of(root: str | Path, version: str) -> Path:
    """Return the directory of a Kubernetes version for a root file system, built or not."""
    return state.base() / f"kubernetes-{version}-{RECIPE}-{Path(root).name.rpartition('-')[2]}"


def tags(directory: Path) -> dict[str, str]:
    """Return the tag of each image in a built directory, by image name."""
    tag_of_image: dict[str, str] = json.loads((directory / "tags.json").read_text(encoding="utf-8"))
    return tag_of_image


def build(root: Path, version: str) -> Path:
    """Fetch a Kubernetes version and build its images unless they exist, and return their directory.

    Raises:
        LabError: micromamba failed.
    """
    target = path_of(root, version)
    if target.is_dir():
        return target
    with state.locked(state.base() / "kubernetes.lock", "the fetched Kubernetes versions"):
        if not target.is_dir():
            with tempfile.TemporaryDirectory(prefix=".kubernetes-", dir=state.base()) as name:
                wanted = [f"kubernetes-{part}={version}" for part in ("server", "node", "client")]
                part = Path(name) / "built"
                _assemble(root, binaries.unpack_conda_forge(wanted, Path(name)), PAUSE_TAGS[version], part)
                part.rename(target)
    return target


def _assemble(root: Path, fetched: Path, pause_tag: str, target: Path) -> None:
    installed = {f"usr/bin/{name}": fetched / name for name in _HOST_PROGRAMS}
    for path, source in {**installed, ETCDCTL.lstrip("/"): root / "usr/bin/etcdctl"}.items():
        (target / "layer" / path).parent.mkdir(parents=True, exist_ok=True)
        shutil.copy(source, target / "layer" / path)
    version = run([str(fetched / "kubeadm"), "version", "--output=short"]).stdout.strip()
    etcd_version = run(["chroot", str(root), "/usr/bin/etcd", "--version"]).stdout.split()[2]
    # Some of Kubernetes' etcd 3.5 images have no etcdutl either. Later ones have it.
    names = PROGRAMS if etcd_version.startswith("3.5.") else ALL_PROGRAMS
    etcd = [program for name in names if (program := root / "usr/bin" / name).exists()]
    images = {
        "pause": (pause_tag, [root / "usr/bin/sleep"], ["sleep", "infinity"]),
        "etcd": (f"{etcd_version}-0", etcd, ["etcd"]),
        **{name: (version, [fetched / name], [name]) for name in _COMPONENTS},
    }
    (target / "images").mkdir()
    for name, (tag, programs, command) in images.items():
        files = {f"usr/local/bin/{program.name}": program for program in programs}
        files |= {library: root / library for library in _LIBRARIES}
        write_image(target / f"images/{name}.tar", f"{REPOSITORY}/{name}:{tag}", files, command)
    (target / "tags.json").write_text(json.dumps({name: image[0] for name, image in images.items()}), encoding="utf-8")


def write_image(
    path: Path, reference: str, files: Mapping[str, Path], command: Sequence[str], **settings: object
) -> None:
    """Write a Docker archive with one layer.

    `files` maps each path in the image to its source. `settings` are further fields of its configuration, such as `User`.
    """
    buffer = io.BytesIO()
    with tarfile.open(fileobj=buffer, mode="w", dereference=True) as layer:
        for name, mode in (("etc", 0o755), ("tmp", 0o1777)):
            directory = tarfile.TarInfo(name)
            directory.type, directory.mode = tarfile.DIRTYPE, mode
            layer.addfile(directory)
        for name, source in files.items():
            layer.add(source, name)
    content = buffer.getvalue()
    config = {
        "architecture": "amd64",
        "os": "linux",
        "config": {"Env": ["PATH=/usr/local/bin"], "Cmd": list(command), **settings},
        "rootfs": {"type": "layers", "diff_ids": [f"sha256:{hashlib.sha256(content).hexdigest()}"]},
    }
    manifest = [{"Config": "config.json", "RepoTags": [reference], "Layers": ["layer.tar"]}]
    members = {"manifest.json": json.dumps(manifest).encode(), "config.json": json.dumps(config).encode()}
    with tarfile.open(path, "w") as archive:
        for name, data in {**members, "layer.tar": content}.items():
            member = tarfile.TarInfo(name)
            member.size = len(data)
            archive.addfile(member, io.BytesIO(data))
