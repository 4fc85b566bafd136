"""Keep each Kubernetes cluster that kubeadm has built, so that the next lab of the same shape only has to boot.

Certificates and etcd's member list contain addresses, so a cluster is reused only on the same network.
"""

from __future__ import annotations

import hashlib
import shutil
import time
from dataclasses import replace
from pathlib import Path

from lab import copies, kubernetes_programs, state, workloads
from lab.state import WHOLE, Record

RECIPE = 1
"""Increment this when a change to the lab changes what is on a host of such a cluster."""
MAX_AGE = 30 * 24 * 3600
"""Seconds until a cluster is built again. kubeadm's certificates expire after a year."""


def path_of(record: Record) -> Path:
    """Return the directory of the cluster that suits a lab, built or not."""
    shape = repr((RECIPE, replace(record.spec, name="", disk_mib=0, members=record.spec.etcd_hosts)))
    if record.spec.topology == "statefulset":
        shape += workloads.describe_recipe(record)
    programs = kubernetes_programs.path_of(record.root, record.spec.kubernetes)
    return programs / f"cluster-{record.network}-{hashlib.sha256(shape.encode()).hexdigest()[:12]}"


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
