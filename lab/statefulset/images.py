"""The image of each flavour. The fakes of Bitnami's are built on first use, from the lab's root file system."""

import hashlib
import re
import tempfile
from pathlib import Path

from lab import kubernetes_programs, state, workloads
from lab.cluster import Lab
from lab.shell import run
from lab.spec import ALL_PROGRAMS
from lab.statefulset.bitnami import HOME, SCRIPTS, USER

_FAKE = Path(__file__).with_name("fake_bitnami")
_PACKAGES = ("bash", "coreutils", "dash", "diffutils", "findutils", "grep", "gzip", "hostname", "procps", "sed", "tar")
_OTHER_PROGRAMS = {"bin/bash": "bash", "bin/sh": "dash", "usr/bin/awk": "mawk", "usr/bin/getent": "getent"}


def provide(lab: Lab, flavour: str) -> str:
    """Make sure that every node has the image of a flavour, and return its reference."""
    record = lab.record
    if flavour == "plain":
        tags = kubernetes_programs.tags(kubernetes_programs.path_of(record.root, record.spec.kubernetes))
        return f"{kubernetes_programs.REPOSITORY}/etcd:{tags['etcd']}"
    scripts = fake_scripts(flavour)
    digest = hashlib.sha256(b"".join(path.read_bytes() for path in scripts.values())).hexdigest()
    reference = f"lab.invalid/bitnami/etcd:fake-{flavour}-{digest[:12]}"
    install(lab, reference, scripts)
    return reference


def install(lab: Lab, reference: str, scripts: dict[str, Path]) -> None:
    """Build an image of etcd, bash, the GNU tools and `scripts` on each running node that lacks it."""
    with state.locked(lab.record.directory / "images.lock", "the lab's images"):
        for node in filter(lab.is_on, lab.record.kubelets):
            if reference in lab.run(node, "ctr -n k8s.io images list -q").stdout.split():
                continue
            with tempfile.NamedTemporaryFile(dir=lab.record.directory) as archive:
                write_archive(lab, Path(archive.name), reference, scripts)
                workloads.import_image(lab, node, Path(archive.name))


def write_archive(lab: Lab, path: Path, reference: str, scripts: dict[str, Path]) -> None:
    """Write that image as an archive for Docker or containerd."""
    with tempfile.TemporaryDirectory() as directory:
        # As in the image, the data directory belongs to root, and etcd's user writes to it through root's group.
        Path(directory).chmod(0o775)
        kubernetes_programs.write_image(
            path,
            reference,
            {**_programs(Path(lab.record.root)), "/bitnami/etcd/data": Path(directory), **scripts},
            [f"{SCRIPTS}/run.sh"],
            Entrypoint=[f"{SCRIPTS}/entrypoint.sh"],
            Env=[f"PATH={HOME}/bin:/usr/bin:/bin", "HOME=/", "BITNAMI_APP_NAME=etcd"],
            User=str(USER),
            WorkingDir=HOME,
        )


def fake_scripts(flavour: str) -> dict[str, Path]:
    sources = {name: name for name in ("common.sh", "entrypoint.sh", "healthcheck.sh", "run.sh")}
    if flavour == "bitnami-old":
        sources |= {"setup.sh": "setup_old.sh", "prestop.sh": "prestop.sh"}
    else:
        sources |= {"setup.sh": "setup_new.sh"}
    return {f"{SCRIPTS}/{name}": _FAKE / source for name, source in sources.items()}


def _programs(root: Path) -> dict[str, Path]:
    """Return the source of each program and library, by its path in the image."""
    listing = run(["chroot", str(root), "dpkg-query", "--listfiles", *_PACKAGES]).stdout
    sources = {path: path for path in listing.splitlines() if path.startswith("/usr/bin/")}
    for path, name in _OTHER_PROGRAMS.items():
        sources[path] = f"/usr/bin/{name}"
    for name in ALL_PROGRAMS:
        sources[f"{HOME}/bin/{name}"] = f"/usr/bin/{name}"
    # ldd fails for the programs that are scripts.
    linked = run(["chroot", str(root), "ldd", *sources.values()], check=False).stdout
    for library in re.findall(r"(/\S+) \(0x", linked):
        sources[library] = library
    return {path: root / source.lstrip("/") for path, source in sources.items()}
