"""Put a member's deleted or misplaced files back into its directories."""

from __future__ import annotations

from requorum.changes.base import Change
from requorum.changes.put_back import PutBackCopy, PutBackOpenFiles
from requorum.facts.host import HostFacts
from requorum.facts.machine import BACKUP_PREFIX
from requorum.facts.process import Process
from requorum.operations.etcd import stop


def put_back(facts: HostFacts, source: Process | str, run: str) -> list[Change]:
    """Copy the open files of a process, or the data in a directory. `run` names what is moved aside."""
    conf = facts.conf
    target = facts.name, conf.data_dir, conf.wal_dir, f"{conf.data_dir}/{BACKUP_PREFIX}replaced-{run}"
    if isinstance(source, Process):
        return [PutBackOpenFiles(*target, source.pid, source.started)]
    return [*stop(facts), PutBackCopy(*target, source.removesuffix("/wal"))]
