"""Force a survivor whose settings Requorum cannot edit. Step 42 starts etcd on the result."""

from requorum.api import LOST, Cluster, Host, Role, action, operations, postcondition, precondition, step
from requorum.internal import Roles, role


@role
def forced_without_flag(roles: Roles) -> set[str]:
    """Select the survivor if its settings cannot be edited, unless step 41.7 forces its copy."""
    survivors = set(roles.hosts(Role.SURVIVOR)) - set(roles.hosts(Role.FORCED_ON_COPY))
    return {name for name, facts in roles.reached.items() if name in survivors and not facts.advisor.edits_settings}


@step(41.8, "Force a copy of the data", on=forced_without_flag, when=LOST)
def test_force_copy(host: Host, cluster: Cluster) -> None:
    """The member cannot be given --force-new-cluster, so a sandbox etcd without a network gets it. An abort discards the copy."""
    with precondition("etcd is stopped on the survivor", after=40, otherwise=host.etcd.unexpected_start_advice):
        assert host.etcd.processes == ()
    with action("force a new cluster on a copy in a sandbox etcd, which must then be the only voter") as executor:
        try:
            executor.apply(
                operations.bump.stage_forced(host.facts, cluster.recovery, needs_login=cluster.run.auth_enabled)
            )
        except Exception:  # The copy may have filled the disk.
            executor.attempt(operations.bump.discard(host.facts, cluster.recovery, "force"))
            raise
    with postcondition("the forced copy is staged, with its database and its WAL"):
        copy = operations.bump.staged_member_dir(host.facts, cluster.recovery, "force")
        missing = host.etcd.missing_from_copy(copy)
        assert not missing, f"Missing or empty: {', '.join(missing)}."
