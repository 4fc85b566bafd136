"""Find the host and the key that can sign a certificate for a CA that the members trust."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass
from datetime import datetime, timezone

from cryptography import x509

from requorum.facts.host import HostFacts
from requorum.facts.pki import ca
from requorum.facts.pki.ca import CaKey, is_valid, public_pem
from requorum.facts.pki.certificates import PAIRS


@dataclass(frozen=True)
class Signer:
    """A CA that can sign now."""

    host: str
    certificate: x509.Certificate
    key: str = ""
    """The path of the key; empty for the CA in `ca.FOLDER`, which has its own settings and database."""


def host_time(facts: HostFacts) -> datetime:
    """Return the time of the survey by the host's own clock."""
    return datetime.fromtimestamp(facts.machine.clock, timezone.utc)


def find_signer(
    hosts: Iterable[HostFacts], trusted: Sequence[x509.Certificate], truster: str
) -> tuple[Signer | None, list[str]]:
    """Return the first signer for one of the CAs that the host `truster` trusts, or else the faults of each key found."""
    faults = []
    for facts in hosts:
        for found in _signers_or_faults(facts, trusted, truster):
            if isinstance(found, Signer):
                return found, []
            faults.append(f"{facts.name}: {found}")
    return None, faults


def _signers_or_faults(facts: HostFacts, trusted: Sequence[x509.Certificate], truster: str) -> Iterator[Signer | str]:
    # A CA that has a database must record what it signs, so its key is never used directly.
    is_installers = facts.ca.has_key and not {ca.CONFIG, ca.DATABASE} <= set(facts.ca.missing)
    if is_installers:
        if faults := facts.ca.faults(host_time(facts)):
            yield from faults
        elif (own := facts.ca.own) is not None and own in trusted:
            yield Signer(facts.name, own)
        else:
            yield f"This CA is not the one that {truster} trusts."
    for key in facts.ca.keys:
        if not (is_installers and key.path == ca.KEY):
            yield _plain_signer(facts, key, trusted, truster)


def _plain_signer(facts: HostFacts, key: CaKey, trusted: Sequence[x509.Certificate], truster: str) -> Signer | str:
    if not facts.ca.has_openssl:
        return "The openssl command is not installed."
    if not key.public:
        return f"{key.path} has a passphrase or is damaged."
    own = [one for one in trusted if public_pem(one).split() == key.public.split()]
    if not own:
        return f"The CA that {truster} trusts is not the certificate of {key.path}."
    if any((file := facts.certificates.file(pair.key)) and file.path == key.path for pair in PAIRS.values()):
        return f"{key.path} is the key of a member's self-signed certificate."
    if valid := next((one for one in own if is_valid(one, host_time(facts))), None):
        return Signer(facts.name, valid, key.path)
    return f"The CA is valid from {own[0].not_valid_before_utc:%Y-%m-%d} to {own[0].not_valid_after_utc:%Y-%m-%d}."


def explain_no_signer(faults: Sequence[str], directory: str = ca.FOLDER) -> tuple[str, str]:
    """Return why no host can sign, and the remedy."""
    if faults:
        return "\n".join(["The CA cannot sign.", *faults]), "Repair the CA."
    return (
        f"No reachable host has the CA's key, {directory}/ca.key.",
        f"Bring the CA's host back, or restore {directory} from a backup to a reachable host, with its owners and modes.",
    )
