"""Find the keys of CAs that would leave the cluster with their hosts.

Invariant: the last host with a CA's key is retired only if the operator has decided so. A recovery is never refused for a key.
"""

from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass

from requorum.common.consent import LossKind, flags_for
from requorum.common.problems import Problem
from requorum.common.wording import lines, rerun_with
from requorum.etcd.tls.certificates import PAIRS
from requorum.etcd.tls.pem import certificates_of, has_public_key
from requorum.hosts.clients.kubernetes.facts import ControlPlaneHost
from requorum.hosts.diagnosis.endpoints import HostAddresses, uses_own_member
from requorum.hosts.facts.client_host import AnyFacts
from requorum.hosts.facts.host import HostFacts
from requorum.hosts.facts.pki import ca
from requorum.hosts.facts.pki.ca import CaKey


@dataclass(frozen=True, slots=True)
class LeavingKeys:
    """The paths of a host's keys of CAs that no host which stays has."""

    host: str
    of_etcd: tuple[str, ...]
    of_kubernetes: tuple[str, ...]

    @property
    def summary(self) -> str:
        paths = (*self.of_etcd, *self.of_kubernetes)
        which = "this key of a CA" if len(paths) == 1 else "these keys of CAs"
        return f"No host that stays has {which}: {', '.join(paths)}."

    @property
    def copy_advice(self) -> str:
        # The CA of openshift-ansible cannot sign without its database and its settings.
        sources = [ca.FOLDER if path == ca.KEY else path for path in (*self.of_etcd, *self.of_kubernetes)]
        target = "a control plane host" if self.of_kubernetes else "an etcd host"
        return f"Copy {', '.join(sources)} to the same place on {target} that stays. Keep the owners and modes."


def list_etcd_keys(facts: HostFacts) -> list[CaKey]:
    """Return a host's keys of etcd's CAs. A key that cannot be read, as with a passphrase, is taken for one."""
    authorities = certificates_of(facts.ca.certificate)
    own_keys = set()
    for pair in PAIRS.values():
        authorities += facts.certificates.certificates_in(pair.ca)
        authorities += facts.certificates.certificates_in(pair.cert)[1:]  # These are intermediate CAs.
        if own_key := facts.certificates.file(pair.key):
            own_keys.add(own_key.path)

    keys = []
    for key in facts.ca.keys:
        if key.path in own_keys:
            continue  # The member trusts its own self-signed certificate.
        is_comparable = bool(key.public and authorities)
        if not is_comparable or any(has_public_key(authority, key.public) for authority in authorities):
            keys.append(key)
    return keys


def find_leaving_keys(
    leaving: Collection[str], hosts: Mapping[str, AnyFacts], known: HostAddresses
) -> list[LeavingKeys]:
    """Return the keys that only the `leaving` hosts have. `hosts` has every host that was reached."""
    kept_etcd_keys: list[CaKey] = []
    kept_kubernetes_keys: set[str] = set()
    for name, facts in hosts.items():
        if isinstance(facts, HostFacts) and name not in leaving:
            kept_etcd_keys += facts.ca.keys
        # An API server that lists other members goes on working, so its host stays a control plane host.
        plane = ControlPlaneHost.of(facts)
        if plane and not (name in leaving and uses_own_member(name, plane, known)):
            kept_kubernetes_keys.update(plane.ca_keys)

    keys = []
    for name, facts in hosts.items():
        if name not in leaving or not isinstance(facts, HostFacts):
            continue
        of_etcd = []
        for key in list_etcd_keys(facts):
            if not any(_is_same_key(key, kept) for kept in kept_etcd_keys):
                of_etcd.append(key.path)
        plane = ControlPlaneHost.of(facts)
        of_kubernetes = [path for path in plane.ca_keys if path not in kept_kubernetes_keys] if plane else []
        if of_etcd or of_kubernetes:
            keys.append(LeavingKeys(name, tuple(of_etcd), tuple(of_kubernetes)))
    return keys


def _is_same_key(key: CaKey, other: CaKey) -> bool:
    if key.public and other.public:
        return key.public.split() == other.public.split()
    # One has a passphrase, or its host lacks openssl. A readable key is not replaced by a damaged one.
    return key.path == other.path and not key.public


def check_keys_stay(leaving: Sequence[LeavingKeys], retiring: Sequence[HostFacts]) -> list[Problem]:
    """Return a problem for each host whose keys would leave, or are unknown."""
    flags = flags_for(LossKind.CA_KEY)
    decision = f"If you keep a copy elsewhere, or need no further certificates, {rerun_with(flags)}."
    problems = []
    for keys in leaving:
        remedy = lines(f"{keys.copy_advice} Then rerun.", decision)
        problems.append(Problem("retire-only-ca-key", keys.host, keys.summary, remedy, flags))
    for facts in retiring:
        if reason := facts.unknown.get("ca"):
            summary = f"Requorum could not read whether it has the only key of etcd's CA ({reason})."
            remedy = lines("Rerun, so that the host is read again.", decision)
            problems.append(Problem("retire-only-ca-key", facts.name, summary, remedy, flags))
    return problems
