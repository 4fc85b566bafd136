"""Facts of a host whose etcd runs in a plain container."""

from dataclasses import replace

from requorum.hosts.launchers.facts.runtime import RuntimeFacts
from requorum.hosts.runtimes.registry import runtime_for
from tests.unit.hosts.diagnosis.observed_members import DOCKER, observed


def in_container(facts, launcher=DOCKER, version="3.5.16", **state):
    facts = observed(facts, launcher)
    path = f"{facts.conf.data_dir}/proxy"
    runtime = RuntimeFacts("data-only", "docker.service", container="etcd", image="etcd", data_fence=path, **state)
    unit = replace(facts.unit, runtime=runtime, advisor=runtime_for(runtime))
    return replace(facts, unit=unit, machine=replace(facts.machine, etcd_version=version))
