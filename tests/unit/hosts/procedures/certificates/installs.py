"""Sign and install certificates in a temporary directory."""

from requorum.hosts.changes.files import WriteFile
from requorum.hosts.facts.pki import ca
from requorum.hosts.facts.pki.certificate_requests import FOLDER
from requorum.hosts.procedures.certificates.changes import InstallCertificates
from tests.unit.ca_folder import JOINER, ME, Place

KEY, CERT, CA_FILE = "/etc/etcd/peer.key", "/etc/etcd/peer.crt", "/etc/etcd/ca.crt"
ASIDE = "/etc/etcd/replaced-by-requorum-r1"


def install() -> InstallCertificates:
    files = (("peer.crt", CERT), ("peer.key", KEY), ("ca-0.crt", CA_FILE))
    return InstallCertificates(JOINER, files, (("peer", f"{FOLDER}/ca-0.crt"),), ME, ASIDE)


def prepare_signed(place: Place) -> None:
    """Apply every change up to the installation."""
    place.requested().do(place.shell)
    (serial,) = place.serials
    for name, text in (("peer.crt", place.read(f"{ca.ISSUED}/{serial}.pem")), ("ca-0.crt", place.read(ca.CERTIFICATE))):
        WriteFile(JOINER, f"{FOLDER}/{name}", text, mode="0600").do(place.shell)
