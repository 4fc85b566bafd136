"""Read the name of a host as an operator types it. The screens leave out the domain, so the operator may too."""

from collections.abc import Collection


def find_hosts(typed: str, names: Collection[str]) -> list[str]:
    """Return the hosts that a name can mean, whatever its letter case. A full name means only its own host."""
    typed = typed.lower()
    if exact := [name for name in names if name.lower() == typed]:
        return exact
    if typed.isdecimal():
        return []  # The first number of an IP address is not a name.
    return [name for name in names if name.lower().partition(".")[0] == typed]


def expand_host(typed: str, names: Collection[str]) -> str:
    """Return the full name of the one host that is meant. An unknown or ambiguous name is returned as it is."""
    meant = find_hosts(typed, names)
    return meant[0] if len(meant) == 1 else typed
