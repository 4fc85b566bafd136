"""Decide which hosts need new certificates, which host can sign them, and what prevents that.

New certificates match those of the installer that created the CA (see `requorum.facts.ca`). The CN is the host's name and
the SAN lists its addresses and names. Usages and lifetime come from the CA's openssl.cnf.
"""

from __future__ import annotations

import re
from collections.abc import Collection, Iterable, Mapping
from dataclasses import dataclass
from datetime import datetime, timezone
from urllib.parse import urlsplit

from requorum.diagnosis.preflight import MAX_CLOCK_SKEW_SECONDS
from requorum.facts import ca
from requorum.facts.certificates import PAIRS, CertificateFile, is_address, matches_name, names_in, trust_mismatch
from requorum.facts.host import HostFacts, UnreachableHost
from requorum.inventory import Inventory
from requorum.problems import Problem

MAX_COMMON_NAME = 64
"""The longest CN, in characters (X.520, ub-common-name)."""

_SAFE_NAME = re.compile(r"[A-Za-z0-9.:_-]+")
_FQDN = re.compile(r"[A-Za-z0-9-]+(\.[A-Za-z0-9-]+)+")


@dataclass(frozen=True)
class CertificateOrder:
    """The certificates to issue for one host."""

    host: str
    kinds: tuple[str, ...]
    """`server`, `peer` or both."""
    files: tuple[tuple[str, str, str], ...]
    """The configured paths of the certificate, key and CA bundle, for each kind."""
    trusted: tuple[tuple[str, str], ...]
    """The path and PEM content of each CA bundle to write."""
    authority: str
    """The host that signs; empty if none can."""
    common_name: str
    names: tuple[str, ...]
    """The SAN entries, in openssl's syntax."""
    problems: tuple[Problem, ...] = ()
    """Why the certificates cannot be issued."""


def certificate_orders(
    inventory: Inventory,
    reached: Mapping[str, HostFacts],
    survivor: str,
    hosts: Iterable[str],
    called: Mapping[str, Collection[str]],
) -> list[CertificateOrder]:
    """Return an order for each of `hosts` that needs new certificates to join the survivor, or for a new address.

    `called` gives the names by which clients connect to each host. A certificate must cover them all.
    """
    survivor_facts = reached.get(survivor)
    if survivor_facts is None:
        return []
    orders = (
        _order(
            reached,
            survivor_facts,
            reached[name],
            called.get(name, ()),
            reissue=inventory.host(name).certificates == "make",
        )
        for name in hosts
        if name in reached
    )
    return [order for order in orders if order is not None]


def reissue_advice(reached: Mapping[str, HostFacts], survivor: str, host: str) -> list[Problem]:
    """Offer to replace a host's unusable certificates. Returns nothing if they are usable or no host can sign."""
    order = _order(reached, reached[survivor], reached[host], (), reissue=True)
    if order is None or order.problems:
        return []
    summary = f"Its certificates are unusable. The CA on {order.authority} can sign new ones."
    return [Problem("certificate-reissue-possible", host, summary, _reissue_remedy(host))]


def _reissue_remedy(host: str) -> str:
    return f"Set `certificates: make` for {host} in the inventory. Requorum then replaces the files and saves the old ones."


def _order(
    reached: Mapping[str, HostFacts],
    survivor: HostFacts,
    host: HostFacts,
    client_names: Collection[str],
    *,
    reissue: bool,
) -> CertificateOrder | None:
    needed = {*(host.move.certificates if host.move else ())}
    needed |= {*(_kinds_to_issue(host, survivor, reissue=reissue) if host.name != survivor.name else ())}
    kinds = tuple(kind for kind in PAIRS if kind in needed)
    if not kinds:
        return None
    signer, faults = _find_signer(reached, survivor)
    bundles, problems = _ca_bundles(host, survivor, reached[signer].ca if signer else None, kinds, reissue=reissue)
    names, common_name = _san_entries(host, {*client_names, *_names_to_keep(host)}), _common_name(host)
    if not signer:
        problems = [_no_signer_problem(host.name, kinds, faults), *problems]
    elif (ahead := reached[signer].machine.clock - host.machine.clock) and abs(ahead) > MAX_CLOCK_SKEW_SECONDS:
        summary = f"The clock of {signer}, which signs its certificates, differs from its own by {ahead:+.0f} s."
        problems.append(Problem("ca-clock-skew", host.name, summary, "Synchronize the two clocks."))
    if not names or not all(map(_SAFE_NAME.fullmatch, names)) or len(common_name) > MAX_COMMON_NAME:
        problems.append(
            Problem(
                "certificate-name-invalid",
                host.name,
                f"No certificate can be issued for the name {common_name!r} with the SAN {', '.join(names) or '(empty)'}.",
                f"Use a host name of at most {MAX_COMMON_NAME} letters, digits, dots, hyphens and underscores.",
            )
        )
    return CertificateOrder(
        host=host.name,
        kinds=kinds,
        files=tuple(_paths(host, kind) for kind in kinds),
        trusted=tuple(bundles.items()),
        authority=signer,
        common_name=common_name,
        names=names,
        problems=tuple(problems),
    )


def host_time(facts: HostFacts) -> datetime:
    """Return the time of the survey by the host's own clock."""
    return datetime.fromtimestamp(facts.machine.clock, timezone.utc)


def _kinds_to_issue(host: HostFacts, survivor: HostFacts, *, reissue: bool) -> tuple[str, ...]:
    """Return the kinds whose certificate and key are both missing, or that an interrupted run began to issue.

    With `reissue`, return every configured kind if the host's certificates have any problem.
    """
    files, conf = host.certificates, host.conf
    configured = _configured_kinds(host)
    if reissue and (
        files.problems(conf, host_time(host)) or trust_mismatch(files, host.name, survivor.certificates, survivor.name)
    ):
        return tuple(configured)
    begun = _begun_kinds(host)
    return tuple(
        k for k in configured if k in begun or not (_file(host, PAIRS[k].cert).there or _file(host, PAIRS[k].key).there)
    )


def _configured_kinds(host: HostFacts) -> list[str]:
    file = host.certificates.file
    return [k for k, one in PAIRS.items() if one.urls_in(host.conf) and all(map(file, (one.cert, one.key, one.ca)))]


def _begun_kinds(host: HostFacts) -> set[str]:
    return {kind for kind, _ in host.issuing.requests} if not host.issuing.placed else set()


def kinds_to_renew(moved: HostFacts) -> tuple[str, ...]:
    """Return the kinds whose certificate lacks a moved host's new address, or that an interrupted run began to issue."""

    def lacks_address(kind: str) -> bool:
        chain = moved.certificates.certificates_in(PAIRS[kind].cert)
        hosts = (urlsplit(url).hostname or "" for url in PAIRS[kind].urls_in(moved.conf))
        return bool(chain) and not all(matches_name(name, names_in(chain[0])) for name in hosts)

    return tuple(kind for kind in _configured_kinds(moved) if kind in _begun_kinds(moved) or lacks_address(kind))


def _names_to_keep(host: HostFacts) -> set[str]:
    """Return the names in a moved host's certificates, which clients may use, without its old addresses."""
    if host.move is None:
        return set()
    leaves = (leaf for pair in PAIRS.values() for leaf in host.certificates.certificates_in(pair.cert)[:1])
    return {name for leaf in leaves for name in names_in(leaf)} - set(host.move.old)


def _file(host: HostFacts, setting: str) -> CertificateFile:
    file = host.certificates.file(setting)
    if file is None:
        raise ValueError(f"{host.name}: {host.conf.path} does not set {host.conf.spell(setting)}")
    return file


def _paths(host: HostFacts, kind: str) -> tuple[str, str, str]:
    pair = PAIRS[kind]
    return _file(host, pair.cert).path, _file(host, pair.key).path, _file(host, pair.ca).path


def _common_name(host: HostFacts) -> str:
    """Return the host's name as `hostname -f` would. The inventory or the member's name may supply the domain."""
    own = host.machine.hostname
    return next((full for full in (host.name, _member_fqdn(host)) if full.startswith(f"{own}.")), own)


def _member_fqdn(host: HostFacts) -> str:
    """Return the member's name if it is a fully qualified host name, which clients may connect to; otherwise empty."""
    return host.conf.name if _FQDN.fullmatch(host.conf.name) else ""


def _san_entries(host: HostFacts, client_names: Collection[str]) -> tuple[str, ...]:
    """Return every address and then every name of a host, such as `IP:192.0.2.1` and `DNS:etcd-1.example.com`."""
    advertised = [urlsplit(url).hostname or "" for url in (*host.conf.peer_urls, *host.conf.client_urls)]
    unique = dict.fromkeys([*advertised, host.name, host.machine.hostname, _member_fqdn(host), *sorted(client_names)])
    addresses = [f"IP:{name}" for name in unique if is_address(name)]
    return (*addresses, *(f"DNS:{name}" for name in unique if name and not is_address(name)))


def ca_hosts(reached: Mapping[str, HostFacts], survivor: HostFacts) -> set[str]:
    """Return the hosts that have the key of the CA that the survivor trusts, or a key that cannot be identified."""
    trusted = survivor.certificates.certificates_in(PAIRS["peer"].ca)
    return {
        name
        for name, facts in reached.items()
        if facts.ca.has_key and not (trusted and facts.ca.own and facts.ca.own not in trusted)
    }


def _find_signer(reached: Mapping[str, HostFacts], survivor: HostFacts) -> tuple[str, list[str]]:
    """Return a host that can sign with the CA that the survivor trusts, or "" and the faults of each CA found."""
    trusted = survivor.certificates.certificates_in(PAIRS["peer"].ca)
    all_faults = []
    for facts in reached.values():
        if not facts.ca.has_key:
            continue
        faults = facts.ca.faults(host_time(facts))
        if not trusted:
            setting = survivor.conf.spell(PAIRS["peer"].ca)
            faults += (f"The CA that {survivor.name} trusts is unknown, because its {setting} is unset or unreadable.",)
        elif not faults and facts.ca.own not in trusted:
            faults = (f"This CA is not the one that {survivor.name} trusts.",)
        if not faults:
            return facts.name, []
        all_faults += [f"{facts.name}: {fault}" for fault in faults]
    return "", all_faults


def _explain_no_signer(faults: list[str]) -> tuple[str, str]:
    """Return why no host can sign, and the remedy."""
    if faults:
        return "\n".join(["The CA cannot sign.", *faults]), "Repair the CA."
    return (
        f"No reachable host has the CA's key, {ca.KEY}.",
        f"Bring the CA's host back, or restore {ca.FOLDER} from a backup to a reachable host, with its owners and modes.",
    )


def _no_signer_problem(host: str, kinds: Iterable[str], faults: list[str]) -> Problem:
    reason, remedy = _explain_no_signer(faults)
    return Problem(
        "ca-unavailable",
        host,
        f"It needs new certificates ({', '.join(kinds)}). {reason}",
        f"{remedy}\nTo recover without {host}, list only the other hosts under `rejoin:` in the inventory.",
    )


def _ca_bundles(
    host: HostFacts, survivor: HostFacts, signer: ca.Ca | None, kinds: Iterable[str], *, reissue: bool
) -> tuple[dict[str, str], list[Problem]]:
    """Return the CA bundles to copy from the survivor, by path, and the problems of those that stay in place."""
    bundles, problems = dict[str, str](), list[Problem]()
    for kind in kinds:
        file = _file(host, PAIRS[kind].ca)
        trusts_signer = signer is not None and signer.own in host.certificates.certificates_in(PAIRS[kind].ca)
        if file.there and (trusts_signer or signer is None):
            continue
        if file.there and not reissue:
            summary = f"{file.path} does not contain the CA that signs the new certificates."
            remedy = f"{_reissue_remedy(host.name)}\nAlternatively, install the right CA bundle yourself."
            problems.append(Problem("ca-bundle-mismatch", host.name, summary, remedy))
            continue
        source = survivor.certificates.file(PAIRS[kind].ca) or _file(survivor, PAIRS["peer"].ca)
        bundles[file.path] = source.pem.decode("ascii", "replace")
    return bundles, list(dict.fromkeys(problems))  # both kinds usually share one bundle


def describe_missing_ca(survey: Mapping[str, HostFacts | UnreachableHost], survivor: str) -> list[str]:
    """Return a warning if the cluster's CA is lost, unreachable or unusable.

    If no host has the CA directory, the cluster's CA is managed elsewhere, and there is no warning.
    """
    reached = {name: facts for name, facts in survey.items() if isinstance(facts, HostFacts)}
    survivor_facts = reached.get(survivor)
    if survivor_facts is None or not any(facts.ca.there for facts in reached.values()):
        return []
    signer, faults = _find_signer(reached, survivor_facts)
    if signer:
        return []
    reason, remedy = _explain_no_signer(faults)
    unreachable = [name for name in survey if name not in reached]
    if unreachable and not faults:
        reason += f" It may be on an unreachable host: {', '.join(unreachable)}."
    consequence = (
        "Until that is fixed, new hosts cannot get certificates. "
        "Do not scale up with the cluster's installer: it would silently create a new CA that no member trusts."
    )
    return [f"{reason}\n{consequence}\n{remedy}"]
