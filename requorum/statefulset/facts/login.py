"""What etcdctl would present to a member that starts from the template."""

from dataclasses import dataclass, field

from requorum.etcd.tls.clients import ClientCertificate
from requorum.statefulset.facts.certificates import PodCertificates


@dataclass(frozen=True)
class Login:
    has_etcdctl: bool = True
    user: str = ""
    """Empty without a password."""
    password: bytes = field(default=b"", repr=False)
    certificate: ClientCertificate | None = None
    mounted: PodCertificates = field(default_factory=PodCertificates)
    """The CAs that the member trusts, and its time."""
