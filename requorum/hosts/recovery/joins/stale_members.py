"""Handle hosts that were unreachable in the survey and come back with their old data.

Before the forced start, such a host stops the run. After it, the host is fenced and its data is compared with the survivor's.
"""

import socket
import time
from collections import Counter
from collections.abc import Callable, Mapping, Sequence
from concurrent.futures import Future, wait
from dataclasses import dataclass, replace
from functools import partial
from itertools import compress
from typing import TypeVar
from urllib.parse import urlsplit

from requorum.common import invocation
from requorum.common.problems import Problem
from requorum.common.shell import sh
from requorum.common.threads import map_concurrently, start_daemon
from requorum.etcd.api.client import PROBE
from requorum.etcd.storage.backend import Db, read_db
from requorum.etcd.storage.errors import DataError
from requorum.hosts.diagnosis.lineage import is_freshly_bootstrapped
from requorum.hosts.diagnosis.unreachable import Survey, likely_urls
from requorum.hosts.diagnosis.verdict.dataless import is_dataless
from requorum.hosts.diagnosis.verdict.diagnose import diagnose
from requorum.hosts.diagnosis.verdict.result import HostDiagnosis
from requorum.hosts.facts.host import HostFacts
from requorum.hosts.facts.without_member import emptied_hosts
from requorum.hosts.recovery import locks, waits
from requorum.hosts.recovery.fixtures.cluster import Cluster, EtcdMember
from requorum.hosts.recovery.run import Run
from requorum.hosts.storage.member_data import fetched_store
from requorum.hosts.survey.addresses import foreign_urls
from requorum.hosts.survey.comparisons.hashes import (
    COMPACTED,
    DatabaseFile,
    has_same_hash,
    page_bounds,
    require_revision,
)
from requorum.hosts.survey.comparisons.keys import KeyComparison, SavedKeys
from requorum.hosts.survey.errors import IdleHostError
from requorum.hosts.survey.surveyor import Surveyor
from requorum.inventory import EtcdHost
from requorum.remote import Remote, RemoteError, UnexpectedOutputError, harmless
from requorum.remote.connection import connect
from requorum.remote.control_lock import LockedError
from requorum.remote.dialler import BRIEF_SECONDS, Dialler
from requorum.remote.endpoint import resolve
from requorum.remote.probes import ports
from requorum.remote.probes.database import read_database
from requorum.run.diagnosis import Diagnosis
from requorum.run.unknown import UnreachableHost, as_unreachable
from requorum.run.verdict import Verdict

Seen = TypeVar("Seen")

PROBE_SECONDS = 2.0
"""The timeout of one connection attempt. It is short, because the cluster is down while these run."""


def do_not_force_advice() -> str:
    """Return the warning for a recovery that stops before the forced start because the situation has changed."""
    return f"Do not force a new cluster manually. To undo the changes so far, run `{invocation.command('abort')}`."


def stop_manually_advice() -> str:
    """Return what to do about a removed member that Requorum cannot fence."""
    return (
        "Removed members can form their old quorum and accept writes that the recovered cluster will never have.\n"
        "Confirm that the address still belongs to that host.\n"
        "Stop and disable etcd there, or power the host off.\n"
        "Then fix the error shown above and rerun."
    )


@dataclass(frozen=True)
class _OpenPort:
    url: str
    seen_from: str

    def __str__(self) -> str:
        return f"{self.url} accepts connections from {self.seen_from}."


class _LongProbes(dict[float, Future[list[str]]]):
    """The long probes that this process has begun, by the time of their start."""


# Before the forced start


def begin_probe(cluster: Cluster) -> None:
    """Begin a long probe for `check_none_returned` now, if an earlier run has shortened the wait.

    That probe must end just before the forced start, and should not prolong the outage. The check uses the oldest one
    that is still running, or begins its own. So call this before each slow piece of work.
    """
    run = cluster.run
    if not run.changes:
        return
    silences = (dialler.silence for dialler in run.diallers.values())
    if any(silence and silence.relied_on for silence in silences):
        _begin_long_probe(run, cluster.reached)


def _begin_long_probe(run: Run, reached: Sequence[HostFacts]) -> None:
    probes = run.resource(_LongProbes, lambda _: _LongProbes())
    probes[time.monotonic()] = start_daemon(_probe, run, reached, PROBE_SECONDS, {})


def check_none_returned(cluster: Cluster) -> list[Problem]:
    """Return a problem if a host that was unreachable in the survey shows signs of life now.

    SSH is tried from the control node, and etcd's ports from the control node and every reachable host, all concurrently.
    A refused connection is not a sign of life: a host that was declared lost may well be running without etcd.

    A recovery goes on only after the whole wait without a response, counted from the survey's first dial.
    """
    run = cluster.run
    reached = cluster.reached
    run.defer_if_assumed()
    unreachable = _unreachable_hosts(run)
    if len(reached) == len(run.survey) and set(run.inventory.decisions.lost) <= set(run.survey):
        return []
    signs = _find_signs_of_life(run, unreachable, reached)
    if not signs:
        waits.record_waits(run)
        return []
    lines = ["A host that was unreachable in the survey is back.", *signs]
    diagnosis = cluster.diagnose_again()
    if diagnosis.verdict is not Verdict.LOST:
        return [_verdict_changed(diagnosis, lines)]
    remedy = f"Rerun. Requorum fences the hosts that are back, and then continues.\n{do_not_force_advice()}"
    return [Problem("host-returned", "", "\n".join([*lines, "Quorum is still lost."]), remedy)]


def _find_signs_of_life(run: Run, unreachable: Sequence[EtcdHost], reached: Sequence[HostFacts]) -> list[str]:
    """Probe etcd's ports and SSH until the wait is over.

    A long probe finds a host on a slow link. A brief one at its end finds a host that has only just come back.
    """
    diallers = {host.name: dialler for host in unreachable if (dialler := run.diallers.get(host.name))}

    def wait_out(leaving: float) -> None:
        for dialler in diallers.values():
            dialler.wait_out(leaving=leaving)

    if not run.changes:
        return _probe(run, reached, BRIEF_SECONDS, diallers)

    # Use the oldest long probe that is still running, or begin one.
    wait_out(leaving=PROBE_SECONDS)
    probes = run.resource(_LongProbes, lambda _: _LongProbes())
    oldest = time.monotonic() - PROBE_SECONDS
    if not any(start > oldest for start in probes):
        _begin_long_probe(run, reached)
    began = min(start for start in probes if start > oldest)
    long_probe = probes[began]
    seconds_until_brief = max(0.0, began + PROBE_SECONDS - BRIEF_SECONDS - time.monotonic())
    if wait([long_probe], seconds_until_brief).done and long_probe.result():
        return long_probe.result()

    wait_out(leaving=BRIEF_SECONDS)
    brief_signs = _probe(run, reached, BRIEF_SECONDS, diallers)
    wait_out(leaving=0)

    signs = []
    for start, probe in probes.items():
        if start <= began or probe.done():  # A later probe is not waited for.
            signs += probe.result()
    signs += brief_signs
    if signs:
        return list(dict.fromkeys(signs))
    returned = (name for name, dialler in diallers.items() if dialler.has_returned)
    return [f"{name} has responded to SSH." for name in returned if not _has_no_member(name, run.surveyor)]


def check_quorum_still_lost(cluster: Cluster, *signs: str) -> list[Problem]:
    """Return a problem if the verdict is no longer `lost`.

    Surveys again only if some host was unreachable, or if `signs` name a reason for doubt.
    """
    cluster.run.defer_if_assumed()
    if not signs and not _unreachable_hosts(cluster.run):
        return []
    diagnosis = cluster.diagnose_again()
    return [] if diagnosis.verdict is Verdict.LOST else [_verdict_changed(diagnosis, signs)]


def check_no_data_returned(cluster: Cluster) -> list[Problem]:
    """Return a problem if a fenced host has gained a WAL since the survey: a disk was mounted, or data was restored.

    A WAL that changes neither the verdict nor the survivor is ignored. An emptied host's etcd may have created one just
    before it was fenced.
    """
    cluster.run.defer_if_assumed()
    emptied = [facts for facts in cluster.reached if facts.name in cluster.diagnosis.others and not facts.has_data]
    with_wal = compress(emptied, map_concurrently(partial(_has_wal, cluster.run), emptied))
    lines = [f"{facts.name} has data again." for facts in with_wal]
    if len(cluster.diagnosis.rejoined) > 1:
        lines.append("The rejoined hosts could commit writes without the survivor until they were stopped.")
    diagnosis = cluster.diagnose_again() if lines else cluster.diagnosis
    if (diagnosis.verdict, diagnosis.survivor) == (Verdict.LOST, cluster.diagnosis.survivor):
        return []
    if diagnosis.verdict is not Verdict.LOST:
        return [_verdict_changed(diagnosis, lines)]
    summary = "\n".join([*lines, f"{diagnosis.survivor} now has the most recent data."])
    remedy = f"Rerun. Requorum then uses {diagnosis.survivor} as the survivor.\n{do_not_force_advice()}"
    return [Problem("data-returned", "", summary, remedy)]


def is_still_empty(cluster: Cluster, facts: HostFacts) -> bool:
    """Return whether a host that had no data has no WAL now. Once it is fenced, only that could change the verdict."""
    if facts.has_data or not is_dataless(cluster.diagnosis, facts):
        return False
    try:
        return not _has_wal(cluster.run, facts)
    except RemoteError:  # A survey of the host shows what that means.
        return False


def _has_wal(run: Run, facts: HostFacts) -> bool:
    script = sh(t"ls {facts.conf.wal_dir} 2>/dev/null | grep '[.]wal$' || true")
    return bool(run.remotes[facts.name].run(script, seconds=30).stdout.strip())


def check_quorum_not_regained(diagnosis: Diagnosis, code: str, signs: Sequence[str] = ()) -> list[Problem]:
    """Return the good news that quorum is back, if it is. It is a problem, because it must stop a forced start.

    Args:
        code: the problem's code.
        signs: what has led to the new survey.
    """
    has_quorum = diagnosis.verdict in (Verdict.HEALTHY, Verdict.DEGRADED, Verdict.UNFINISHED) and not diagnosis.down
    # A quorum that is in doubt, such as that of an empty cluster, is no good news.
    if not has_quorum or diagnosis.problems or diagnosis.never_written:
        return []
    news = "The cluster has regained quorum by itself, so this run has stopped without forcing a new cluster."
    remedy = "Run the same command again. It keeps the running cluster, and finishes what is left."
    return [Problem(code, "", "\n".join([news, *signs]), remedy)]


def _verdict_changed(diagnosis: HostDiagnosis, cause: Sequence[str] = ()) -> Problem:
    if regained := check_quorum_not_regained(diagnosis, "verdict-changed", cause[:1]):
        return regained[0]
    lines = [
        *cause,
        f"The verdict is now: {diagnosis.reported_verdict.value}.",
        *(() if diagnosis.advice else diagnosis.proof),
    ]
    return Problem("verdict-changed", "", "\n".join(lines), "\n".join([*diagnosis.advice, do_not_force_advice()]))


# After the forced start


def check_unreachable_stopped(cluster: Cluster) -> list[Problem]:
    """Return a problem if etcd listens on a host that was unreachable in the survey.

    Call this once those hosts are no longer members. etcd's ports are probed from the control node and from the survivor,
    because SSH may be the only thing that is broken there. Raises RemoteError if the survivor cannot be reached.
    """
    run = cluster.run
    survivor = cluster.survivor
    hosts_by_url = likely_urls(survivor.surveyed, run.inventory, run.survey)
    open_ports = _run_concurrently(_port_probes(list(hosts_by_url), [survivor.surveyed], run))
    first_by_url = {port.url: port for port in reversed(open_ports)}
    listening = [
        f"{name or 'Former address of a removed member'}: {first_by_url[url]}"
        for url, name in hosts_by_url.items()
        if url in first_by_url
    ]
    if not listening:
        return []
    reasons = _run_concurrently([partial(_explain_unfenced, host, run) for host in _unreachable_hosts(run)])
    lines = ["etcd is listening on a host that is no longer a member.", *listening, *reasons]
    return [Problem("stale-member-listening", "", "\n".join(lines), stop_manually_advice())]


def _explain_unfenced(host: EtcdHost, run: Run) -> list[str]:
    try:
        facts = run.surveyor.read_host(host.name)
    except RemoteError as error:
        return [f"{host.name} cannot be inspected: {error.found}", error.advice]
    return [] if facts.fenced else [f"{host.name} is reachable now. A rerun reports which cluster it belongs to."]


def returned_stale_members(cluster: Cluster) -> list[EtcdMember]:
    """Lock and return the hosts of removed members that were unreachable in the survey and are reachable now.

    The result is empty in a read-only run, and if the new verdict does not allow any change. A host whose output cannot be
    parsed counts as still unreachable, so that the others get fenced. Raises RemoteError, also if another run has locked
    one of these hosts.
    """
    run = cluster.run
    if not run.changes:
        return []
    probes = [partial(_probe_ssh, host, run.surveyor, run.diallers.get(host.name)) for host in _unreachable_hosts(run)]
    if not _run_concurrently(probes):
        return []
    survey = _survey_again(run)
    diagnosis = diagnose(run.inventory, survey)
    names = set(diagnosis.stale_members if diagnosis.acts else ()) - set(run.reached)
    returned = [facts for name, facts in survey.items() if name in names and isinstance(facts, HostFacts)]
    for facts in returned:
        _lock(run, facts)
    return [EtcdMember(run, facts.name, facts) for facts in returned]


def _survey_again(run: Run) -> Survey:
    """Survey again. A newly reachable host whose output cannot be parsed counts as unreachable."""
    unparsed: dict[str, UnreachableHost] = {}
    while True:
        remotes = {name: remote for name, remote in run.surveyor.remotes.items() if name not in unparsed}
        try:
            return {**replace(run.surveyor, remotes=remotes).all(run.survey), **unparsed}
        except UnexpectedOutputError as error:
            if error.host not in remotes.keys() - run.reached.keys():
                raise
            unparsed[error.host] = as_unreachable(error.host, error)


def _lock(run: Run, facts: HostFacts) -> None:
    holder = f"a lock held by {facts.lock.description}"
    advice = "Wait until that run has ended, then rerun."
    if not facts.lock.alive:
        try:
            return locks.lock_hosts(run, {facts.name: facts})
        except LockedError as error:
            holder, advice = str(error), error.advice
    raise RemoteError(facts.name, expected="a host that is not locked", found=holder, advice=advice)


# Probes


def _unreachable_hosts(run: Run) -> list[EtcdHost]:
    names = [name for name, facts in run.survey.items() if isinstance(facts, UnreachableHost)]
    return [run.inventory.host(name) for name in names if name not in emptied_hosts(run.survey)]


def _probe(run: Run, reached: Sequence[HostFacts], seconds: float, through: Mapping[str, Dialler]) -> list[str]:
    probes: list[Callable[[], Sequence[object]]] = [
        *(partial(_probe_ssh, host, run.surveyor, through.get(host.name)) for host in _unreachable_hosts(run)),
        *_port_probes(foreign_urls(reached), reached, run, seconds),
    ]
    return [str(sign) for sign in _run_concurrently(probes)]


def _run_concurrently(probes: Sequence[Callable[[], Sequence[Seen]]]) -> list[Seen]:
    return [seen for results in map_concurrently(lambda probe: probe(), probes) for seen in results]


def _probe_ssh(host: EtcdHost, surveyor: Surveyor, dialler: Dialler | None) -> list[str]:
    """Describe the host's response to SSH; nothing if it shows no sign of life."""
    try:
        if host.is_local:
            sign = f"{host.name} is the machine that Requorum runs on."
        else:
            if dialler and dialler.silence:
                dialler.open().close()
            else:
                connect(resolve(host), PROBE_SECONDS, login_seconds=PROBE_SECONDS).close()
            sign = f"{host.name} is reachable over SSH."
    except RemoteError as error:
        failure = as_unreachable(host.name, error)
        if not failure.alive:
            return []
        sign = f"{host.name} {failure.responder} SSH: {failure.reason}"  # a login may take longer than the probe allows
    return [] if host.lost and _has_no_member(host.name, surveyor) else [sign]


def _has_no_member(name: str, surveyor: Surveyor) -> bool:
    """Return whether the host is up, and has neither a known member nor an etcd process.

    Any other error may come from a host that is booting.
    """
    try:
        surveyor.read_host(name)
    except RemoteError as error:
        return isinstance(error, IdleHostError)
    return False


def _port_probes(
    urls: list[str], hosts: Sequence[HostFacts], run: Run, seconds: float = PROBE_SECONDS
) -> list[Callable[[], list[_OpenPort]]]:
    targets = sorted({(url, facts.conf.resolve_url(url)) for url in urls for facts in hosts})
    return [
        *(partial(_probe_from_control_node, url, resolved, seconds) for url, resolved in targets),
        *(partial(_probe_from_host, run.remotes[facts.name], urls, seconds) for facts in hosts),
    ]


def _probe_from_control_node(url: str, resolved: str, seconds: float) -> list[_OpenPort]:
    parts = urlsplit(resolved)
    try:
        socket.create_connection((parts.hostname or "", parts.port or 0), timeout=seconds).close()
    except OSError:
        return []
    return [_OpenPort(url, "the control node")]


def _probe_from_host(remote: Remote, urls: list[str], seconds: float) -> list[_OpenPort]:
    result = remote.run(harmless(ports.command(urls, seconds)), seconds=30)
    return [_OpenPort(url, remote.name) for url in ports.parse(result.stdout)]


# Comparing a removed member's data


def compare_stale_member(cluster: Cluster, old: EtcdMember) -> str:
    """Describe how a removed member's data differs from the survivor's: both revisions, and counts of differing keys.

    The removed member's last state is compared with the survivor's state at the lower of the two revisions.
    """
    survivor = cluster.survivor
    data = old.surveyed.data
    set_aside = "Its data is kept in a separate directory."
    if is_freshly_bootstrapped(old.surveyed):
        return "The removed member contains no data. Its data directory was emptied, and etcd then started by itself."
    if data is None or data.db is None:
        return f"The removed member has no readable database. {set_aside}"
    try:
        # Read again, because the member may have accepted writes between the survey and its fence.
        db = read_database(cluster.run.remotes[old.name], old.surveyed.conf.snap_dir, read_db())
        revision, current = db.revision, survivor.revision()
        counts = _count_differences(cluster, old, db, min(revision, current))
    except (DataError, OSError, UnexpectedOutputError) as error:
        reason = error.found if isinstance(error, UnexpectedOutputError) else str(error)
        if COMPACTED not in reason:
            return f"The removed member cannot be compared with {survivor.name}: {reason.rstrip('.')}. {set_aside}"
        counts = None  # A revision bump compacts the history. A later step compares the backups instead.
    revisions = f"The removed member is at revision {revision}, the survivor at {current}."
    if counts is None:
        compacted = f"The survivor has compacted revision {min(revision, current)}, so this step compares no keys."
        return f"{revisions} {set_aside} {compacted}"
    if not counts:
        return f"{revisions} No key differs at revision {min(revision, current)}."
    return (
        f"{revisions} {counts.total()} keys differ: {counts['old']} only on {old.name}, {counts['survivor']} only on "
        f"{survivor.name}, {counts['both']} with different values. Nothing is merged. {set_aside}"
    )


def _count_differences(cluster: Cluster, old: EtcdMember, db: Db, revision: int) -> Counter[str]:
    """Count the keys that differ from the survivor's at a revision, by where they exist: `old`, `survivor` or `both`."""
    remotes = cluster.run.remotes
    survivor = cluster.survivor.surveyed
    remote = remotes[survivor.name]
    path = f"{old.surveyed.conf.snap_dir}/db"
    file = DatabaseFile(remotes[old.name], old.surveyed, path, db, str(cluster.backup.sandbox))
    require_revision(remote, revision)  # before anything is fetched
    if revision == db.revision and has_same_hash(remote, survivor, file):
        return Counter()
    with fetched_store(file.remote, path) as store:
        comparison = KeyComparison(remote, SavedKeys(store, page_bounds(remote, survivor)), "removed member")
        return Counter(
            "both" if saved and served else "old" if saved else "survivor"
            for key, saved, served in comparison.differences(revision)
            if not key.startswith(PROBE.encode())
        )
