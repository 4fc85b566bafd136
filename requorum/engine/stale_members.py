"""Hosts that come back with their old data: noticed before the force; fenced, and told of, after it."""

from __future__ import annotations

import base64
import hashlib
import json
import shlex
import socket
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace
from functools import partial
from mmap import ACCESS_READ, mmap
from urllib.parse import urlsplit

from requorum.diagnosis.lineage import is_freshly_bootstrapped
from requorum.diagnosis.unreachable import Survey, likely_urls
from requorum.diagnosis.verdict import Diagnosis, Verdict, diagnose
from requorum.engine.cluster import Cluster, EtcdMember
from requorum.engine.fetch import fetch_database
from requorum.engine.lock import LockedError
from requorum.engine.run import Run
from requorum.engine.survey import ReprovisionedError, Surveyor, UnexpectedOutputError, as_unreachable, foreign_urls
from requorum.etcd.storage.backend import KeyDigest, key_digests
from requorum.etcd.storage.errors import DataError
from requorum.facts import ports
from requorum.facts.host import HostFacts, UnreachableHost
from requorum.facts.shell import CTL, PROBE
from requorum.inventory import EtcdHost
from requorum.remote import Remote, RemoteError, temp_directory
from requorum.remote.connection import connect
from requorum.remote.endpoint import resolve

Look = Callable[[], list[str]]
"""One question to a host or a port; it returns what it saw, in words."""

START_THEM = "do as is said above, and do not force by hand; `--abort` undoes what was done until here"

STOP_THEM = (
    "make sure that the address is still that host's; stop and disable etcd there by hand, or take the host's power: with "
    "others of its kind it makes the old quorum, and takes writes that the cluster will never have. Then mend what is named, "
    "and run the same command again"
)

LOOK_SECONDS = 2.0
"""What each part of a look may take: it comes right before the force, while nothing serves."""


def check_none_returned(cluster: Cluster) -> list[str]:
    """Which hosts that were silent are there again, and what that means; empty where none is.

    Asked over SSH, and at etcd's ports from here and from every host that is reached; all at once. A connection that is
    refused is no sign: a host that was given up may well be on, without etcd.
    """
    run, reached = cluster.run, cluster.reached
    quiet = _quiet(run)
    if not quiet:
        return []
    urls = foreign_urls(reached)
    looks: list[Look] = [partial(_over_ssh, host, run.surveyor) for host in quiet]
    seen = _at_once([*looks, *_at_ports(urls, [run.remotes[facts.name] for facts in reached])])
    return [*seen, *_meaning(cluster)] if seen else []


def check_unreachable_stopped(cluster: Cluster) -> list[str]:
    """Where the etcd of a host that was silent in the survey listens now, and what SSH finds; empty where none does.

    For when none of them is a member any more. Asked at etcd's ports, from here and from the survivor: SSH may be all
    that is broken there. Raises RemoteError where the survivor cannot be asked.
    """
    run, survivor = cluster.run, cluster.survivor
    urls = likely_urls(survivor.surveyed, run.inventory, run.survey)
    seen = _at_once(_at_ports(list(urls), [run.remotes[survivor.name]]))
    first = {line.partition(" ")[0]: line for line in reversed(seen)}  # by URL: one witness is enough
    listening = [f"{name or 'where a removed member was'}: {first[url]}" for url, name in urls.items() if url in first]
    return [*listening, *_at_once([partial(_why_unfenced, host, run) for host in _quiet(run)])] if listening else []


def _why_unfenced(host: EtcdHost, run: Run) -> list[str]:
    try:
        facts = run.surveyor.one(host.name)
    except RemoteError as error:
        return [f"{host.name} cannot be read: {error.found}; {error.advice}"]
    return [] if facts.fenced else [f"{host.name} can be read: the same command says what it is a member of"]


def _at_ports(urls: list[str], remotes: list[Remote]) -> list[Look]:
    return [*(partial(_from_here, url) for url in urls), *(partial(_from_there, one, urls) for one in remotes)]


def _at_once(looks: list[Look]) -> list[str]:
    with ThreadPoolExecutor(max_workers=max(1, len(looks))) as pool:
        return [line for lines in pool.map(lambda look: look(), looks) for line in lines]


def check_quorum_still_lost(cluster: Cluster) -> list[str]:
    """What the verdict is now, if quorum is lost no more; empty where it is. Nobody looks where no host was silent."""
    if not _quiet(cluster.run):
        return []
    found = cluster.diagnose_again()
    return [] if found.verdict is Verdict.LOST else _told(found)


def _meaning(cluster: Cluster) -> list[str]:
    found = cluster.diagnose_again()
    if found.verdict is Verdict.LOST:
        return ["quorum is lost all the same: run the same command again, it fences who is back before it goes on"]
    return _told(found)


def _told(found: Diagnosis) -> list[str]:
    return [f"the verdict is now: {found.verdict.value}", *(found.advice or found.proof)]


def check_no_data_returned(cluster: Cluster) -> list[str]:
    """Which fenced hosts have a log now, and had none in the survey, and what that means: a disk was mounted, data put back.

    Empty also where that changes nothing: an emptied host's etcd may have made one before its fence.
    """
    bare = [f for f in cluster.reached if f.name in cluster.diagnosis.others and not f.has_data]
    looks = [(f.name, f"ls {shlex.quote(f.conf.wal_dir)} 2>/dev/null | grep '[.]wal$' || true") for f in bare]
    back = [name for name, look in looks if cluster.run.remotes[name].run(look, seconds=30).stdout.strip()]
    found = cluster.diagnose_again() if back else cluster.diagnosis
    if (found.verdict, found.survivor) == (Verdict.LOST, cluster.diagnosis.survivor):
        return []
    again = [f"{name} has data again" for name in back]
    if found.verdict is Verdict.LOST:
        return [*again, f"{found.survivor} holds the most now: run the same command again, it forces that one"]
    return [*again, *_told(found)]


class ReturnedMember(EtcdMember):
    """The etcd of a host that was silent in the survey, and has been read since."""

    def __init__(self, run: Run, facts: HostFacts) -> None:
        super().__init__(run, facts.name)
        self._facts = facts

    @property
    def surveyed(self) -> HostFacts:
        """What was read when it was back."""
        return self._facts


def returned_stale_members(cluster: Cluster) -> list[ReturnedMember]:
    """The hosts of removed members that were silent in the survey, and that SSH reaches now; each is locked for this run.

    None in a run that changes nothing, and none where the verdict is now one under which step 11 would not fence either.
    One that cannot be understood stays silent: the others are fenced all the same. Raises RemoteError, also where another
    run holds such a host.
    """
    run = cluster.run
    if not run.changes:
        return []
    if not _at_once([partial(_over_ssh, host, run.surveyor) for host in _quiet(run)]):
        return []
    survey = _of_those_understood(run)
    found = diagnose(run.inventory, survey)
    late = set(found.stale_members if found.acts else ()) - set(run.reached)
    back = [facts for name, facts in survey.items() if name in late and isinstance(facts, HostFacts)]
    for facts in back:
        _lock(run, facts)
    return [ReturnedMember(run, facts) for facts in back]


def _of_those_understood(run: Run) -> Survey:
    odd: dict[str, UnreachableHost] = {}
    while True:
        remotes = {name: remote for name, remote in run.surveyor.remotes.items() if name not in odd}
        try:
            return {**replace(run.surveyor, remotes=remotes).all(run.survey), **odd}
        except UnexpectedOutputError as error:
            if error.host not in remotes.keys() - run.reached.keys():
                raise
            odd[error.host] = as_unreachable(error.host, error)


def _lock(run: Run, facts: HostFacts) -> None:
    found, advice = (
        f"it is of {facts.lock.description}",
        "wait until that run has ended, then run the same command again",
    )
    if not facts.lock.alive:
        try:
            return run.lock_hosts({facts.name: facts})
        except LockedError as error:
            found, advice = str(error), error.advice
    raise RemoteError(facts.name, expected="a host whose lock is free", found=found, advice=advice)


def _quiet(run: Run) -> list[EtcdHost]:
    return [run.inventory.host(name) for name, facts in run.survey.items() if isinstance(facts, UnreachableHost)]


def _over_ssh(host: EtcdHost, surveyor: Surveyor) -> list[str]:
    try:
        connect(resolve(host), LOOK_SECONDS, login_seconds=LOOK_SECONDS).close()
        seen = f"{host.name} is reached by SSH"
    except RemoteError as error:
        silent = as_unreachable(host.name, error)
        if not silent.alive:
            return []
        seen = f"{host.name} {silent.answers} SSH: {silent.reason}"  # a login may take longer than a look
    return [] if host.lost and _made_anew(host.name, surveyor) else [seen]


def _made_anew(name: str, surveyor: Surveyor) -> bool:
    """It was there all the time, with nothing to say of the cluster. What cannot be read now may be a host that boots."""
    try:
        surveyor.one(name)
    except RemoteError as error:
        return isinstance(error, ReprovisionedError)
    return False


def _from_here(url: str) -> list[str]:
    place = urlsplit(url)
    try:
        socket.create_connection((place.hostname or "", place.port or 0), timeout=LOOK_SECONDS).close()
    except OSError:
        return []
    return [f"{url} listens, as seen from here"]


def _from_there(remote: Remote, urls: list[str]) -> list[str]:
    answer = remote.run(ports.command(urls), seconds=30)
    return [f"{url} listens, as seen from {remote.name}" for url in ports.parse(answer.stdout)]


def compare_stale_member(cluster: Cluster, old: EtcdMember) -> str:
    """What an old peer holds against the survivor, in words: its revision, and the keys that differ, counted.

    Compared at the older of the two revisions, or, where the old peer is ahead, its last state with the survivor's.
    """
    survivor, data = cluster.survivor, old.surveyed.data
    if is_freshly_bootstrapped(old.surveyed):
        return "it holds nothing: it was emptied, and its etcd had started by itself"
    if data is None or data.db is None:
        return "it has no database that can be read; its data is kept aside"
    try:
        theirs, revision = _in_database(cluster, old)
        now = survivor.revision()
        ours = _on_survivor(cluster, survivor, min(revision, now))
    except (DataError, UnexpectedOutputError) as error:
        found = error.found if isinstance(error, UnexpectedOutputError) else str(error)
        return f"what it holds cannot be compared with {survivor.name}: {found}; its data is kept aside"
    keys = {key for key in theirs.keys() | ours.keys() if not key.startswith(PROBE.encode())}
    differ = [key for key in keys if theirs.get(key) != ours.get(key)]
    said = f"it is at revision {revision}, the survivor at {now}: "
    if not differ:
        return said + f"no key differs at revision {min(revision, now)}"
    here, there = len(set(differ) - ours.keys()), len(set(differ) - theirs.keys())
    return said + (
        f"{len(differ)} keys differ, {here} of them only here, {there} only on {survivor.name}, "
        f"{len(differ) - here - there} with another value; nothing is merged, its data is kept aside"
    )


def _in_database(cluster: Cluster, old: EtcdMember) -> tuple[dict[bytes, KeyDigest], int]:
    database = f"{old.surveyed.conf.data_dir}/member/snap/db"
    with temp_directory() as folder:
        image = fetch_database(cluster.run.remotes[old.name], database, folder)
        with image.open("rb") as file, mmap(file.fileno(), 0, access=ACCESS_READ) as content:
            return key_digests(content)


def _on_survivor(cluster: Cluster, survivor: EtcdMember, revision: int) -> dict[bytes, KeyDigest]:
    script = f"{CTL}PATIENCE=600s ctl get '' --prefix --rev={revision} -w json"
    with temp_directory() as folder:
        answer = folder / "keys"
        try:
            cluster.run.remotes[survivor.name].fetch(script, answer, seconds=1800)
            listed = json.loads(answer.read_bytes()).get("kvs", [])
            return {
                base64.b64decode(kv["key"]): (
                    int(kv["mod_revision"]),
                    hashlib.sha256(base64.b64decode(kv.get("value", ""))).digest(),
                )
                for kv in listed
            }
        except (ValueError, KeyError, TypeError, AttributeError) as error:
            raise UnexpectedOutputError(
                survivor.name,
                expected="keys in JSON",
                found=repr(error),
                advice=f"look at etcd's log: {survivor.log_command}",
            ) from None
        except RemoteError as error:
            if "compacted" not in error.found:
                raise
            found = f"revision {revision} was compacted away there"
            raise UnexpectedOutputError(survivor.name, expected="its keys", found=found, advice="") from None
