"""Apply the name constraints of CAs (RFC 5280, 4.2.1.10). One forbidden name makes a whole certificate invalid."""

from collections.abc import Iterable
from ipaddress import ip_address, ip_network

from cryptography import x509

from requorum.etcd.tls.certificates import is_address


def find_forbidding_ca(name: str, authorities: Iterable[x509.Certificate]) -> x509.Certificate | None:
    """Return the first of these CAs that may not certify a host name or an IP address."""
    for authority in authorities:
        try:
            constraints = authority.extensions.get_extension_for_class(x509.NameConstraints).value
        except x509.ExtensionNotFound, x509.DuplicateExtension, x509.UnsupportedGeneralNameType, ValueError:
            continue  # If its extensions are unreadable, openssl still verifies the certificate before it is installed.
        # A subtree restricts only the names of its own type.
        name_type = x509.IPAddress if is_address(name) else x509.DNSName
        permitted = [subtree for subtree in constraints.permitted_subtrees or () if isinstance(subtree, name_type)]
        excluded = [subtree for subtree in constraints.excluded_subtrees or () if isinstance(subtree, name_type)]
        if any(_is_in_subtree(name, subtree) for subtree in excluded):
            return authority
        if permitted and not any(_is_in_subtree(name, subtree) for subtree in permitted):
            return authority
    return None


def _is_in_subtree(name: str, subtree: x509.GeneralName) -> bool:
    if isinstance(subtree, x509.IPAddress):
        return ip_address(name) in ip_network(subtree.value)
    domain = subtree.value.lower()
    if not domain or domain.startswith("."):  # A leading dot stands for the subdomains only.
        return name.lower().endswith(domain)
    return name.lower() == domain or name.lower().endswith(f".{domain}")
