"""Draft an inventory from the member list on one host, with or without quorum. Nothing is changed on the host.

A run must be able to match an unreachable host to its member. So a host is either named after the member, or has the
host of the member's peer URL as its name or address.
"""

from collections import defaultdict
from collections.abc import Callable, Collection, Mapping, Sequence
from contextlib import closing, suppress
from dataclasses import dataclass, replace

from requorum.cli.init.draft import Draft, DraftHost
from requorum.cli.init.health import create_surveyor, find_responses, is_serving
from requorum.cli.init.launching import LaunchOptions
from requorum.cli.init.probe import PROBE_SECONDS, Probe, probe, probe_all
from requorum.cli.init.questions import as_refusal, survey_questions
from requorum.common.parsing.urls import THIS_MACHINE, host_of
from requorum.common.threads import read_each
from requorum.etcd.tls.certificates import is_address
from requorum.hosts.diagnosis.addresses import is_anywhere
from requorum.hosts.diagnosis.assessment.origins import is_blank
from requorum.hosts.diagnosis.hazards.left_behind import find_outweighing_data
from requorum.hosts.diagnosis.lineage import own_id
from requorum.hosts.facts.host import HostFacts
from requorum.hosts.facts.marker import urls_of
from requorum.hosts.facts.network.addresses import parse_resolved, resolve_command
from requorum.hosts.launchers.facts.offline import advise_talos
from requorum.hosts.survey.discovery.discover import Hints
from requorum.hosts.survey.errors import ReprovisionedError, UndiscoveredError
from requorum.hosts.survey.histories import read_busy_member
from requorum.hosts.survey.nearby import has_data_to_compare, read_nearby_data
from requorum.hosts.survey.questions import Questions
from requorum.hosts.survey.responder import with_own_response
from requorum.inventory.address import address_fault, canonical_address, name_fault
from requorum.inventory.init_errors import MemberListError
from requorum.inventory.ssh_config import current_user
from requorum.inventory.this_machine import is_this_machine
from requorum.k3s.facts import name_node, read_server
from requorum.k3s.init import find_program, list_members
from requorum.k3s.other_members import find_running_members
from requorum.k3s.settings import SettingsError
from requorum.remote import Remote, RemoteError, UnreachableError, harmless
from requorum.remote.errors import PortClosedError, UnresolvedError
from requorum.remote.prepare import prepare_logins
from requorum.remote.sudo import uses_sudo
from requorum.run.other_data import OtherMembers

_TRY_ANOTHER = "If the cluster has other members, run the command with another member's host."
_NO_MEMBER = "{origin} also lists hosts that have no member: {hosts}. Add those that should join again."
_NOT_ASKED = (
    "{origin} also lists hosts that could not be asked: {hosts}. They are not in the member list on {given}, "
    "but may still run etcd. Add them unless they were removed on purpose."
)
_HAS_DATA = (
    "{origin} also lists hosts that have etcd's data or process, but report no members: {hosts}. They are not "
    "in the member list on {given}. Add them unless they were removed on purpose, because their data may be newer."
)
_OTHER_CLUSTER = (
    "{origin} also lists hosts that run a cluster without {given}: {hosts}. If your clients use that cluster, "
    "run the command with one of its hosts."
)
_EMPTIED_FIRST_NODE = (
    "{host} lists only itself, and shows no data that a user has written. kubeadm's first node does that after it has "
    "lost its data. If the cluster has more control-plane nodes, run the command with one of them."
)
_OTHER_API_SERVERS = (
    "etcd is kubeadm's static pod. API servers on these hosts are found automatically. List any other control-plane "
    "node, as with external etcd, under `masters`."
)
_SPLIT = (
    "The member list on {given} lacks these hosts, but their cluster still lists it: {hosts}. It may have been "
    "restored or forced alone. The inventory has the hosts of both lists, so that a plan can compare their data."
)
_EACH_ALONE = (
    "{given} and these hosts name each other in initial-cluster, but each runs a cluster of its own: {hosts}. "
    "The inventory has them all, so that a plan can compare their data."
)


@dataclass(frozen=True, slots=True)
class Peer:
    """A member, with the hosts of its URLs."""

    name: str
    """Empty if the member has never started."""
    peer_hosts: tuple[str, ...]
    client_hosts: tuple[str, ...] = ()
    is_source: bool = False
    """It runs on the host that was read."""
    folder: str = ""
    """The unused data on that host that names it, if it is not in the member list."""


_AddressOf = Callable[[Peer], str]


@dataclass(frozen=True, slots=True)
class Membership:
    """The members that one host knows of, including its own."""

    peers: tuple[Peer, ...]
    source: str
    """Where the list was found, such as "its data directory"."""
    notes: tuple[str, ...] = ()
    unlisted: tuple[Peer, ...] = ()
    """Those that only `initial-cluster` or unused data names. Either they have left the cluster, or this host has."""
    comments: tuple[str, ...] = ()
    is_serving: bool = False
    """The member that was read has quorum and no alarm."""


@dataclass(frozen=True, slots=True)
class _Answer:
    """What was found on a host that the member list lacks."""

    note: str
    peers: tuple[Peer, ...] = ()
    """The other members of its cluster, if they belong in the inventory."""
    name: str = ""
    """What its member calls itself, if that was read."""


def _read_source(host: DraftHost, unit: str, options: LaunchOptions) -> HostFacts:
    """Return the facts of the given host. `--on` may call it by its member's name, which is not known yet."""
    try:
        return _read_facts(host, Hints(unit, launching=options.for_host(host.address)))
    except RemoteError:
        for name in options.by_host.keys() - {host.address}:
            with suppress(RemoteError):
                facts = _read_facts(host, Hints(unit, launching=options.for_host(name)))
                if name in (facts.conf.name, *_hosts(facts.conf.peer_urls)):
                    return facts
        raise


def _read_facts(host: DraftHost, hints: Hints) -> HostFacts:
    """Return a host's facts, with its data if etcd's member list is missing or in doubt. Raises RemoteError."""
    with closing(Remote(host)) as remote:
        surveyor = create_surveyor({host.name: remote}, {host.name: hints})
        facts = with_own_response(surveyor.read_host(host.name), surveyor.data)
        if facts.api.members is None and facts.has_data:
            facts = replace(facts, data=surveyor.data(facts))
        elif facts.advisor.implies_control_plane and facts.api.members and len(facts.api.members.members) == 1:
            # Only its data tells a cluster of one node from a first node that has bootstrapped again.
            facts = replace(facts, live_data=read_busy_member(remote, facts))
        if has_data_to_compare(facts):
            facts = read_nearby_data({host.name: remote}, facts, [facts])
        return facts


def _ask(error: UndiscoveredError, first: Probe, unit: str, options: LaunchOptions) -> MemberListError:
    """Return the refusal of the given host. If it shows the members anyway, the refusal covers their hosts too."""
    host = first.host
    own = Questions()
    own.add(error)
    if isinstance(error, ReprovisionedError):
        own.add_cause(host.name, "", _TRY_ANOTHER)
    elif error.question and error.question.start_command:
        try:
            facts = _read_facts(host, Hints(unit, launching=options.for_host(host.address) | error.question))
            draft, probes = _draft_and_probe(find_members(facts), first)
            questions = survey_questions(options.apply(replace(draft, unit=unit)), probes)
            if questions.suggested:
                return as_refusal(questions, {peer.name: peer.address for peer in draft.etcd}, has_every_host=True)
        except UndiscoveredError as later:
            own.add(later)
        except RemoteError, MemberListError:
            pass  # The first question still stands.
    return as_refusal(own, {host.name: host.address}, has_every_host=False)


def _unreadable_error(error: RemoteError) -> MemberListError:
    reason = f"Expected {error.expected}; found {error.found.rstrip('.')}."
    return MemberListError(f"The member list could not be read from {error.host}.", reason, error.advice)


def find_members(facts: HostFacts) -> Membership:
    """Return the members from etcd's API, else from its data, else from `initial-cluster`. Raises MemberListError."""
    conf = facts.conf
    notes = []
    setting = conf.spell("initial-cluster")
    initial = [
        Peer(name, _hosts(tuple(url for other, url in conf.initial_cluster if other == name)))
        for name in dict(conf.initial_cluster)
    ]
    if facts.api.members is not None:
        source = "etcd"
        listed = [(m.id, m.name, m.peer_urls, m.client_urls) for m in facts.api.members.members]
    else:
        source = "the data directory"
        # A change that is not known to be committed may or may not take effect, so both outcomes count.
        on_disk = (*facts.data.members, *facts.data.eventual_members) if facts.data else ()
        listed = [(m.id, m.name, m.peer_urls, m.client_urls) for m in on_disk]
    peers = [Peer(name, _hosts(urls), _hosts(clients), id_ == own_id(facts)) for id_, name, urls, clients in listed]
    if not any(peer.peer_hosts for peer in peers):
        if not initial:
            reason = f"{facts.name} has no member list: etcd does not report one, and neither its data nor {setting} has one."
            raise MemberListError(reason, _TRY_ANOTHER)
        source, peers = setting, initial
        notes.append(
            f"{facts.name} has no readable member list, so the hosts are those of {setting}, which may be out of date. "
            "Add any member that has joined since."
        )
    # A recovery has removed these members, and their hosts are still to be added back.
    removed = [
        Peer("", _hosts(urls_of(line)))
        for marker in (facts.marker, facts.forced_by)
        if marker
        for line in marker.members
    ]
    peers = _distinct([*peers, *removed])
    if not any(peer.is_source for peer in peers):
        peers = _with_source(peers, Peer(conf.name, _hosts(conf.peer_urls), _hosts(conf.client_urls), is_source=True))
    # A member that first started with etcd's defaults stays listed at localhost, which does not identify its host.
    advertised = tuple(filter(_is_usable, _hosts(conf.peer_urls)))
    for index, peer in enumerate(peers):
        if peer.is_source and advertised and set(peer.peer_hosts) <= set(THIS_MACHINE):
            peers[index] = replace(peer, peer_hosts=advertised)
    for index, peer in enumerate(peers):
        if not peer.name:
            initial_names = (named.name for named in initial if _is_same(named, peer))
            peers[index] = replace(peer, name=next(initial_names, ""))
    # The member list may have an outdated name or peer URL for this host, so its settings count too.
    known = [*peers, Peer(conf.name, _hosts(conf.peer_urls))]
    unlisted = [peer for peer in initial if not any(_is_same(peer, p) or peer.name == p.name for p in known)]
    unlisted = _add_members_of_other_data(unlisted, known, facts.other_members)
    if not facts.other_members:  # Otherwise those members may have the writes, and the note about them says more.
        notes += [problem.headline for problem in find_outweighing_data([facts])]
    comments: tuple[str, ...] = ()
    if facts.advisor.implies_control_plane:
        comments = (_OTHER_API_SERVERS,)
        if len(peers) == 1 and not _has_user_data(facts):
            notes.append(_EMPTIED_FIRST_NODE.format(host=facts.name))
    # SSH cannot use a name that only etcd's container defines.
    defined = {name: address for name, address in reversed(conf.hosts) if address not in THIS_MACHINE}

    def resolve(hosts: tuple[str, ...]) -> tuple[str, ...]:
        return tuple(defined.get(host, host) for host in hosts)

    peers = [replace(p, peer_hosts=resolve(p.peer_hosts), client_hosts=resolve(p.client_hosts)) for p in peers]
    unlisted = [replace(peer, peer_hosts=resolve(peer.peer_hosts)) for peer in unlisted]
    return Membership(_in_order(peers), source, tuple(notes), tuple(unlisted), comments, is_serving(facts.api))


def _add_members_of_other_data(unlisted: list[Peer], known: list[Peer], others: Sequence[OtherMembers]) -> list[Peer]:
    """Add the members that only unused data on the host names, such as the data from before a restore."""
    peers = []
    for data in others:
        for member in data.members:
            hosts = _hosts(member.peer_urls)
            peer = Peer(member.name, hosts, folder=data.folder)
            if hosts and not any(_is_same(peer, listed) for listed in known):
                peers.append(peer if peer.name else replace(peer, name=hosts[0]))
    return _distinct([*_in_order(peers), *unlisted])


def _with_source(peers: list[Peer], own: Peer) -> list[Peer]:
    """Mark the peer that has the source's address, or else its name. Add the source if there is no such peer."""
    matches = [peer for peer in peers if _is_same(peer, own)] or [peer for peer in peers if peer.name == own.name]
    if not matches:
        return [*peers, own]
    source = replace(matches[0], client_hosts=own.client_hosts, is_source=True)
    return [source if peer == matches[0] else peer for peer in peers]


def _has_user_data(facts: HostFacts) -> bool:
    """Return whether a host's data could be read, and has more than a new, empty cluster writes by itself."""
    return facts.on_disk is not None and not facts.on_disk.error and not is_blank(facts)


def _in_order(peers: list[Peer]) -> tuple[Peer, ...]:
    return tuple(sorted(peers, key=lambda peer: (not peer.name, peer.name, peer.peer_hosts)))


def _ask_unlisted(membership: Membership, given: DraftHost, unit: str, options: LaunchOptions) -> Membership:
    """Ask the hosts that the member list lacks. After a restore or a force by hand, they run the real cluster."""
    if not membership.unlisted:
        return membership
    source = next(peer for peer in membership.peers if peer.is_source)
    hosts = {}
    for peer in membership.unlisted:
        with suppress(MemberListError):  # It has no address of its own.
            hosts[peer.name] = draft_from_members(replace(membership, peers=(*membership.peers, peer)), given).etcd[-1]
    probes = _probe_hosts(list(hosts.values()), given)

    folders = {peer.name: peer.folder for peer in membership.unlisted}

    def ask(name: str) -> _Answer:
        if name not in hosts or probes[hosts[name].name].error is not None:
            return _Answer(_NOT_ASKED)
        host = probes[hosts[name].name].host
        try:
            return _judge_unlisted(_read_source(host, unit, options), source, is_in_other_data=bool(folders[name]))
        except ReprovisionedError:
            return _Answer(_NO_MEMBER)
        except RemoteError, MemberListError:
            return _Answer(_NOT_ASKED)

    answers = read_each([peer.name for peer in membership.unlisted], ask)
    peers = list(membership.peers)
    names_by_note = defaultdict(list)
    for peer in membership.unlisted:
        answer = answers[peer.name]
        if answer.note not in (_SPLIT, _EACH_ALONE):
            continue
        if answer.name and peer.folder:
            peers.append(replace(peer, name=answer.name))  # Data may list a member without its name.
        else:
            peers.append(peer)
    # These come last, because they may not have a host at the address at which it has just responded.
    for answer in answers.values():
        peers += answer.peers
    peers = _distinct(peers)
    for peer in membership.unlisted:
        note = answers[peer.name].note
        # The other cluster's member list also brings in those of its hosts that are down.
        if note != _EACH_ALONE and any(_is_same(peer, added) for added in peers):
            note = _SPLIT
        origin = f"The data in {peer.folder}" if peer.folder else "initial-cluster"
        addresses = ", ".join(peer.peer_hosts)
        names_by_note[note, origin].append(addresses if peer.name == addresses else f"{peer.name} ({addresses})")
    notes = []
    for (note, origin), names in names_by_note.items():
        notes.append(note.format(hosts=", ".join(names), given=given.address, origin=origin))
    return replace(membership, peers=_in_order(peers), notes=(*notes, *membership.notes), unlisted=())


def _judge_unlisted(facts: HostFacts, source: Peer, *, is_in_other_data: bool = False) -> _Answer:
    """Return what a host shows that the member list of `source` lacks. Raises MemberListError.

    If the unused data on the source names this host, a stopped member counts too. It may have the rest of that history.
    """
    is_stopped_member = is_in_other_data and bool(facts.known_members)
    if facts.api.members is None and not is_stopped_member:
        # A member that was removed on purpose keeps its data too, and a recovery must not bring it back unasked.
        return _Answer(_HAS_DATA if facts.has_data or facts.processes else _NO_MEMBER)
    membership = find_members(facts)
    others = tuple(peer for peer in membership.peers if not peer.is_source and any(map(_is_usable, peer.peer_hosts)))
    if any(_is_same(peer, source) for peer in others):
        return _Answer(_SPLIT, others, facts.conf.name)
    if not others and any(_is_same(peer, source) for peer in membership.unlisted):
        return _Answer(_EACH_ALONE)
    return _Answer(_OTHER_CLUSTER)  # The host may have been reused for an unrelated cluster.


def _probe_hosts(hosts: Sequence[DraftHost], given: DraftHost) -> dict[str, Probe]:
    """Probe the hosts. One whose name only the cluster's hosts can resolve gets the address that it has on `given`."""
    probes = probe_all(hosts, _other_user(given))
    unresolved = []
    for host in hosts:
        error = probes[host.name].error
        if isinstance(error, UnresolvedError) and not error.jump:
            unresolved.append(host)
    if not unresolved:
        return probes
    addresses = _resolve_on(given, [host.address for host in unresolved])
    located = []
    for host in unresolved:
        routable = [address for address in addresses.get(host.address, ()) if not is_anywhere(address)]
        if routable:
            remark = f"{host.address} has this address on {given.address}, and did not resolve on the control node."
            located.append(replace(host, address=routable[0], remarks=(*host.remarks, remark)))
    return probes | probe_all(located, _other_user(given))


def _resolve_on(host: DraftHost, names: Collection[str]) -> dict[str, tuple[str, ...]]:
    try:
        with closing(Remote(host)) as remote:
            return parse_resolved(remote.run(harmless(resolve_command(names)), seconds=30).stdout)
    except RemoteError:
        return {}  # The screen then says that the names do not resolve.


def _other_user(given: DraftHost) -> str | None:
    """Return the user to try on the other hosts if they refuse root."""
    return current_user() if given.is_local and uses_sudo(given) else None


def _hosts(urls: tuple[str, ...]) -> tuple[str, ...]:
    return tuple(dict.fromkeys(filter(None, (host_of(url).removesuffix(".") for url in urls))))


def _is_same(peer: Peer, other: Peer) -> bool:
    return not set(peer.peer_hosts).isdisjoint(other.peer_hosts)


def _distinct(peers: list[Peer]) -> list[Peer]:
    """Return one member for each host. A restored database, for example, also lists the old cluster's members."""
    distinct: list[Peer] = []
    for peer in sorted(peers, key=lambda peer: not peer.is_source):
        if peer.peer_hosts and not any(_is_same(peer, other) for other in distinct):
            distinct.append(peer)
    return distinct


def draft_from_host(
    given: DraftHost, unit: str = "", options: LaunchOptions | None = None
) -> tuple[Draft, dict[str, Probe]]:
    """Read the members from the given host, and probe their hosts. Raises MemberListError or CredentialsError."""
    prepare_logins([given])
    first = probe(given, seconds=2 * PROBE_SECONDS)
    if first.error is not None:
        error = _unreadable_error(first.error)
        has_no_ssh = type(first.error) in (UnreachableError, PortClosedError) and not first.error.jump
        raise MemberListError(*error.args, advise_talos(given.address)) if has_no_ssh else error
    options = options or LaunchOptions()
    try:
        facts = _read_source(first.host, unit, options)
    except UndiscoveredError as undiscovered:
        if server_draft := _draft_from_server(first, unit):
            return server_draft
        raise _ask(undiscovered, first, unit, options) from None
    except RemoteError as unreadable:
        raise _unreadable_error(unreadable) from None
    draft, probes = _draft_and_probe(_ask_unlisted(find_members(facts), first.host, unit, options), first)
    return replace(draft, responses={first.host.address: find_responses(facts)}), probes


def _draft_from_server(first: Probe, unit: str) -> tuple[Draft, dict[str, Probe]] | None:
    """Return the draft and the probes if the host is a server of k3s or RKE2. Raises MemberListError."""
    name = first.host.name
    try:
        with closing(Remote(first.host)) as remote:
            if not (program := find_program(remote)):
                return None
            server = read_server(remote, program, unit)
            members = list_members(remote, server)
            others = find_running_members(remote, server) if len(members) == 1 else None
    except SettingsError as error:
        raise MemberListError(f"{name}: {error}", _TRY_ANOTHER) from None
    except RemoteError as error:
        raise _unreadable_error(error) from None
    own = {*server.addresses, *_hosts((server.peer_url,))}
    peers = []
    notes = []
    for member in members:
        hosts = _hosts(member.peer_urls)
        peers.append(Peer(name_node(member.name), hosts, is_source=not own.isdisjoint(hosts)))
    if not any(peer.is_source for peer in peers):
        notes.append(f"{name} has no readable member list that includes it. Add any other server that runs etcd.")
        peers.append(Peer("", (first.host.address,), is_source=True))
    elif others:
        peers += [Peer(name_node(member.name), _hosts(member.peer_urls)) for member in others.members]
        notes.append(
            f"{name} lists only itself. {others.describe()} At least one of them is running. "
            "The inventory has them all, so that a plan can compare their data."
        )
    elif len(peers) == 1:
        notes.append(f"{name} lists only itself. If the cluster has more servers, run the command with one of them.")
    peers = sorted(_distinct(peers), key=lambda peer: peer.name)
    source = "etcd" if server.api.members else "the data directory"
    membership = Membership(tuple(peers), source, tuple(notes), is_serving=is_serving(server.api))
    draft, probes = _draft_and_probe(membership, first)
    return replace(draft, runtime=program), probes


def _draft_and_probe(membership: Membership, first: Probe) -> tuple[Draft, dict[str, Probe]]:
    """Return the draft and the probes of its hosts. `first` is the probe of the host that was read."""
    given = first.host
    if given.is_local:
        # A peer address identifies the machine better than its name, and shows how to reach the other hosts.
        own = (
            address
            for peer in membership.peers
            if peer.is_source
            for address in peer.peer_hosts
            if is_this_machine(address)
        )
        given = replace(given, address=next(own, given.address))
        first = replace(first, host=given)
    draft = draft_from_members(membership, first.host)
    probes = _probe_hosts(draft.etcd, given)
    draft = replace(draft, etcd=tuple(probes[host.name].host for host in draft.etcd))
    source = next(host for host in draft.etcd if host.address == given.address)
    if probes[source.name].error is not None:
        # Under the member's name, other ssh_config settings or host keys apply. Keep the name that is known to work.
        draft = replace(draft, etcd=tuple(first.host if host is source else host for host in draft.etcd))
        probes = {name: attempt for name, attempt in probes.items() if name != source.name} | {given.name: first}
    return with_masters(draft, probes), probes


def draft_from_members(membership: Membership, given: DraftHost) -> Draft:
    """Return a draft with a host for each member. `given` is the host that was read. Raises MemberListError."""
    peers, notes = membership.peers, list(membership.notes)
    source = next(peer for peer in peers if peer.is_source)
    address_of, ssh = _addressing(given.address, source), given.ssh
    if address_of is None and len(peers) > 1 and not given.is_local:
        notes.append(
            f"SSH reaches this member at {given.address}, which is in none of its URLs in etcd. The other hosts have "
            "their peer addresses: correct them if SSH needs others."
        )
        if given.address in THIS_MACHINE:  # a forwarded port says nothing about the other hosts
            ssh = replace(ssh, port=None)
    hosts, taken = [], {canonical_address(given.address)}
    for number, peer in enumerate(peers):
        if peer.is_source:
            hosts.append(replace(given, name=_name(peer, peers, given.address, number)))
            continue
        wanted = (
            address_of(peer) if address_of and _has_name_or_is_peer(peer, peers, address_of) else "",
            *peer.peer_hosts,
        )
        address = next((host for host in wanted if _is_usable(host) and canonical_address(host) not in taken), "")
        if not address:
            raise MemberListError(
                f"The member {peer.name or 'without a name'} has no address of its own: {', '.join(peer.peer_hosts)}.",
                "Requorum needs one host for each member. To list the hosts yourself, start from `requorum init` alone.",
            )
        taken.add(canonical_address(address))
        hosts.append(DraftHost(_name(peer, peers, address, number), address, ssh))
    return Draft(
        f"from the member list on {given.address}, read from {membership.source}",
        tuple(hosts),
        notes=tuple(notes),
        comments=membership.comments,
        has_known_fault=not membership.is_serving or bool(membership.notes),
    )


def with_masters(draft: Draft, probes: Mapping[str, Probe]) -> Draft:
    """List the hosts that are OpenShift masters. If all that were inspected are, the others are taken to be too."""
    inspected = {name: attempt.is_master for name, attempt in probes.items() if attempt.error is None}
    if not any(inspected.values()):
        return draft
    masters = tuple(host.name for host in draft.etcd if inspected.get(host.name, all(inspected.values())))
    note = "etcd runs on OpenShift masters. Add any master without etcd under `masters`."
    if assumed := [name for name in masters if name not in inspected]:
        note += f" Not inspected, and listed as masters like the others: {', '.join(assumed)}."
    return replace(draft, masters=masters, notes=(*draft.notes, note))


def _addressing(address: str, source: Peer) -> _AddressOf | None:
    """Return how to derive a member's SSH address, by analogy with the one that the operator gave; None if unknown."""
    address, name = canonical_address(address), source.name.lower()
    peer_hosts, client_hosts = (
        list(map(canonical_address, hosts)) for hosts in (source.peer_hosts, source.client_hosts)
    )
    if address in THIS_MACHINE:
        return None
    if address in peer_hosts:
        return lambda peer: _at(peer.peer_hosts, peer_hosts.index(address))
    if address in client_hosts:
        return lambda peer: _at(peer.client_hosts, client_hosts.index(address))
    if is_address(address):
        return None
    if name and f"{address}.".startswith(f"{name}."):  # the member's name, possibly with a domain
        return lambda peer: peer.name + address.removeprefix(name)
    if name.partition(".")[0] == address:
        return lambda peer: "" if is_address(peer.name) else peer.name.partition(".")[0]
    return None


def _at(hosts: tuple[str, ...], index: int) -> str:
    return hosts[index] if index < len(hosts) else ""


def _is_usable(address: str) -> bool:
    return address not in THIS_MACHINE and address_fault(address) is None


def _has_name_or_is_peer(peer: Peer, peers: tuple[Peer, ...], address_of: _AddressOf) -> bool:
    """Return whether the host could still be matched to its member at the derived address."""
    return _has_usable_name(peer, peers) or address_of(peer) in peer.peer_hosts


def _has_usable_name(peer: Peer, peers: tuple[Peer, ...]) -> bool:
    is_unique = [member.name.lower() for member in peers].count(peer.name.lower()) == 1
    return is_unique and peer.name != "default" and name_fault(peer.name) is None


def _name(peer: Peer, peers: tuple[Peer, ...], address: str, number: int) -> str:
    if _has_usable_name(peer, peers):
        return peer.name
    names = (host for host in (*peer.peer_hosts, address) if _is_usable(host) and name_fault(host) is None)
    return next(names, f"member-{number}")
