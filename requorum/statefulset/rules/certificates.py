"""Find the faults of a certificate with which a member cannot serve.

Invariant: what a working cluster can have is no fault. Clients may have another CA than the server, and may use other
names than the advertised ones. No key is read, so only etcd can say that it does not fit.
"""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace

from cryptography import x509

from requorum.common.problems import Problem
from requorum.etcd.tls.certificates import PAIRS, Certificates, check_purpose, names_in, trusted_by
from requorum.statefulset.facts.survey import Replica, Survey
from requorum.statefulset.facts.volume import Volume

_SERVER = PAIRS["server"]
_PEER = PAIRS["peer"]
_KEY_MISMATCH = "does not match public key"
_CORRECT = (
    "Correct it in the Secret or volume that the pod mounts, and rerun. "
    "The kubelet starts a failed container again within five minutes."
)


def check_certificates_fit(survey: Survey, volumes: Mapping[str, Volume]) -> list[Problem]:
    """Return what is wrong with the CA, key, names and usages of the members that do not serve."""
    files = {name: volume.certificates.read for name, volume in volumes.items() if volume.certificates}
    authorities = []
    for certificates in files.values():
        authorities += certificates.certificates_in(_PEER.ca)
    problems: list[Problem] = []
    for replica in survey.failed:
        if replica.name in files:
            problems += _check_member(replica, files[replica.name], authorities)
    # One file can be both the server's and the peer's certificate, and its fault is reported once.
    return list(dict.fromkeys(replace(problem, remedy=_CORRECT) for problem in problems))


def _check_member(replica: Replica, files: Certificates, authorities: Sequence[x509.Certificate]) -> Iterator[Problem]:
    name = replica.name
    # A running container may have got past an error that is still in its log.
    if not replica.is_running and any(_KEY_MISMATCH in error for error in replica.log.errors):
        yield Problem("certificate-key-mismatch", name, "etcd has exited because a key does not match its certificate.")

    file = files.file(_SERVER.cert)
    chain = files.certificates_in(_SERVER.cert)
    if file and chain:
        yield from check_purpose(name, file.path, chain[0], _SERVER.usages, ())

    file = files.file(_PEER.cert)
    chain = files.certificates_in(_PEER.cert)
    if not file or not chain:
        return
    settings = replica.settings
    # etcd also presents this certificate when it connects to a peer, unless it has a separate one for that.
    is_also_client = settings.verifies_peers and not settings.written("peer-client-cert-file")
    hosts = []
    if settings.peer_host and names_in(chain[0]):  # Without a SAN, an etcd built with an old Go accepts the CN.
        hosts.append(settings.peer_host.rstrip("."))
    yield from check_purpose(name, file.path, chain[0], _PEER.usages if is_also_client else _SERVER.usages, hosts)
    if not authorities:  # Without a CA file, nothing shows whom the peers trust.
        return
    if chain[0] in authorities:  # A certificate that is itself in the CA file needs no signer.
        return
    if not trusted_by(chain, authorities):
        yield Problem("certificate-untrusted", name, f"{file.path} is not signed by a CA in `{_PEER.ca}`.")
