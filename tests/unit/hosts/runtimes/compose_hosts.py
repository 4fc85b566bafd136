"""Facts of a host whose etcd is a Compose service."""

from dataclasses import replace

from requorum.etcd.config.compose.project import Project, Rendered
from requorum.etcd.config.compose.source import ComposeSource
from requorum.hosts.facts.host import HostFacts
from requorum.hosts.runtimes.registry import parse_unit
from tests.unit.builders import data, emptied, facts

FILE = "/srv/db/compose.yaml"
SOURCE = ComposeSource(Project("db", "etcd", "/srv/db", (FILE,)), Rendered("etcd", "db-etcd-1"))
STOPPED = """Runtime=compose docker.service
Image=etcd
Container=db-etcd-1
LoadState=loaded
ActiveState=inactive
SubState=dead
UnitFileState=enabled
FragmentPath=
DropInPaths=
"""


def host(state: str, *, flag: str = "", has_data: bool = True) -> HostFacts:
    conf = SOURCE.parse({FILE: f"services:\n  etcd:\n    command: etcd --data-dir=/data {flag}\n"})
    base = facts(0, data=data(0)) if has_data else emptied(0)
    return replace(base, conf=conf, unit=parse_unit(STOPPED + state.replace(" ", "\n")), processes=())
