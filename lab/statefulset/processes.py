"""Find and signal the processes of etcd's container from this machine, without the kubelet and its hooks."""

import os
import re
import signal
from contextlib import suppress
from pathlib import Path

from lab import cgroups, machine
from lab.cluster import Lab
from lab.statefulset.namespace import Document


def find(lab: Lab, pod: Document) -> list[int]:
    """Return the processes in the container `etcd` of a scheduled pod."""
    node = lab.host(pod["spec"]["nodeName"])
    # Only this container mounts its termination log.
    log = f"/pods/{pod['metadata']['uid']}/containers/etcd/"
    return [pid for pid in cgroups.pids(machine.group(lab.record, node)) if log in _read(pid, "mountinfo")]


def send(pids: list[int], number: signal.Signals) -> None:
    """Send a signal to those of the processes that still exist."""
    for pid in pids:
        with suppress(ProcessLookupError):
            os.kill(pid, number)


def is_in_start_script(lab: Lab, pod: Document) -> bool:
    """Return whether Bitnami's entrypoint still runs. Any etcd that answers meanwhile is about to be stopped."""
    return any(re.search(r"/(entrypoint|run)\.sh", _read(pid, "cmdline")) for pid in find(lab, pod))


def _read(pid: int, name: str) -> str:
    try:
        return Path(f"/proc/{pid}/{name}").read_text(encoding="utf-8", errors="replace")
    except OSError:  # the process has ended
        return ""
