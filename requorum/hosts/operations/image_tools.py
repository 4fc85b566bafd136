"""Extract etcd and etcdctl from a container image. The host may have no binaries of its own, or other versions."""

from requorum.hosts.facts.host import HostFacts
from requorum.hosts.runtimes.registry import runtime_of
from requorum.run.change import Change


def extract_tools(facts: HostFacts) -> list[Change]:
    """Copy the binaries to the host, so that the data can be read and the version determined while no container runs."""
    extract = runtime_of(facts).extract_tools(facts)
    return [extract] if extract else []


def remove_tools(facts: HostFacts) -> list[Change]:
    """Remove the extracted binaries, and what an interrupted snapshot has left in the data directory."""
    return runtime_of(facts).remove_tools(facts)
