"""Provide etcd and etcdctl on a host that has them only in a container image, and verify their version."""

from requorum.common.problems import Problem
from requorum.hosts import operations
from requorum.hosts.diagnosis.preflight.hosts import check_image_version, host_binary_note
from requorum.hosts.recovery import paths
from requorum.hosts.recovery.fixtures.cluster import Cluster
from requorum.hosts.recovery.host import Host
from requorum.hosts.recovery.roles import Role
from requorum.plugin.steps.step import note
from requorum.run.executor import Executor


def provide_tools(executor: Executor, host: Host, cluster: Cluster) -> None:
    """Extract etcd and etcdctl if they are in an image. A failure is only noted on a host that can do without them."""
    facts, extract = host.facts, operations.image_tools.extract_tools(host.facts)
    if (
        facts.has_data
        or cluster.diagnosis.restore
        or (facts.version_unconfirmed and needs_version_check(host, cluster))
    ):
        executor.apply(extract)
    elif error := executor.attempt(extract):
        note(f"etcd and etcdctl could not be extracted from the image, but are not needed now: {error}")


def check_extracted_version(host: Host, cluster: Cluster) -> list[Problem]:
    """Return a problem if the etcd that was extracted from the image does not suit the cluster. Otherwise note it."""
    joins = host.name in cluster.run.hosts(Role.INCOMING)
    restores = host.name in cluster.run.hosts(Role.RESTORED)
    facts = host.etcd.read_facts("versions")
    problems = check_image_version(facts, cluster.survivor.surveyed, joins=joins, restores=restores)
    if not problems:
        note(host_binary_note(facts) or f"The image {facts.image} contains etcd {facts.machine.etcd_version}.")
    return problems


def note_if_tested_without_image(host: Host) -> None:
    """Add a note if a test in a sandbox had to use the host's own etcd."""
    if host.file(paths.NO_TOOLS).exists:
        note("The image's etcd could not be extracted. The test used the host's etcd, which has the same version.")


def needs_version_check(host: Host, cluster: Cluster) -> bool:
    """Return whether etcd will be started here although the survey could not confirm its version or the survivor's."""
    unconfirmed, diagnosis = host.facts.version_unconfirmed, cluster.diagnosis
    if host.name == diagnosis.survivor or host.name in cluster.run.hosts(Role.RESTORED):
        return unconfirmed or host.facts.machine.tools_assumed
    return host.name in diagnosis.joiners and (unconfirmed or cluster.survivor.surveyed.version_unconfirmed)
