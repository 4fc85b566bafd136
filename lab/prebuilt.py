"""Keep each cluster that is slow to build, so that the next lab of the same shape only has to boot.

Those are the clusters with Kubernetes or with a past.
Certificates and etcd's member list contain addresses, so a cluster is reused only on the same network.
"""

import hashlib
import shutil
import time
from dataclasses import replace
from pathlib import Path

from lab import copies, kubernetes_programs, state, workloads
from lab.spec import Spec
from lab.state import WHOLE, Record

RECIPE = 2
"""Increment this when a change to the lab changes what is on a host of such a cluster."""
MAX_AGE = 30 * 24 * 3600
"""Seconds until a cluster is built again. kubeadm's certificates expire after a year."""


def applies_to(spec: Spec) -> bool:
    """Return whether such a cluster is kept."""
    return bool(spec.kubernetes) or spec.past


def networks_of(spec: Spec, root: Path, among: range) -> list[int]:
    """Return these network numbers in the order in which a lab prefers them.

    A lab with a past prefers a network on which it has been built, and then one that a plain lab is unlikely to take.
    """
    if not spec.has_past_on_hosts:
        return list(among)
    built = [number for number in among if path_of(Record(spec, number, str(root))).exists()]
    return built + [number for number in among if number > 50]


def path_of(record: Record) -> Path:
    """Return the directory of the cluster that suits a lab, built or not."""
    spec = record.spec
    shape = repr((RECIPE, replace(spec, name="", disk_mib=0, members=spec.etcd_hosts, past=spec.has_past_on_hosts)))
    if record.spec.topology == "statefulset":
        shape += workloads.describe_recipe(record)
    directory = Path(f"{record.root}.clusters")
    if spec.kubernetes:
        directory = kubernetes_programs.path_of(record.root, spec.kubernetes)
    return directory / f"cluster-{record.network}-{hashlib.sha256(shape.encode()).hexdigest()[:12]}"


def keep(record: Record) -> None:
    """Keep a lab's secrets and its saved state `whole`."""
    target = path_of(record)
    part = target.with_suffix(".part")
    for stale in (part, target):
        shutil.rmtree(stale, ignore_errors=True)
    copies.linked(record.saved_state(WHOLE), part / WHOLE)  # a saved state is replaced, never modified
    shutil.copytree(record.directory / "secrets", part / "secrets")
    state.write_atomically(part / "built", f"{int(time.time())}\n")
    part.rename(target)


def adopt(record: Record) -> bool:
    """Give a new lab the secrets and the state `whole` of a kept cluster. Return False if none is recent enough."""
    source = path_of(record)
    try:
        age = time.time() - int((source / "built").read_text(encoding="utf-8"))
    except FileNotFoundError:
        return False
    if not 0 <= age < MAX_AGE:
        return False
    copies.linked(source / WHOLE, record.saved_state(WHOLE))
    shutil.copytree(source / "secrets", record.directory / "secrets")
    return True
