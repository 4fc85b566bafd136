"""Put a member's deleted or misplaced files back into its directories."""

from __future__ import annotations

from requorum.changes.base import Change
from requorum.changes.put_back import PutBackCopy, PutBackOpenFiles
from requorum.facts.host import HostFacts
from requorum.facts.machine.process import Process
from requorum.facts.machine.system import BACKUP_PREFIX, COPY_PREFIX
from requorum.operations.etcd import stop


def put_back(facts: HostFacts, source: Process | str, run: str) -> list[Change]:
    """Copy the open files of a process, or the data in a directory. `run` names what is moved aside."""
    conf = facts.conf
    last = next((copy.data.last for copy in facts.nearby_data if copy.folder == source), None)
    aside = f"{COPY_PREFIX}{last[1]}-{run}" if last else f"{BACKUP_PREFIX}replaced-{run}"
    target = facts.name, conf.data_dir, conf.wal_dir, f"{conf.data_dir}/{aside}"
    if isinstance(source, Process):
        return [PutBackOpenFiles(*target, source.pid, source.started)]
    return [*stop(facts), PutBackCopy(*target, source.removesuffix("/wal"))]
