"""The state directory, which records every lab so that `down` can clean up after any failure.

A lab is recorded before anything is created. The names of all outside resources (bridge, network namespaces, cgroups)
are derived from its record.
"""

import contextlib
import fcntl
import json
import os
import shutil
from collections.abc import Iterator
from dataclasses import asdict, dataclass, fields
from pathlib import Path

from lab.errors import LabError
from lab.spec import ON_MASTERS, STACKED, Host, Spec, beside_of, hosts_of

# This lock is machine-wide, so that two state directories cannot assign the same network.
MACHINE_LOCK = Path("/run/lock/requorum-lab.lock")
WHOLE = "whole"
"""The name of the state that is saved when a lab is up."""


def base() -> Path:
    """Return the state directory of all labs: $REQUORUM_LAB_STATE, or /var/lib/requorum-lab."""
    return Path(os.environ.get("REQUORUM_LAB_STATE", "/var/lib/requorum-lab")).absolute()


def write_atomically(path: Path, text: str) -> None:
    """Write a file so that it has either the old or the new content, even after a crash."""
    new = path.with_name(path.name + ".new")
    with open(new, "w", encoding="utf-8") as stream:
        stream.write(text)
        stream.flush()
        os.fsync(stream.fileno())
    new.rename(path)


@contextlib.contextmanager
def locked(path: Path, what: str, *, wait: bool = True) -> Iterator[int]:
    """Hold an exclusive flock on `path`. With wait=False, raise LabError if another process holds it.

    Yields the file descriptor. A child that inherits it also holds the lock until it exits.
    """
    path.parent.mkdir(parents=True, exist_ok=True)
    with open(path, "a", encoding="utf-8") as stream:
        try:
            fcntl.flock(stream, fcntl.LOCK_EX | (0 if wait else fcntl.LOCK_NB))
        except BlockingIOError as error:
            raise LabError(f"{what} is in use by another process (lock: {path}); wait for it to finish") from error
        yield stream.fileno()


@dataclass(frozen=True, slots=True)
class Record:
    """The stored record of one lab, from which all its paths and resource names are derived.

    Attributes:
        spec: the lab's specification.
        network: the N of 10.213.N.0/24, unique on this machine.
        root: path of the shared root file system.
    """

    spec: Spec
    network: int
    root: str

    @property
    def directory(self) -> Path:
        """The directory of this lab's files."""
        return directory_of(self.spec.name)

    @property
    def hosts(self) -> tuple[Host, ...]:
        """The etcd hosts, in order."""
        return hosts_of(self.spec, self.network)

    @property
    def beside(self) -> tuple[Host, ...]:
        """The client-only hosts, in order."""
        return beside_of(self.spec, self.network)

    @property
    def machines(self) -> tuple[Host, ...]:
        """All hosts: etcd hosts first, then client-only hosts."""
        return (*self.hosts, *self.beside)

    @property
    def masters(self) -> tuple[Host, ...]:
        """The hosts that are OpenShift masters."""
        if self.spec.kubernetes:
            return ()
        return self.hosts if self.spec.topology in ON_MASTERS else self.beside[: self.spec.masters]

    @property
    def control_planes(self) -> tuple[Host, ...]:
        """The hosts that run a real Kubernetes control plane."""
        if not self.spec.kubernetes:
            return ()
        return self.hosts if self.spec.topology in STACKED else self.beside

    @property
    def workers(self) -> tuple[Host, ...]:
        """The Kubernetes nodes without a control plane."""
        return self.beside[: self.spec.workers]

    @property
    def kubelets(self) -> tuple[Host, ...]:
        """All Kubernetes nodes."""
        return (*self.control_planes, *self.workers)

    @property
    def with_flannel(self) -> tuple[Host, ...]:
        """The hosts that run flanneld."""
        return (self.beside or self.hosts) if self.spec.flannel else ()

    @property
    def bridge(self) -> str:
        """The name of the lab's bridge."""
        return f"rqlab{self.network}"

    @property
    def gateway(self) -> str:
        """This machine's address on the bridge."""
        return f"10.213.{self.network}.1"

    @property
    def backups(self) -> Path:
        """The directory on this machine with the backups of a cluster that has a past."""
        return self.directory / "backups"

    def saved_state(self, name: str) -> Path:
        """Return the directory of a saved state."""
        return self.directory / "states" / name

    def host_directory(self, host: Host) -> Path:
        """Return the host's directory, which contains its `disk` and its `console.log`."""
        return self.directory / "hosts" / host.short

    def disk(self, host: Host) -> Path:
        """Return the directory of the host's disk. It is a separate file system if the spec sets a disk size."""
        return self.host_directory(host) / "disk"

    def upper(self, host: Host) -> Path:
        """Return the host's writable layer over the shared root file system."""
        return self.disk(host) / "upper"

    def image_store(self, host: Host) -> Path:
        """Return a control plane host's /var/lib/containerd. It is outside `upper`, because overlays do not nest."""
        return self.host_directory(host) / "containerd"

    def save(self) -> None:
        """Write the record. Call this before creating anything that it describes."""
        self.directory.mkdir(parents=True, exist_ok=True)
        write_atomically(self.directory / "lab.json", json.dumps(asdict(self), indent=1) + "\n")


def directory_of(name: str) -> Path:
    """Return the directory of the lab `name`."""
    return base() / "labs" / name


def load(name: str) -> Record:
    """Read a lab's record. Raises LabError if there is no such lab."""
    path = directory_of(name) / "lab.json"
    try:
        raw = json.loads(path.read_text(encoding="utf-8"))
    except FileNotFoundError as error:
        known = ", ".join(all_names()) or "none"
        raise LabError(f"there is no lab {name!r} (labs here: {known}); run: python -m lab up --name {name}") from error
    except ValueError as error:
        raise LabError(f"{path} is not readable as JSON: {error}") from error
    if unknown := raw["spec"].keys() - {field.name for field in fields(Spec)}:
        raise LabError(f"the lab {name!r} was made by another version of this program: {path} has {sorted(unknown)}")
    return Record(spec=Spec(**raw["spec"]), network=int(raw["network"]), root=str(raw["root"]))


def networks() -> set[int]:
    """Return the network numbers of all recorded labs, including labs created by another version."""
    numbers = set()
    for name in all_names():
        with contextlib.suppress(FileNotFoundError):  # just taken down
            numbers.add(int(json.loads((directory_of(name) / "lab.json").read_text(encoding="utf-8"))["network"]))
    return numbers


def forget_unmade(name: str) -> bool:
    """Remove the directory of a lab that was killed before its record was written. Return whether there was one."""
    directory = directory_of(name)
    if not directory.is_dir() or (directory / "lab.json").exists():
        return False
    with locked(directory / "lock", f"the lab {name!r}", wait=False):
        shutil.rmtree(directory)
    return True


@contextlib.contextmanager
def forgotten_if_refused(name: str) -> Iterator[None]:
    """Remove the lab's directory if LabError is raised before its record is written. The caller must hold its lock."""
    try:
        yield
    except LabError:
        if not (directory_of(name) / "lab.json").exists():
            shutil.rmtree(directory_of(name))
        raise


def all_names() -> list[str]:
    """Return the names of the labs in this state directory."""
    return sorted(path.parent.name for path in (base() / "labs").glob("*/lab.json"))
