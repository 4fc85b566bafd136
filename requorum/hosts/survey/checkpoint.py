"""Record how far the cluster of the healthy hosts has come."""

from collections.abc import Iterable, Mapping
from datetime import datetime

from requorum.audit.journal.records import Checkpoint, CheckpointSource
from requorum.etcd.api.responses import Status, parse_status
from requorum.hosts.diagnosis.hazards.old_copies import as_voter
from requorum.hosts.facts.host import HostFacts
from requorum.hosts.facts.state.api import STATUS_COMMAND
from requorum.remote import Remote, harmless
from requorum.run.checkpoints import Serving, take_checkpoint


def take_hosts_checkpoint(
    source: CheckpointSource, began_at: datetime, reached: Iterable[HostFacts], remotes: Mapping[str, Remote]
) -> Checkpoint | None:
    def read_status(host: str) -> Status:
        return parse_status(remotes[host].run(harmless(STATUS_COMMAND)).stdout)

    serving = []
    for facts in reached:
        if facts.api.is_healthy and facts.api.status:
            serving.append(Serving(as_voter(facts), facts.api.status))
    return take_checkpoint(source, began_at, serving, read_status)
