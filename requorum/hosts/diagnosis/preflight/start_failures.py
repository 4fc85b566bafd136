"""Explain why a member that has its data is not running or accepts no writes."""

from collections.abc import Iterable, Sequence

from requorum.common.parsing.urls import host_of
from requorum.common.problems import Problem
from requorum.etcd.api.responses import Member
from requorum.etcd.storage.backend import DbMember
from requorum.etcd.tls.certificates import is_address
from requorum.etcd.versions import release_of, shown
from requorum.hosts.diagnosis.hazards.misplaced_data import describe_other_data
from requorum.hosts.diagnosis.preflight.capacity import has_alarm
from requorum.hosts.diagnosis.preflight.certificate_settings import check_file_settings
from requorum.hosts.diagnosis.preflight.clocks import clock_of
from requorum.hosts.diagnosis.preflight.identity import advise_peer_urls, choose_peer_edit
from requorum.hosts.diagnosis.preflight.listeners import check_listen_urls
from requorum.hosts.diagnosis.preflight.space import check_not_full
from requorum.hosts.facts.host import HostFacts
from requorum.hosts.facts.network.addresses import listens_at

GONE = "its data is gone"
_ACCEPTS_NEWER = "next-cluster-version-compatible"
"""The setting with which etcd 3.4 runs on the data of 3.5."""


def in_start_order(hosts: Iterable[HostFacts]) -> list[HostFacts]:
    """Return the hosts with the most up-to-date WAL first and, among equals, the easiest to start."""
    by_ease = sorted(hosts, key=lambda facts: (facts.unit.fenced, facts.unit.masked))
    return sorted(by_ease, key=_last_entry, reverse=True)


def _last_entry(facts: HostFacts) -> tuple[int, int]:
    """Return the term and the index at which the WAL ends, which is how Raft compares members in an election."""
    if facts.data is None:
        return (0, 0)
    return facts.data.last or (0, 0)


def lacks_usable_data(facts: HostFacts) -> bool:
    """Return whether no acknowledged write can be read here: the data is gone, damaged, or new from an empty start."""
    data = facts.data
    if data is None or data.empty:
        return True
    if data.unwritten:
        return True  # etcd creates such a WAL, with the old IDs, if it starts after its data was lost.
    return bool(data.error)


def describe_unusable_data(facts: HostFacts) -> str:
    """Return why a reachable host's data directory has no usable member data, as a clause without a final full stop."""
    if facts.data is None or facts.data.empty:
        if "member" not in facts.machine.data_entries:
            return _with_other_data(GONE, facts)
        no_wal = f"its data has no WAL ({facts.conf.wal_dir})"
        # If there is other data nearby, the WAL may only be misplaced, so the data is not called unusable.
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
    if facts.processes:
        return []  # The ports may be etcd's own.
    if not taken:
        return []
    summary = f"Another process listens on port {' and '.join(map(str, taken))}."
    holders = [listener for listener in facts.machine.listeners if listener.port in taken]
    summary += "".join(
        f" Process {listener.pid} ({listener.program}) has port {listener.port}." for listener in holders
    )
    # It may be another application's etcd, or a proxy that others depend on.
    remedy = "Stop that program if nothing needs it. Otherwise give it another port."
    if not holders:
        remedy += " To find it:\n  ss -ltnp"
    return [Problem("port-in-use", facts.name, summary, remedy)]


def start_obstacles(facts: HostFacts) -> list[Problem]:
    """Return what would prevent etcd from starting with the data and certificates on this host.

    This applies even while etcd is running: it may have started before the problem arose, and it will be restarted.
    """
    return [
        *check_not_masked(facts),
        *check_ownership(facts),
        *check_not_older_than_data(facts),
        *port_conflicts(facts),
        *check_listen_urls(facts),
        *check_certificates(facts),
    ]


def check_not_older_than_data(facts: HostFacts) -> list[Problem]:
    """Return a problem if a newer minor release has written the data, as after an upgrade that was rolled back."""
    version = facts.machine.etcd_version
    db = facts.data.db if facts.data else None
    own = release_of(version)
    needed = release_of(db.cluster_version if db else "")
    if not own or facts.version_unconfirmed:
        return []  # The version that will run is not known. That of the host's binary says nothing about an image.
    if own >= needed:
        return []
    if facts.conf.get(_ACCEPTS_NEWER) or facts.has_flag(_ACCEPTS_NEWER):
        return []  # The operator has downgraded on purpose.
    summary = f"etcd is {version}, but its data was written by etcd {shown(needed)}. An older release cannot use it."
    remedy = f"{advise_release(facts, shown(needed))} Leave the data as it is, and rerun."
    return [Problem("etcd-older-than-data", facts.name, summary, remedy)]


def advise_release(facts: HostFacts, release: str) -> str:
    """Return how a host gets another release of etcd. A package does not help if etcd runs from an image."""
    if facts.image:
        return f"Replace {facts.image} with an image of etcd {release} on this host."
    return f"Install etcd {release} on this host."


def check_ownership(facts: HostFacts) -> list[Problem]:
    """Return a problem if etcd's user cannot use the data that the host has."""
    path = facts.machine.wrong_owner
    if not path:
        return []
    if facts.unit.runtime.manifest_missing:
        return []  # etcd belongs in a static pod here, which runs as root whatever user the unit names.
    # A unit that is masked or missing shows no user, which must not be taken for root.
    is_loaded = facts.unit.load == "loaded"
    user = facts.unit.user
    if is_loaded and user in ("", "root"):
        return []  # root can use the files of any owner.
    if facts.machine.wrong_access:
        path += f" ({facts.machine.wrong_access})"
    if is_loaded:
        summary = f"{path} is not owned, readable and writable by {user}."
    else:
        summary = f"The owner of {path} cannot read and write it."
    return [Problem("data-permissions", facts.name, summary, "Restore its owner and mode with chown and chmod.")]


def check_certificates(facts: HostFacts) -> list[Problem]:
    """Return the problems of a host's certificates. If a wrong clock may be why some are not valid, name it instead."""
    if wrong_settings := check_file_settings(facts):
        return wrong_settings
    # The certificates that lack a host's new address are dealt with when that address is adopted.
    moved = facts.move.certificates if facts.move else ()
    return clock_of(facts).judge(lambda now: facts.certificates.problems(facts.conf, now, but=moved, host=facts.name))


def down_reasons(facts: HostFacts) -> list[Problem]:
    """Return what keeps etcd from running properly on this host, as far as the facts show."""
    machine = facts.machine
    problems = []
    # If etcd runs from an image and no container is left, its version is unknown although nothing is missing.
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
        *check_listen_urls(facts),
        *check_certificates(facts),
        *check_peer_urls(facts),
    ]


def advertised_url_problem(facts: HostFacts, own: Member | DbMember) -> Problem:
    conf = facts.conf
    setting = conf.settings.get("initial-advertise-peer-urls")
    listed = tuple(own.peer_urls)
    return Problem(
        "peer-url-mismatch",
        facts.name,
        f"{conf.source.place_of(setting)} advertises {', '.join(conf.peer_urls) or 'no peer URL'}, "
        "but the other members know this one at "
        f"{', '.join(own.peer_urls)}.",
        advise_peer_urls(facts, listed),
        edit=tuple(choose_peer_edit(facts, listed).items()),
    )


def check_peer_urls(facts: HostFacts) -> list[Problem]:
    """Return the peer settings that cannot be adopted, because they lead elsewhere or contradict each other."""
    if facts.move:
        # The run adopts the new URL, so it may differ from the member list. But etcd has to listen there.
        return check_peer_listener(facts)
    data = facts.data
    if data:
        own = next((member for member in data.members if member.id == data.node_id), None)
        # The peers use the URLs in the member list, whatever this host advertises.
        if own is not None and own.peer_urls and set(own.peer_urls).isdisjoint(facts.conf.peer_urls):
            return [advertised_url_problem(facts, own)]
    if facts.api.is_healthy:
        return []  # It serves with these settings, however wrong they look.
    return check_peer_listener(facts)


def check_peer_listener(facts: HostFacts) -> list[Problem]:
    """Return a problem if etcd does not listen at the peer URLs that it advertises."""
    conf = facts.conf
    addresses_of = {url: _find_local_addresses(facts, url) for url in conf.peer_urls}
    if not addresses_of:
        return []  # `check_host` reports the missing setting.
    if any(listens_at(conf, url, addresses) for url, addresses in addresses_of.items()):
        return []
    # A proxy may translate the scheme or the port, so a start is worth trying if the address fits. That does not apply
    # if etcd is running in vain already, or if the URL is about to be written to the member list.
    may_try = not facts.processes and not facts.move
    bound = set(map(host_of, conf.get("listen-peer-urls").split(",")))
    for addresses in addresses_of.values():
        may_be_bound = not addresses or bound & {*addresses, "0.0.0.0", "::"}
        if may_try and may_be_bound:
            return []
    listen = conf.locate("listen-peer-urls")
    advertise = conf.locate("initial-advertise-peer-urls")
    summary = f"{listen} is {conf.effective('listen-peer-urls')}, but {advertise} is {','.join(addresses_of)}."
    remedy = f"Check that the advertised URL is the intended one. {advise_peer_urls(facts, conf.peer_urls)}"
    edit = choose_peer_edit(facts, conf.peer_urls)
    return [Problem("peer-url-mismatch", facts.name, summary, remedy, edit=tuple(edit.items()))]


def _find_local_addresses(facts: HostFacts, url: str) -> set[str]:
    """Return the address of this host at which requests for a URL arrive; nothing if that may be any."""
    host = host_of(url)
    if not is_address(host):
        return set()  # A name may lead to any interface.
    if facts.machine.addresses and host not in facts.machine.addresses:
        return set()  # The host does not have this address, so it may be behind NAT.
    return {host}


def hosts_with_alarm(answering: Sequence[HostFacts], kind: str) -> list[str]:
    return [facts.name for facts in answering if facts.api.status and has_alarm(facts, kind)]
