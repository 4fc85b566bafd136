"""Hosts that have lost their data, and whose settings nothing shows while etcd is down."""

from __future__ import annotations

from requorum import api
from requorum.api import FROM_SURVIVOR, Cluster, Host, Roles, action, postcondition, role, skip, step, wait_until


@role
def emptied_joiners(roles: Roles) -> set[str]:
    """Select the hosts that are to join, and that have no data and unknown settings."""
    return set(roles.emptied_joiners)


@step(49.5, "Learn the settings from a trial start", on=emptied_joiners, when=FROM_SURVIVOR, stage="5 rejoin")
def test_learn_settings(host: Host, cluster: Cluster) -> None:
    """The cluster already accepts writes, and the other emptied hosts stay stopped.

    The guard reads the arguments, variables, user and directory of etcd's process, and kills it before it can serve.
    If the host cannot join, this step is skipped, and the recovery goes on without it.
    """
    trial = api.TrialStart(cluster.run, host.name)
    with action("start etcd once, read its settings, and fence the host") as executor:
        trial.learn(executor)
        trial.fence(executor)
    with postcondition("the settings are known, and the host is fenced"):
        if trial.obstacles:
            skip("\n".join(["The host is left out.", *trial.obstacles]))
        wait_until(trial.is_fenced, timeout=30)
    trial.add_to_run()
