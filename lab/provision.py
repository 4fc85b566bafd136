"""Write a host's own files to its disk, which is the upper layer over the shared root file system."""

import os
import shutil
import stat
import uuid
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

from lab import (
    authority,
    copies,
    docker,
    flannel,
    images,
    kubelet,
    layout_files,
    layouts,
    masters,
    pki,
    pods,
    rhel7,
    runtimes,
    standins,
)
from lab.docker import File, Link
from lab.errors import LabError
from lab.spec import ALL_PROGRAMS, IN_CONTAINERS, WITH_ENGINE, Host
from lab.state import WHOLE, Record

PACKAGE_UNIT = f"{layouts.PACKAGE_UNITS}/etcd.service"


@dataclass(frozen=True, slots=True)
class Disk:
    """The writable layer `upper` over `lower`. Files get their owner and mode explicitly."""

    lower: Path
    upper: Path

    def directory(self, path: str, mode: int | None = None, owner: tuple[int, int] | None = None) -> Path:
        """Create a directory. Mode and owner default to those in the lower layer, which this directory hides."""
        target = self.upper / path
        if not target.is_dir():
            if path not in ("", "."):
                self.directory(os.path.dirname(path))
            target.mkdir()
            below = self.lower / path
            if below.is_dir():
                seen = below.stat()
                os.chown(target, seen.st_uid, seen.st_gid)
                target.chmod(seen.st_mode & 0o7777)
        if owner is not None:
            os.chown(target, *owner)
        if mode is not None:
            target.chmod(mode)
        return target

    def write(self, path: str, content: str | bytes, mode: int = 0o644, owner: tuple[int, int] = (0, 0)) -> None:
        """Write a file, creating its parent directories."""
        self.directory(os.path.dirname(path))
        target = self.upper / path
        target.write_bytes(content.encode() if isinstance(content, str) else content)
        os.chown(target, *owner)
        target.chmod(mode)

    def link(self, path: str, points_at: str) -> None:
        """Create a symbolic link and its parent directories."""
        self.directory(os.path.dirname(path))
        (self.upper / path).symlink_to(points_at)

    def hide(self, path: str) -> None:
        """Hide a file of the lower layer with a whiteout (a character device 0:0)."""
        self.directory(os.path.dirname(path))
        os.mknod(self.upper / path, stat.S_IFCHR, os.makedev(0, 0))

    def resolve(self, absolute: str) -> str:
        """Return the relative path at which to write a file. An upper directory `lib` would hide a symlink to usr/lib."""
        path = absolute.lstrip("/")
        return f"usr/{path}" if path.startswith("lib/") and (self.lower / "lib").is_symlink() else path

    def owner_of(self, user: str) -> tuple[int, int]:
        """Return the UID and GID of a user in the lower layer."""
        for line in (self.lower / "etc/passwd").read_text(encoding="utf-8").splitlines():
            fields = line.split(":")
            if fields[0] == user:
                return int(fields[2]), int(fields[3])
        raise LabError(f"there is no user {user} in {self.lower}/etc/passwd; remove that directory and build again")


def provision(record: Record, host: Host, secrets: Path, *, certificates: bool = True) -> None:
    """Reset the host's disk to a fresh installation without etcd data.

    Args:
        record: the lab.
        host: the host, which must be powered off.
        secrets: where `pki.make_all` has put keys and certificates.
        certificates: if false, install neither etcd's certificates nor the CA, as on a brand-new host.
    """
    spec = record.spec
    upper = record.upper(host)
    if upper.exists():
        shutil.rmtree(upper)
    upper.mkdir(parents=True)
    disk = Disk(Path(record.root), upper)
    disk.directory(".", 0o755, (0, 0))
    is_member = host in record.hosts
    has_kubelet = host in record.kubelets
    if not is_member or has_kubelet:
        disk.hide(disk.resolve(PACKAGE_UNIT))
    if spec.kubernetes and not has_kubelet:
        disk.hide("etc/systemd/system/multi-user.target.wants/containerd.service")
    disk.write("etc/hostname", f"{host.name}\n")
    disk.write("etc/machine-id", f"{uuid.uuid4().hex}\n", 0o444)
    names = "".join(f"{machine.address} {machine.name} {machine.short}\n" for machine in record.machines)
    if has_kubelet:
        names += f"{record.control_planes[0].address} {kubelet.ENDPOINT}\n"
    disk.write("etc/hosts", f"127.0.0.1 localhost\n::1 localhost ip6-localhost\n{names}")
    _ssh(record, host, secrets, disk)
    if is_member:
        disk.directory("backup", 0o700, (0, 0))
    if is_member and has_kubelet:
        disk.directory("var/lib/etcd", 0o700, (0, 0))
    elif is_member:
        _install(record, host, disk)
        _etcd(record, host, secrets, disk, certificates=certificates)
    for file in (kubelet.files if has_kubelet else _openshift)(record, host, secrets):
        if isinstance(file, Link):
            disk.link(file.path, file.points_at)
        else:
            disk.write(file.path, file.content, file.mode)
    for file in rhel7.files() if spec.rhel7 else ():
        disk.write(file.path, file.content, file.mode)
    if storage := docker.STORAGE.get(spec.topology):
        disk.directory(storage)  # it must exist before it is bound
    if spec.topology in ("static-pod", *WITH_ENGINE) or has_kubelet or not is_member:  # only an image has etcd
        for program in ALL_PROGRAMS:
            disk.hide(f"usr/bin/{program}")


def reprovision(record: Record, host: Host, secrets: Path, *, certificates: bool = True) -> None:
    """Like `provision`, for a lab that is up. A control plane host gets the files that kubeadm had given it."""
    if host not in record.kubelets:
        provision(record, host, secrets, certificates=certificates)
        return
    copies.restore_host(record, host, record.saved_state(WHOLE))
    if host in record.hosts:
        empty_data(record, host)
        if not certificates:
            shutil.rmtree(record.upper(host) / "etc/kubernetes/pki/etcd")


def _ssh(record: Record, host: Host, secrets: Path, disk: Disk) -> None:
    spec = record.spec
    own = secrets / host.short
    disk.write("etc/ssh/ssh_host_ed25519_key", (own / "ssh_host_ed25519_key").read_bytes(), 0o600)
    disk.write("etc/ssh/ssh_host_ed25519_key.pub", (own / "ssh_host_ed25519_key.pub").read_bytes())
    root_login = "prohibit-password" if spec.user == "root" else "no"
    disk.write("etc/ssh/sshd_config.d/lab.conf", f"Port {spec.ssh_port}\nPermitRootLogin {root_login}\n")
    home = "root" if spec.user == "root" else f"home/{spec.user}"
    owner = disk.owner_of(spec.user)
    disk.directory(f"{home}/.ssh", 0o700, owner)
    disk.write(f"{home}/.ssh/authorized_keys", (secrets / "id_ed25519.pub").read_bytes(), 0o600, owner)


def _install(record: Record, host: Host, disk: Disk) -> None:
    """Put etcd's programs, unit and settings where the host's layout has them, and hide what it lacks of the package."""
    spec, layout = record.spec, host.layout
    for path, text in layout_files.files(spec, record.hosts, host).items():
        disk.write(disk.resolve(path), text, 0o755 if text.startswith("#!") else 0o644)
    if layout.unit_file != PACKAGE_UNIT:
        disk.hide(disk.resolve(PACKAGE_UNIT))
    if layout.programs != layouts.PACKAGE_PROGRAMS:
        for program in ALL_PROGRAMS:
            packaged = disk.lower / "usr/bin" / program
            if packaged.exists():
                disk.write(disk.resolve(f"{layout.programs}/{program}"), packaged.read_bytes(), 0o755)
                disk.hide(f"usr/bin/{program}")
    runtime = runtimes.of(spec, host)
    if runtime.wants and spec.topology != "container":  # `docker.files` has that link
        disk.link(runtime.wants, runtime.wants_points_at)
    if spec.topology in layouts.OF_TOPOLOGY:
        disk.hide("etc/init.d/etcd")
    if spec.topology in WITH_ENGINE:
        wants = "etc/systemd/system/multi-user.target.wants"
        disk.link(f"{wants}/{os.path.basename(images.FIRST_BOOT)}", images.FIRST_BOOT)
    if host.layout_name == "debian":
        disk.link("etc/systemd/system/etcd2.service", PACKAGE_UNIT)  # the package's alias


def _etcd(record: Record, host: Host, secrets: Path, disk: Disk, *, certificates: bool) -> None:
    spec = record.spec
    # In a container, etcd runs as root.
    etcd = (0, 0) if spec.topology in IN_CONTAINERS else disk.owner_of(host.layout.user)
    own = secrets / host.short
    if tls := host.certificates:
        disk.directory(disk.resolve(os.path.dirname(tls.ca)), 0o700, etcd)
        if certificates:
            disk.write(disk.resolve(tls.ca), pki.bundle_of(secrets / "ca"), 0o600, etcd)
        sources = {tls.server: own / "server.crt", tls.server_key: own / "server.key"}
        sources |= {tls.peer: own / "peer.crt", tls.peer_key: own / "peer.key"}
        for path, source in sources.items() if certificates else ():
            disk.write(disk.resolve(path), source.read_bytes(), 0o600, etcd)
    if certificates and host.layout_name == layouts.DEFAULT:
        # Only the first host has the CA. On the others the installer leaves an empty directory.
        disk.directory("etc/etcd/ca", 0o700, (0, 0))
        if host.index == 0:
            config = rhel7.programs() / rhel7.OPENSSL_CONFIG if spec.rhel7 else disk.lower / "etc/ssl/openssl.cnf"
            for file in authority.files(secrets, record.hosts, config.read_text(encoding="utf-8")):
                if file.content is None:
                    disk.directory(file.path, file.mode, (0, 0))
                else:
                    disk.write(file.path, file.content, file.mode)
    if host.layout.volume:  # the container engine creates it
        disk.hide("var/lib/etcd")
        return
    disk.directory("var/lib/etcd", 0o700, etcd)
    disk.directory(spec.data_dir.strip("/"), 0o700, etcd)


def _openshift(record: Record, host: Host, secrets: Path) -> Iterator[File | Link]:
    """Yield the files that the topology needs in addition to sshd and etcd."""
    topology = record.spec.topology
    if host in record.with_flannel:
        yield from flannel.files(record, host, secrets)
    if host in record.beside and host in record.masters:
        yield from masters.files(record, host, secrets)
        yield from masters.unit_files()
        yield from masters.scripts()
    if topology in ("external", *layouts.OF_TOPOLOGY):
        return
    yield File("etc/profile.d/etcdctl.sh", standins.text("etcdctl.sh"), 0o755)
    if topology == "container":
        yield from docker.files()
        return
    yield from masters.files(record, host, secrets)
    if topology == "colocated":
        yield from masters.unit_files()
        return
    yield from docker.fake_files()
    yield from pods.files(host, secrets)
    yield from masters.scripts()


def empty_data(record: Record, host: Host) -> None:
    """Empty etcd's data directory on a powered-off host. The directory itself stays."""
    directory = record.upper(host) / record.spec.data_dir_of(host).strip("/")
    for path in directory.iterdir():
        if path.is_dir() and not path.is_symlink():
            shutil.rmtree(path)
        else:
            path.unlink()
