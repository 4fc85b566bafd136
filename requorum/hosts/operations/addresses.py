"""Move a member to the address that its host has now."""

from collections.abc import Iterable
from dataclasses import replace

from requorum.hosts.diagnosis.addresses import new_settings
from requorum.hosts.facts.host import HostFacts
from requorum.hosts.operations.etcd import change_settings
from requorum.run.change import Change


def write_new_address(facts: HostFacts, cluster: Iterable[HostFacts]) -> list[Change]:
    """Replace the old addresses in a moved host's settings. `cluster` has the etcd hosts as surveyed."""
    written = replace(facts, conf=facts.conf.source.parse(facts.conf.texts))
    changes = change_settings(written, new_settings(written, cluster))
    # With only its listen URLs edited, the host would look like one behind NAT to a resumed run.
    advertised = written.conf.settings.get("initial-advertise-peer-urls")
    return sorted(changes, key=lambda change: advertised is None or change.writes != advertised.path)
