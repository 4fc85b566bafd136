"""Stage 5: add the other hosts as members, one at a time."""

from __future__ import annotations

from functools import partial

from requorum.api import (
    ACTS,
    FROM_SURVIVOR,
    Authority,
    Cluster,
    Host,
    Learner,
    Role,
    action,
    operations,
    paths,
    postcondition,
    precondition,
    require,
    roll_back_join,
    seconds_to_load,
    showing_catch_up,
    step,
    unhealthy_peers,
    wait_for,
    wait_until,
)


@step(50, "Move the old data aside", on=Role.NEW_MEMBERS, when=ACTS, parallel=True)
def test_move_data_aside(host: Host, cluster: Cluster) -> None:
    """A new member needs an empty data directory. Nothing is deleted."""
    with precondition("the host is fenced", after=30):
        assert host.etcd.is_fenced()
    with action("move the contents of the data directory aside") as executor:
        executor.apply(operations.etcd.move_data_aside(host.facts, cluster.recovery))
    with postcondition("the data directory contains nothing that etcd would read"):
        conf = host.facts.conf
        for directory in filter(None, (conf.data_dir, conf.own_wal_dir)):
            if directory == conf.data_dir or host.file(directory).is_directory:
                entries = host.check_output("ls -A %s", directory).splitlines()  # `listdir` would miss dotfiles
                left = [name for name in entries if name != "lost+found" and not name.startswith(paths.BACKUP_STEM)]
                assert not left, f"{directory} contains {', '.join(left)}."


@step(51, "Join the cluster", on=Role.JOINERS, when=ACTS)
def test_join(host: Host, cluster: Cluster, authority: Authority) -> None:
    """Add the host as a learner first, so that a failed start cannot cost the cluster its quorum.

    With two voters, losing either one stops all writes, so a failure at any point in this step rolls the join back.
    If any member is older than etcd 3.4.14, a learner would break a later forced start. The host is then added as a
    voter, once everything else is ready for its start.
    """
    survivor, learner = cluster.survivor, Learner(cluster, host.etcd)
    members = [cluster.member(name).surveyed for name in cluster.diagnosis.members]
    otherwise = (
        "Correct the fault on the host (see docs/guides/outage.md), then rerun.\n"
        "To leave this host out for now, list the other hosts under `rejoin:` in the inventory."
    )
    # On a healthy cluster the members already connect with these certificates, so no earlier step would fix a fault.
    is_final = cluster.is_outage_assumed and not authority.kinds(host.etcd)
    with precondition("etcd is running on the survivor", after=44):
        assert survivor.processes
    with precondition("the host's certificates are valid", after=None if is_final else 39):
        require(authority.problems_now(host.etcd))
    with precondition("the survivor accepts the host's peer certificate", after=None if is_final else 44):
        require(authority.check_accepted_by(host.etcd, survivor))
    with action(
        "add the member, configure it, remove its fence, start it, and promote it once it has caught up",
        otherwise=otherwise,
        rollback=partial(roll_back_join, host.etcd, cluster),
    ) as executor:
        # It may have been an earlier run's survivor. Step 50 has moved a new member's WAL.
        if host.facts.machine.saved_segment:
            executor.apply(operations.etcd.restore_wal_for_rejoin(host.etcd.read_facts("machine")))
        executor.apply(operations.membership.add_learner(survivor.surveyed, host.facts, members))
        if host.name not in cluster.diagnosis.others:
            executor.apply(operations.etcd.stop_failing_pod(host.facts))
        executor.apply(operations.etcd.clear_leftover_force(host.facts))
        listed = survivor.read_facts("members")
        executor.apply(operations.etcd.list_members_for_joiner(host.etcd.read_facts("conf"), listed))
        executor.apply(operations.etcd.give_directories(host.facts))
        executor.apply(operations.fence.unfence_host(host.facts))
        executor.apply(operations.membership.add_voter(survivor.surveyed, host.facts, members))
        # The host's old data is out of use now, so no abort needs the record that it was once forced.
        executor.apply(operations.marker.remove_force_marker(host.facts, listed))
        with showing_catch_up(cluster, host.etcd):
            executor.apply(operations.etcd.start_joiner(host.facts, survivor.surveyed))
            # Some services count as started before etcd is serving.
            wait_for(learner.check_ready, [], timeout=30 + seconds_to_load(survivor.surveyed))
        executor.apply(operations.membership.promote(survivor.surveyed, host.facts, members))
        executor.attempt(host.client.after_join())  # Such as its API server. If this fails, step 56.5 tries again.
    with postcondition("the member serves a linearizable read", otherwise=otherwise):
        wait_until(host.etcd.is_healthy, timeout=60)
    with postcondition("the member's service or manifest is in place and starts it at boot", otherwise=otherwise):
        runtime = host.facts.unit.runtime
        if runtime.kind == "static-pod":
            assert host.file(runtime.profile.manifest).is_file, f"{runtime.profile.manifest} is missing."
        else:
            assert host.service(runtime.unit).is_running, f"{runtime.unit} is not active."
            assert host.service(runtime.unit).is_enabled, f"{runtime.unit} is not enabled."
    # After step 58.5 this member may be the leader, so it has to be compared before that.
    if cluster.run.hosts(Role.RESTARTED_LAST) or not cluster.is_compared_next(host.name):
        with postcondition("the member is in the survivor's cluster and has the same data", otherwise=otherwise):
            wait_for(lambda: cluster.differing([survivor.name, host.name]), [], timeout=60)


@step(58.5, "Restart the survivor", on=Role.RESTARTED_LAST, when=FROM_SURVIVOR)
def test_restart_survivor(host: Host, cluster: Cluster) -> None:
    """Replace the forced process. It hands over the leadership as it stops, and the other members keep accepting writes."""
    with precondition(
        "every other member is healthy, so this one can restart",
        after=51,
        otherwise="Read etcd's log on those hosts and start etcd there. Then rerun.",
    ):
        wait_for(lambda: unhealthy_peers(cluster, host.etcd), [], timeout=60)
    with action("restart etcd without --force-new-cluster", otherwise=host.etcd.log_advice) as executor:
        executor.apply(operations.etcd.restart_if_forced(host.etcd.read_facts("process"), seconds_to_load(host.facts)))
    with postcondition("the member serves a linearizable read", otherwise=host.etcd.log_advice):
        wait_until(host.etcd.is_healthy, timeout=60)
    with postcondition("etcd is running without --force-new-cluster"):
        assert not host.etcd.is_forced(), "etcd is running with the flag."
