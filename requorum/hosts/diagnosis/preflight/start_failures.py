"""Explain why a member that has its data is not running or accepts no writes."""

from __future__ import annotations

from collections.abc import Iterable, Sequence

from requorum.common.parsing.urls import host_of
from requorum.common.problems import Problem
from requorum.etcd.api.responses import Member
from requorum.etcd.storage.backend import DbMember
from requorum.etcd.tls.certificates import is_address
from requorum.etcd.versions import release_of, shown
from requorum.hosts.diagnosis.hazards.misplaced_data import describe_other_data
from requorum.hosts.diagnosis.manual_edits import describe_edit
from requorum.hosts.diagnosis.preflight.capacity import has_alarm
from requorum.hosts.diagnosis.preflight.clocks import clock_of
from requorum.hosts.diagnosis.preflight.space import check_not_full
from requorum.hosts.facts.host import HostFacts
from requorum.hosts.facts.network.addresses import listens_at

GONE = "its data is gone"
_ACCEPTS_NEWER = "next-cluster-version-compatible"
"""The setting with which etcd 3.4 runs on the data of 3.5."""


def in_start_order(hosts: Iterable[HostFacts]) -> list[HostFacts]:
    """Return the hosts with the most up-to-date WAL first and, among equals, the easiest to start."""
    by_ease = sorted(hosts, key=lambda f: (f.unit.fenced, f.unit.masked))
    return sorted(by_ease, key=lambda f: (f.data.last if f.data is not None else None) or (0, 0), reverse=True)


def lacks_usable_data(facts: HostFacts) -> bool:
    """Return whether no acknowledged write can be read here: the data is gone, damaged, or new from an empty start."""
    data = facts.data
    return data is None or data.empty or data.unwritten or bool(data.error)


def describe_unusable_data(facts: HostFacts) -> str:
    """Return why a reachable host's data directory has no usable member data, as a clause without a final full stop."""
    if facts.data is None or facts.data.empty:
        if "member" not in facts.machine.data_entries:
            return _with_other_data(GONE, facts)
        no_wal = f"its data has no WAL ({facts.conf.wal_dir})"
        return _with_other_data(no_wal, facts) if describe_other_data(facts) else f"{no_wal} and is unusable"
    if facts.data.unwritten:
        return _with_other_data("its WAL contains no writes, as when etcd starts with an empty data directory", facts)
    if facts.data.crash and facts.data.crash.is_predicted:
        return f"etcd cannot start, because {facts.data.crash.message}"
    if facts.data.crash and not facts.data.error:
        return f"etcd crashes on its data ({facts.data.crash.message})"
    return facts.data.error.removesuffix(".") or "it has another member's data"


def _with_other_data(clause: str, facts: HostFacts) -> str:
    other = describe_other_data(facts).removesuffix(".")
    return f"{clause}. {other}" if other else clause


def check_not_masked(facts: HostFacts) -> list[Problem]:
    """Return a problem if etcd's unit is masked. Requorum's own fence is never a mask."""
    runtime = facts.unit.runtime
    # If a pod's manifest is missing, the unit must stay masked; `check_host` reports that case.
    if runtime.manifest_missing or not facts.unit.masked:
        return []
    summary = f"{runtime.unit} is masked. Requorum did not mask it."
    return [Problem("unit-masked", facts.name, summary, f"Run:\n  systemctl unmask {runtime.short}")]


def port_conflicts(facts: HostFacts) -> list[Problem]:
    taken = sorted((facts.conf.client_ports | facts.conf.peer_ports) & facts.machine.ports)
    if facts.processes or not taken:
        return []
    summary = f"Another process listens on port {' and '.join(map(str, taken))}."
    holders = (one for one in facts.machine.listeners if one.port in taken)
    summary += "".join(f" Process {one.pid} ({one.program}) has port {one.port}." for one in holders)
    return [Problem("port-in-use", facts.name, summary, "Find that process and stop it:\n  ss -ltnp")]


def start_obstacles(facts: HostFacts) -> list[Problem]:
    """Return what would prevent etcd from starting with the data and certificates on this host.

    This applies even while etcd is running: it may have started before the problem arose, and it will be restarted.
    """
    return [
        *check_not_masked(facts),
        *check_ownership(facts),
        *check_not_older_than_data(facts),
        *port_conflicts(facts),
        *check_certificates(facts),
    ]


def check_not_older_than_data(facts: HostFacts) -> list[Problem]:
    """Return a problem if a newer minor release has written the data, as after an upgrade that was rolled back."""
    version, db = facts.machine.etcd_version, facts.data.db if facts.data else None
    own, needed = release_of(version), release_of(db.cluster_version if db else "")
    accepts_newer = facts.conf.get(_ACCEPTS_NEWER) or facts.has_flag(_ACCEPTS_NEWER)
    if not own or own >= needed or facts.version_unconfirmed or accepts_newer:
        return []
    summary = f"etcd is {version}, but its data was written by etcd {shown(needed)}. An older release cannot use it."
    wanted = f"etcd {shown(needed)}"
    remedy = f"Replace {facts.image} with an image of {wanted}" if facts.image else f"Install {wanted} on this host"
    return [Problem("etcd-older-than-data", facts.name, summary, f"{remedy}, then rerun. Leave the data as it is.")]


def check_ownership(facts: HostFacts) -> list[Problem]:
    """Return a problem if etcd's user cannot use the data that the host has."""
    loaded, path = facts.unit.load == "loaded", facts.machine.wrong_owner
    runs_as_root = facts.unit.runtime.manifest_missing or (loaded and facts.unit.user in ("", "root"))
    if not path or runs_as_root:
        return []
    user = facts.unit.user
    path += f" ({facts.machine.wrong_access})" if facts.machine.wrong_access else ""
    summary = (
        f"{path} is not owned, readable and writable by {user}."
        if loaded
        else f"The owner of {path} cannot read and write it."
    )
    return [Problem("data-permissions", facts.name, summary, "Restore its owner and mode with chown and chmod.")]


def check_certificates(facts: HostFacts) -> list[Problem]:
    """Return the problems of a host's certificates. If a wrong clock may be why some are not valid, name it instead."""
    moved = facts.move.certificates if facts.move else ()
    return clock_of(facts).judge(lambda now: facts.certificates.problems(facts.conf, now, but=moved, host=facts.name))


def down_reasons(facts: HostFacts) -> list[Problem]:
    """Return what keeps etcd from running properly on this host, as far as the facts show."""
    machine, problems = facts.machine, []
    if not machine.etcd_version and not facts.version_unknown:
        summary = "etcd is not installed, or `etcd --version` fails."
        problems.append(Problem("etcd-missing", facts.name, summary, "Reinstall the version that this host had."))
    return [
        *problems,
        *check_not_full(facts),
        *check_not_older_than_data(facts),
        *check_ownership(facts),
        *facts.advisor.config_problems(facts),
        *port_conflicts(facts),
        *check_certificates(facts),
        *check_peer_urls(facts),
    ]


def advertised_url_problem(facts: HostFacts, own: Member | DbMember) -> Problem:
    conf = facts.conf
    found = conf.settings.get("initial-advertise-peer-urls")
    remedy = f"Correct {conf.locate('initial-advertise-peer-urls')}."
    if not facts.advisor.edits_settings:
        remedy = describe_edit(facts, {"initial-advertise-peer-urls": ",".join(own.peer_urls)})
    return Problem(
        "peer-url-mismatch",
        facts.name,
        f"{conf.source.place_of(found)} advertises {', '.join(conf.peer_urls) or 'no peer URL'}, "
        "but the other members know this one at "
        f"{', '.join(own.peer_urls)}.",
        remedy,
    )


def check_peer_urls(facts: HostFacts) -> list[Problem]:
    """Return the peer settings that cannot be adopted, because they lead elsewhere or contradict each other."""
    data = facts.data
    own = next((m for m in data.members if m.id == data.node_id), None) if data and not facts.move else None
    if own is not None and own.peer_urls and not set(own.peer_urls) & set(facts.conf.peer_urls):
        return [advertised_url_problem(facts, own)]
    return [] if facts.api.is_healthy and not facts.move else check_peer_listener(facts)


def check_peer_listener(facts: HostFacts) -> list[Problem]:
    """Return a problem if etcd does not listen at the peer URLs that it advertises."""
    conf = facts.conf
    addresses = facts.machine.addresses
    # A name, or an address behind NAT, may lead to any interface.
    at = {url: {h for h in [host_of(url)] if is_address(h) and h in (addresses or [h])} for url in conf.peer_urls}
    if not at or any(listens_at(conf, url, at[url]) for url in at):
        return []
    bound = set(map(host_of, conf.get("listen-peer-urls").split(",")))
    if not (facts.move or facts.processes) and any(not ip or bound & {*ip, "0.0.0.0", "::"} for ip in at.values()):
        return []  # A proxy may translate the scheme or the port, so a start is worth trying.
    listen, advertise = map(conf.locate, ("listen-peer-urls", "initial-advertise-peer-urls"))
    summary = f"{listen} is {conf.effective('listen-peer-urls')}, but {advertise} is {','.join(at)}."
    return [Problem("peer-url-mismatch", facts.name, summary, "Give both the same scheme, address and port.")]


def hosts_with_alarm(answering: Sequence[HostFacts], kind: str) -> list[str]:
    return [f.name for f in answering if f.api.status and has_alarm(f, kind)]
