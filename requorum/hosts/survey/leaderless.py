"""Read why members that are running do not serve. A healthy cluster, or one with too few members, is not probed."""

from collections.abc import Collection, Mapping
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace

from requorum.common.parsing.urls import host_of
from requorum.etcd.storage.membership import quorum_of, voters_of
from requorum.hosts.diagnosis.preflight.start_failures import lacks_usable_data
from requorum.hosts.diagnosis.preflight.stopped import is_stopped
from requorum.hosts.facts.host import HostFacts
from requorum.hosts.facts.machine import activity, running
from requorum.hosts.facts.machine.activity import Activity, State
from requorum.hosts.facts.machine.running import RunningEtcd
from requorum.hosts.facts.network import peers
from requorum.hosts.facts.state import service_log
from requorum.hosts.launchers.facts.process import Process
from requorum.hosts.survey.answers import read_if_possible
from requorum.remote import Remote, harmless

_SECONDS = 45


def observe(remote: Remote, facts: HostFacts, *, is_thorough: bool = False) -> Activity | None:
    """Return what an unhealthy member's process is doing. One that reports its status is observed only if `is_thorough`."""
    process, has_status = process_of(facts), facts.api.status is not None or facts.api.denied
    if process is None or facts.api.is_healthy or (has_status and not is_thorough):
        return None
    command = activity.command(facts.conf, process.pid, has_status=has_status, is_thorough=is_thorough)
    observed = activity.parse(read_if_possible(remote, harmless(command), _SECONDS), process)
    return _with_errors(remote, observed) if is_thorough else observed


def _with_errors(remote: Remote, observed: Activity) -> Activity:
    log = read_if_possible(remote, service_log.ERRORS_COMMAND, _SECONDS)
    errors = service_log.parse_errors(log, observed.process)
    return replace(observed, errors=errors, logged_causes=service_log.parse_causes(log, observed.process))


def ask_process(remote: Remote, facts: HostFacts) -> RunningEtcd | None:
    """Ask an unhealthy member's process. A learner, or a member that denies access, has already said why it does not serve."""
    process = process_of(facts)
    status = facts.api.status
    if process is None or facts.api.is_healthy or facts.api.denied or (status and status.is_learner):
        return None
    command = running.command(facts.conf, process, may_have_leader=status is None or bool(status.leader))
    member_id = facts.data.node_id if facts.data else None
    return running.parse(read_if_possible(remote, harmless(command), _SECONDS), facts.conf, process, member_id)


def should_have_leader(reached: Collection[HostFacts]) -> bool:
    """Return whether a member runs without serving, although there is a quorum or enough members run for one."""
    suspects = [facts for facts in reached if not facts.serves_others]
    if any(facts.data and facts.data.busy for facts in suspects):  # Without a leader, etcd has nothing to write.
        return True
    waiting = [f.data for f in suspects if f.data and not lacks_usable_data(f) and not is_stopped(f)]
    may_have_quorum = any(facts.api.is_healthy or facts.serves_others or facts.listening_peer_urls for facts in reached)
    return any(may_have_quorum or len(waiting) >= quorum_of(len(voters_of(data.members))) for data in waiting)


def probe_members(remotes: Mapping[str, Remote], reached: Collection[HostFacts]) -> dict[str, HostFacts]:
    """Return the facts of the hosts that have data, with their links to each other and what their processes show."""
    members = [facts for facts in reached if facts.has_data]
    urls = [(facts.name, url) for facts in members for url in _list_probed_urls(facts)]

    def links_of(facts: HostFacts) -> tuple[peers.Link, ...]:
        process, targets = process_of(facts), [(name, url) for name, url in urls if name != facts.name]
        command = peers.command(facts.conf, process.pid if process else 0, targets)
        return peers.parse(read_if_possible(remotes[facts.name], harmless(command), _SECONDS), facts.name, targets)

    def activity_of(facts: HostFacts) -> Activity | None:
        if facts.activity and facts.activity.state is not State.WAITING:
            return _with_errors(remotes[facts.name], facts.activity)  # Its state needs no longer observation.
        return observe(remotes[facts.name], facts, is_thorough=True)

    with ThreadPoolExecutor(max_workers=3 * len(members) or 1) as pool:
        links = pool.map(links_of, members)
        activities = pool.map(activity_of, members)
        answers = pool.map(lambda facts: ask_process(remotes[facts.name], facts), members)
        return {
            facts.name: replace(facts, links=next(links), activity=next(activities), running=next(answers))
            for facts in members
        }


def _list_probed_urls(facts: HostFacts) -> list[str]:
    """Return the URLs at which its peers look for a member. An address that it has lost may be another machine's now."""
    own = [m.peer_urls for m in facts.data.members if m.id == facts.data.node_id] if facts.data else []
    listed = own[0] if own else facts.conf.peer_urls
    lost = facts.move.old if facts.move else ()
    return [url for url in listed if peers.can_probe(url) and host_of(url) not in lost]


def process_of(facts: HostFacts) -> Process | None:
    """Return the member's process; None if there is none, or if several use its data."""
    own = [process for process in facts.processes if process.has_arguments and process.uses_data_of(facts.conf)]
    return own[0] if len(own) == 1 else None
