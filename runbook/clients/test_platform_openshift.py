"""Steps for OpenShift masters: keep master-config.yaml in line with the member list, and restart what reads it."""

from typing import Literal

import requorum.internal as internal
from requorum.api import (
    ACTS,
    FROM_SURVIVOR,
    LOST,
    RESTORE,
    Cluster,
    Host,
    Role,
    action,
    note_each,
    postcondition,
    precondition,
    require,
    step,
    wait_for,
)


@step(15, "Check that the master can be changed", on=Role.MASTERS, when=ACTS, parallel=True, read_only=True)
def test_master(host: Host, masters: internal.Masters) -> None:
    """The master's etcd endpoints must be understood, and the tools and certificates to query its API must exist."""
    with precondition("the master's endpoints are hosts of the inventory, and it has its tools and certificates"):
        require(masters.problems(host.name))
    note_each(masters.notes(host.name))


@step(33, "Point the master at remaining members", on=Role.MASTERS, when=ACTS, parallel=True)
def test_master_remaining_members(host: Host, cluster: Cluster, masters: internal.Masters) -> None:
    """Edit etcdClientInfo.urls, and etcd-servers if it is set. The restart follows once the cluster has quorum."""
    restart = cluster.is_replaced or host.client.was_unreachable
    with action(
        "edit master-config.yaml and record the pending restarts",
        otherwise="Correct what was found on the host, and rerun.\n"
        "A host without etcd can instead be removed from the inventory. Edit and restart its master manually afterwards.",
    ) as executor:
        executor.apply(masters.set_endpoints(host.client, masters.remaining, restart=restart))
    with postcondition("master-config.yaml lists exactly the remaining members"):
        assert masters.endpoint_hosts(host.client) == set(masters.remaining)


@step(44.5, "Restart the API server early", on=Role.EARLY_MASTERS, when=LOST, blocks=False)
def test_restart_api_early(host: Host, cluster: Cluster, masters: internal.Masters) -> None:
    """As step 48, but before the long comparisons. The API server uses the survivor already, with a stale cache."""
    with precondition("the survivor has reached the revision of its backup", after=44):
        assert cluster.survivor.revision() >= cluster.surveyed_revision(cluster.survivor)
    with precondition("the API server of every earlier master is verified", after=44.5):
        require(masters.check_restart_order(host.client, "api"))
    restart(host, masters, "api")
    verify_watch_cache(host, masters)


@step(48, "Restart the API server", on=Role.MASTERS, when=FROM_SURVIVOR, blocks=False)
def test_restart_api(host: Host, masters: internal.Masters) -> None:
    """Without a restart the API server keeps watching from revisions that the survivor may never have had.

    Masters go one at a time, each verified by a write and a watch. A failure does not stop the recovery of etcd:
    the restart stays pending, and step 66 tries it again.
    """
    with precondition("the API server of every earlier master is verified", after=48):
        require(masters.check_restart_order(host.client, "api"))
    restart(host, masters, "api")
    verify_watch_cache(host, masters)


@step(49, "Restart the controllers", on=Role.MASTERS, when=FROM_SURVIVOR, blocks=False)
def test_restart_controllers(host: Host, masters: internal.Masters) -> None:
    """Masters go one at a time, each after its API server is verified."""
    with precondition("the master's API server has no pending restart", after=48):
        require(masters.check_restarted(host.client, "api"))
    with precondition("the controllers of every earlier master are verified", after=49):
        require(masters.check_restart_order(host.client, "controllers"))
    restart(host, masters, "controllers")
    verify_restarted(host, masters)


@step(57, "Restart the API server after the restore", on=Role.MASTERS, when=RESTORE, blocks=False)
def test_restart_api_after_restore(host: Host, masters: internal.Masters) -> None:
    """As step 48. Until then the API server serves objects from its cache that the snapshot does not have."""
    with precondition("the API server of every earlier master is verified", after=57):
        require(masters.check_restart_order(host.client, "api"))
    restart(host, masters, "api")
    verify_watch_cache(host, masters)


@step(57.5, "Restart the controllers after the restore", on=Role.MASTERS, when=RESTORE, blocks=False)
def test_restart_controllers_after_restore(host: Host, masters: internal.Masters) -> None:
    """As step 49."""
    with precondition("the master's API server has no pending restart", after=57):
        require(masters.check_restarted(host.client, "api"))
    with precondition("the controllers of every earlier master are verified", after=57.5):
        require(masters.check_restart_order(host.client, "controllers"))
    restart(host, masters, "controllers")
    verify_restarted(host, masters)


@step(65, "Point the master at all members", on=Role.MASTERS, when=ACTS, parallel=True)
def test_master_all_members(host: Host, masters: internal.Masters) -> None:
    """List every member again, in the order that this master originally had."""
    with action("edit master-config.yaml and record the pending restarts") as executor:
        executor.apply(masters.set_all_endpoints(host.client))
    with postcondition("master-config.yaml lists exactly the members"):
        require(masters.disagreements(host.client))


@step(66, "Restart the API server again", on=Role.MASTERS, when=ACTS)
def test_restart_api_again(host: Host, masters: internal.Masters) -> None:
    """Make the API server use all members. Masters go one at a time, each verified by a write."""
    restart(host, masters, "api")
    with postcondition("the API server can write, read, watch and delete, whether or not it was restarted"):
        wait_for(lambda: masters.check_writes(host.client), [], timeout=30)
    verify_watch_cache(host, masters)


@step(67, "Restart the controllers again", on=Role.MASTERS, when=ACTS)
def test_restart_controllers_again(host: Host, masters: internal.Masters) -> None:
    """Masters go one at a time."""
    restart(host, masters, "controllers")
    verify_restarted(host, masters)


@step(68, "Remove the saved master-config.yaml", on=Role.MASTERS, when=ACTS, parallel=True)
def test_remove_saved_master_config(host: Host, cluster: Cluster, masters: internal.Masters) -> None:
    """The saved original is kept while a host is missing, because it has this master's order of members."""
    with action("remove the saved original if every host is a member") as executor:
        executor.apply(masters.remove_original(host.client, complete=cluster.ends_complete))
    with postcondition("the saved original is gone if every host is a member"):
        if cluster.ends_complete:
            saved = host.file(masters.surveyed(host.name).original_path)
            assert not saved.exists, f"{saved.path} still exists."


def restart(host: Host, masters: internal.Masters, component: Literal["api", "controllers"]) -> None:
    """Restart a component of the master if its restart is pending, and wait until it works."""
    with action(
        f"restart the {'API server' if component == 'api' else component} and wait for a healthy state",
        otherwise="Inspect the master, correct the fault, and rerun.\n"
        "For services (their names may begin with atomic-openshift instead):\n"
        "systemctl status origin-master-api origin-master-controllers\n"
        f"For static pods:\nmaster-logs {component} {component}",
    ) as executor:
        executor.apply(masters.restart(host.client, component))


def verify_watch_cache(host: Host, masters: internal.Masters) -> None:
    """Verify that the API server does not serve objects from before the recovery."""
    with postcondition("the API server's watch cache has the same Services in the default project as etcd"):
        wait_for(lambda: masters.check_watch_cache(host.client), [], timeout=30)


def verify_restarted(host: Host, masters: internal.Masters) -> None:
    """Verify that both components have been restarted."""
    with postcondition("the master has no pending restart"):
        require(masters.check_restarted(host.client, "api", "controllers"))
