"""Issue certificates for hosts that lack usable ones, if the CA is available."""

from __future__ import annotations

from requorum.api import (
    ACTS,
    COPY_ADVICE,
    Authority,
    Cluster,
    Host,
    Role,
    action,
    check_copy_intact,
    operations,
    paths,
    postcondition,
    precondition,
    record_backup,
    require,
    step,
    wait_for,
)


@step(27, "Back up the CA", on=Role.CA_HOSTS, when=ACTS)
def test_back_up_ca(host: Host, cluster: Cluster) -> None:
    """The CA may be on a member that is otherwise left alone. Issuing certificates changes the CA's database."""
    backup = cluster.backup.configuration
    with action("copy the configuration and have the copy fetched", otherwise=COPY_ADVICE) as executor:
        executor.apply(operations.backup.back_up_configuration(host.facts, cluster.backup))
    with postcondition("the copy is intact"):
        require(check_copy_intact(host, backup))
        record_backup(backup, cluster.backup.fetched_copy(host.name, "config"), "the configuration and CA as surveyed")


@step(39, "Issue the host's certificates", on=Role.NEEDS_CERTIFICATES, when=ACTS, stage="3 remove members")
def test_issue_certificates(host: Host, authority: Authority) -> None:
    """Issue certificates for a new host as the installer would. The keys are generated on the host and never leave it."""
    with precondition("etcd is stopped", after=30):
        assert host.etcd.processes == ()
    with action("generate keys and requests, have the CA sign them, and install the certificates") as executor:
        authority.issue(executor, host.etcd)
    with postcondition("the certificates match the host and their keys, and both the host and the survivor trust them"):
        wait_for(lambda: authority.problems_now(host.etcd), [], timeout=30)
    with postcondition("the new keys are not open to every user"):
        for _, key, _ in authority.order(host.etcd).files:
            assert not host.file(key).mode & 0o007, f"Every user has access to {key}."


@step(58, "Remove the certificate requests", on=Role.HAS_CERTIFICATE_REQUESTS, when=ACTS, stage="5 rejoin")
def test_remove_certificate_requests(host: Host, authority: Authority) -> None:
    """Remove the requests and the second copy of the keys. Certificates that were replaced are kept."""
    with precondition("a client that trusts only the root CA does not reject the new certificates", after=39):
        assert authority.check_trusted(host.etcd) == []
    with action("remove the directory of the requests") as executor:
        executor.apply(operations.certificates.remove_requests(host.facts))
    with postcondition("the directory is gone"):
        assert not host.file(paths.CERTIFICATE_REQUESTS).exists, f"{paths.CERTIFICATE_REQUESTS} still exists."
