"""Could the cluster be recovered if it lost quorum today? These checks change nothing and can run every day."""

from requorum.api import ALWAYS, ANSWERS, Cluster, Host, Role, note_each, precondition, require, skip, step
from requorum.internal import (
    check_backup_not_shared,
    check_compatible,
    check_data_directory,
    check_host,
    check_lasting,
    check_launcher_scripts,
    describe_left_out,
    describe_volatile,
    preflight,
    requirement_notes,
    try_requirements,
    unknown_version_notes,
)


@step(20, "The host could be recovered", on=Role.REACHED, when=ALWAYS, parallel=True)
def test_could_be_changed(host: Host, cluster: Cluster) -> None:
    """A recovery needs root, etcdctl, settings that it can edit, a sandbox, and room for twice the data."""
    with precondition("the host can be changed safely"):
        problems = check_host(host.facts, cluster.backup.directory, fetches=bool(cluster.run.inventory.backup.fetch))
        problems += check_backup_not_shared(host.facts, cluster.reached, cluster.backup.directory)
        # These stop only a recovery that re-creates the container. The check of the preconditions assumes one.
        upgrades = host.facts.advisor.image_problems(host.facts)
        require(problem for problem in problems if problem not in upgrades)
    with precondition("no script that starts etcd would delete its data"):
        require(check_launcher_scripts(cluster, host.facts))
    with precondition("files can be written, and etcd's programs run in a sandbox"):
        require(try_requirements(cluster, host.facts))
    note_each(requirement_notes(host.facts))
    note_each([f"{problem.summary} {problem.remedy}" for problem in upgrades])
    note_each(unknown_version_notes(host.facts))
    if host.facts.version_unconfirmed:
        skip("the etcd version in its image is unknown")


@step(21, "The host could join the others", on=Role.REACHED, when=ALWAYS, parallel=True)
def test_could_join(host: Host, cluster: Cluster) -> None:
    """Members need the same etcd version, distinct names, and clocks within a few seconds of each other."""
    with precondition("the host is compatible with every other host"):
        require(check_compatible(host.facts, cluster.reached))
    if left_out := describe_left_out(cluster, lambda facts: not facts.version_unconfirmed):
        skip(left_out)


@step(22, "The host reaches the others", on=Role.REACHED, when=ALWAYS, parallel=True)
def test_reaches_others(host: Host, cluster: Cluster) -> None:
    """Peers connect in both directions. A port without a listener passes this check; one behind a firewall does not."""
    with precondition("the host can reach every other host's peer port"):
        peers = [cluster.member(facts.name) for facts in cluster.reached if facts.name != host.name]
        require(problem for peer in peers for problem in preflight.check_reaches_peer(host.etcd, peer))
    if left_out := describe_left_out(cluster, lambda facts: facts.conf.peer_urls):
        skip(left_out)


@step(24, "etcd's open files are still on disk", on=Role.MEMBERS, when=ANSWERS, parallel=True)
def test_data_is_on_disk(host: Host) -> None:
    """A member whose data directory was deleted or replaced keeps serving, and loses everything at its next restart."""
    facts = host.facts
    with precondition("the data would survive a reboot, unless a file system in memory was mounted for it"):
        require(check_lasting(host.name, facts.machine.provisions.volatile))
    note_each(describe_volatile(host.name, facts.machine.provisions.volatile))
    with precondition("the database and WAL that etcd has open are in its configured directories"):
        require(check_data_directory(facts))
        if facts.machine.uid != 0 or not facts.processes:
            skip("etcd's process cannot be inspected")
        if not facts.conf.data_dir or facts.machine.bound:
            skip("the path of the data directory on the host is unknown")
        database = host.file(f"{facts.conf.data_dir}/member/snap/db")
        assert database.is_file, f"{database.path} does not exist."
