"""Check the syntax of host names and addresses. `resolve` checks whether they resolve."""

import ipaddress
import re
from dataclasses import dataclass

from requorum.inventory.hints import missing_space
from requorum.inventory.problem import invisible_advice

_LABEL = re.compile(r"(?!-)[A-Za-z0-9_-]{1,63}(?<!-)")
_ETCD_PORTS = (":2379", ":2380", ":4001", ":7001")
_NUMERIC = re.compile(r"[0-9]+|0[xX][0-9a-fA-F]*")


@dataclass(frozen=True, slots=True)
class AddressFault:
    """Why a text is not a valid name or address: what was expected, and how to fix it."""

    expected: str
    fix: str


def name_fault(text: str) -> AddressFault | None:
    """Return what is wrong with a host name, or None. RFC 1123 names, underscores and IPv4 addresses are valid."""
    if parse_ip(text) is not None and ":" in text:
        # A pytest node id is split at `::`, and colons also cause trouble in paths and shell commands.
        return AddressFault(
            "a host name", "give the host a name here, and write the IPv6 address in its field 'address'"
        )
    if fix := invisible_advice(text):
        return AddressFault("a host name without invisible characters", fix)
    if text == "auto":
        return AddressFault("a host name", "'auto' is reserved for `survivor: auto`; give the host its full name")
    if _LABEL.fullmatch(text):
        return None  # even a number is valid, because the address can be given separately
    return address_fault(text)


def address_fault(text: str) -> AddressFault | None:
    """Return what is wrong with an address, or None. IPv4 addresses, IPv6 addresses and DNS names are valid."""
    expected = "a host name or an IP address"
    ip = parse_ip(text)
    if ip is not None:
        if ip.is_unspecified or ip.is_multicast or text == "255.255.255.255":
            return AddressFault("the address of one host", "write the address that SSH should connect to")
        return None
    if fix := missing_space(text):
        return AddressFault(expected, fix)
    if re.search(r"\s[\w-]+=", text):
        return AddressFault(expected, "write a host's settings in YAML: `name: {address: …}`")
    if re.search(r"[\s,;]", text):
        return AddressFault(expected, "write one name or address, without spaces; each host has its own entry")
    if "@" in text:
        return AddressFault(expected, "put the user in ssh: {user: …}")
    if re.fullmatch(r"[0-9A-Fa-f.:]+/[0-9]+", text):
        return AddressFault(expected, "remove the prefix length")
    if "://" in text or "/" in text:
        return AddressFault(expected, "write the host only, without scheme or path")
    if text.endswith(_ETCD_PORTS):
        return AddressFault(expected, "write the host alone; Requorum reads etcd's ports from its settings")
    if text.startswith("["):
        return AddressFault(expected, "write the address without brackets; a port belongs in ssh: {port: …}")
    if re.fullmatch(r"(?:[^:\[]|\[[^\]]*\])+:[0-9]+", text):
        return AddressFault(expected, "put the port in ssh: {port: …} if it is SSH's; leave out a port of etcd")
    if "[" in text:
        return AddressFault(expected, "write one address; only the name of a host can be a range")
    if text.count(":") == 1:
        return AddressFault(expected, "for `name: address`, a space is missing after the colon")
    if ":" in text:
        return AddressFault(expected, "an IPv6 address has eight groups of hexadecimal digits, or fewer and one `::`")
    if text.endswith("."):
        return AddressFault(expected, "remove the trailing dot")
    labels = text.split(".")
    if _NUMERIC.fullmatch(labels[-1]):
        return AddressFault(expected, "an IPv4 address has four numbers from 0 to 255, without leading zeros")
    if len(text) > 253 or not all(_LABEL.fullmatch(label) for label in labels):
        return AddressFault(expected, "a name has letters, digits, '-' and '.', at most 63 characters between two dots")
    return None


def canonical_address(address: str) -> str:
    """Return the canonical spelling of an address, so that duplicate hosts can be detected."""
    ip = parse_ip(address)
    if isinstance(ip, ipaddress.IPv6Address) and ip.ipv4_mapped is not None:
        return str(ip.ipv4_mapped)
    return str(ip) if ip is not None else address.lower()


def parse_ip(text: str) -> ipaddress.IPv4Address | ipaddress.IPv6Address | None:
    try:
        return ipaddress.ip_address(text)
    except ValueError:
        return None
