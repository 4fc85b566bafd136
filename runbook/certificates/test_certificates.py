"""Issue certificates for hosts that lack usable ones, if the CA is available."""

from requorum.api import (
    ACTS,
    Cluster,
    Executor,
    Host,
    Role,
    action,
    note_each,
    operations,
    paths,
    postcondition,
    precondition,
    record_backup,
    require,
    step,
    wait_for,
)
from requorum.internal import Authority, CertificateRepair, Roles, check_copy_intact, role


@role
def certified_late(roles: Roles) -> set[str]:
    """Select the hosts outside the cluster that get new certificates."""
    return CertificateRepair.issued_late(roles)


@role
def certified_early(roles: Roles) -> set[str]:
    """Select the hosts that lack certificates and start with the cluster, such as a survivor with a new address."""
    return set(roles.hosts(Role.NEEDS_CERTIFICATES)) - set(roles.hosts(certified_late))


@step(27, "Back up the CA", on=Role.CA_HOSTS, when=ACTS)
def test_back_up_ca(host: Host, cluster: Cluster) -> None:
    """The CA may be on a member that is otherwise left alone. Issuing certificates changes the CA's database."""
    backup = cluster.backup.configuration
    with action("copy the configuration and have the copy fetched") as executor:
        executor.apply(operations.backup.back_up_configuration(host.facts, cluster.backup))
    with postcondition("the copy is intact"):
        require(check_copy_intact(host, backup))
        record_backup(backup, cluster.backup.fetched_copy(host.name, "config"), "the configuration and CA as surveyed")


@step(39, "Issue the host's certificates", on=certified_early, when=ACTS, stage="3 remove members")
def test_issue_certificates(host: Host, authority: Authority) -> None:
    """Issue certificates as the installer would. The keys are generated on the host and never leave it."""
    with precondition("etcd is stopped", after=30):
        assert host.etcd.processes == ()
    with action("generate keys and requests, have the CA sign them, and install the certificates") as executor:
        authority.issue(executor, host.etcd)
    with postcondition("the certificates match the host and their keys, and both the host and the survivor trust them"):
        wait_for(lambda: authority.problems_now(host.etcd), [], timeout=30)
    with postcondition("the new keys are not open to every user"):
        assert_keys_private(host, authority)


@step(47.6, "Issue the joining host's certificates", on=certified_late, when=ACTS, stage="4 single member")
def test_issue_joiner_certificates(host: Host, cluster: Cluster, authority: Authority) -> None:
    """As steps 30.55 and 39. The cluster accepts writes by now, and needs these certificates only for the host's join."""
    is_new = host.name in cluster.run.hosts(Role.NEEDS_CERTIFICATES)

    def restore_files(executor: Executor) -> str:
        executor.apply(operations.certificates.roll_back(host.etcd.read_facts("mark", "issuing")))
        return "the host has its original certificates"

    with precondition("etcd is stopped", after=30):
        assert host.etcd.processes == ()
    with action(
        "generate keys and requests, have the CA sign them, and install the certificates",
        otherwise="Correct that, or install the host's certificates yourself. Then rerun.",
        rollback=restore_files,
    ) as executor:
        if is_new or authority.is_renewing(host.etcd):  # An interrupted run may have installed them.
            authority.issue(executor, host.etcd)
    if is_new:
        with postcondition("the certificates match the host and their keys, and the host and the survivor trust them"):
            wait_for(lambda: authority.problems_now(host.etcd), [], timeout=30)
        with postcondition("the new keys are not open to every user"):
            assert_keys_private(host, authority)
    else:
        with postcondition("the certificates are valid, and match the host and their keys"):
            wait_for(lambda: authority.faults_now(host.etcd), [], timeout=30)
            note_each(authority.expired_client_notes(host.etcd), "manual-task")
            note_each(authority.remaining_tasks(host.etcd), "manual-task")


@step(58, "Remove the certificate requests", on=Role.HAS_CERTIFICATE_REQUESTS, when=ACTS, stage="5 rejoin")
def test_remove_certificate_requests(host: Host, authority: Authority) -> None:
    """Remove the requests and the second copy of the keys. Certificates that were replaced are kept."""
    with precondition("a client that trusts only the root CA does not reject the new certificates", after=39):
        assert authority.check_trusted(host.etcd) == []
    with action("remove the directory of the requests") as executor:
        executor.apply(operations.certificates.remove_requests(host.facts))
    with postcondition("the directory is gone"):
        assert not host.file(paths.CERTIFICATE_REQUESTS).exists, f"{paths.CERTIFICATE_REQUESTS} still exists."


# The details of the steps above


def assert_keys_private(host: Host, authority: Authority) -> None:
    """Fail if any user can read a new key."""
    for _, key, _ in authority.order(host.etcd).files:
        assert not host.file(key).mode & 0o007, f"Every user has access to {key}."
