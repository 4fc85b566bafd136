"""Facts of a host with a given unit."""

from dataclasses import replace

from requorum.hosts.facts.host import HostFacts
from requorum.hosts.launchers.facts.runtime import RuntimeFacts
from tests.unit.builders import facts
from tests.unit.etcd.units import parsed

UNIT = "kv.service"


def host_with(texts: dict[str, str], version: str = "3.3.15") -> HostFacts:
    host, conf = facts(0), parsed(texts, version if "ETCD_CONFIG_FILE" not in str(texts) else "3.5.16")
    assert conf.launch is not None
    runtime = RuntimeFacts(kind="container" if conf.launch.image else "service", unit=UNIT)
    return replace(host, conf=conf, unit=replace(host.unit, runtime=runtime))
