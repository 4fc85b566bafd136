"""Find the members that have moved, and the member URLs that belong to no reached host."""

from collections.abc import Collection, Sequence
from dataclasses import replace

from requorum.common.parsing.secrets import redact_value
from requorum.common.parsing.urls import THIS_MACHINE, host_of
from requorum.etcd.config.model import is_url
from requorum.hosts.diagnosis.addresses import is_stalled, names_to_resolve, with_move
from requorum.hosts.facts.host import HostFacts
from requorum.hosts.facts.network.addresses import answering_command, parse_resolved, resolve_command
from requorum.remote import (
    Remote,
    harmless,
)
from requorum.remote.answers import (
    UnexpectedOutputError,
)


def locate_member(remote: Remote, facts: HostFacts, reached: Collection[HostFacts]) -> HostFacts:
    """Return a host's facts with its move, if any. The host is asked only if a move is suspected.

    Raises RemoteError.
    """
    address, resolved = remote.host.address, dict[str, tuple[str, ...]]()
    if names := names_to_resolve(facts, address):
        resolved = parse_resolved(remote.run(harmless(resolve_command(names)), seconds=30).stdout)
    located = with_move(facts, address, resolved, stalled=is_stalled(reached))
    move = located.move
    is_unconfirmed = move is not None and not (move.old or move.is_reachable or move.is_rejected)
    if move and is_unconfirmed and facts.processes:
        # An etcd that still answers as it is listed was not restarted with these settings, and may be in a quorum.
        own = [url for url in move.listed if url.startswith("http") and host_of(url) not in THIS_MACHINE]
        if own and remote.run(harmless(answering_command(own)), seconds=30).stdout.strip():
            located = replace(facts, move=None)
    remote.variables = located.variables
    return located


def foreign_urls(reached: Sequence[HostFacts]) -> list[str]:
    """Return the member URLs that these hosts know of and that belong, or used to belong, to none of them."""
    former = {address for facts in reached if facts.move for address in facts.move.former}
    own = {url for f in reached for url in (*f.conf.peer_urls, *f.conf.client_urls, *(f.move.listed if f.move else ()))}
    urls = set().union(*map(_known_urls, reached)) - own
    return sorted(url for url in urls if host_of(url) not in former)


def _known_urls(facts: HostFacts) -> set[str]:
    """Return the member URLs in a host's configuration, member list, data and marker.

    Raises UnexpectedOutputError for a malformed URL: a member that cannot be probed may still be running.
    """
    conf = facts.conf
    urls = {url for _, url in conf.initial_cluster}
    if malformed := ", ".join(sorted(redact_value(url) for url in urls if url and not is_url(url))):
        restart = "etcd does not need a restart."
        if facts.advisor.restarts_on_edit:
            restart = "The edit restarts etcd, so make it on one host at a time."
        raise UnexpectedOutputError(
            facts.name,
            expected=f"only comma-separated NAME=URL pairs in {conf.locate('initial-cluster')}, "
            f"line {conf.line_of('initial-cluster')}",
            found=malformed,
            advice=f"Correct that line, then run the same command again. {restart}",
        )
    return urls | facts.urls_of_members
