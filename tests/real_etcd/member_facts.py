"""The facts of a real member on this machine."""

from requorum.hosts.facts.host import HostFacts
from tests.real_etcd.tail_cluster import Member
from tests.unit.builders import conf, facts, machine


def facts_of(member: Member) -> HostFacts:
    version = member.etcd.version
    versions = machine(0, etcd_version=version, etcdctl_version=version)
    return facts(0, machine=versions, conf=conf(0, ETCD_DATA_DIR=str(member.data)))
