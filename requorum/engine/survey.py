"""Reads the facts: one batch for each host, all hosts at once; then, where no quorum answers, the data directories.

Read-only. Source: PROCEDURE.md, stage 1.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, field, replace
from shlex import quote
from typing import TypeVar

from requorum.diagnosis.hazards.misplaced_data import is_empty_host
from requorum.diagnosis.lineage import drop_finished_markers
from requorum.engine.fetch import read_data, read_database
from requorum.engine.shared_history import find_unrelated, have_common_record
from requorum.etcd.config import env_file
from requorum.etcd.config.model import is_url
from requorum.etcd.storage.backend import Db, read_db
from requorum.etcd.storage.data_dir import DataDir, unreadable
from requorum.etcd.storage.errors import DataError
from requorum.facts import api as members
from requorum.facts import (
    ca,
    certificate_requests,
    certificates,
    client_host,
    leader_loss,
    machine,
    marker,
    ports,
    process,
    service,
    v2_api,
)
from requorum.facts.client_host import ClientHostFacts
from requorum.facts.host import PARTIAL_FACTS, QUICK_FACTS, STATIC_FACTS, FactName, HostFacts, UnreachableHost, commands
from requorum.facts.mounts import remapped_directories
from requorum.facts.nearby_data import NearbyData
from requorum.platforms.flannel import facts as flannel_facts
from requorum.platforms.openshift import facts as openshift_facts
from requorum.remote import (
    LocalDiskFullError,
    LoginRefusedError,
    Output,
    Remote,
    RemoteError,
    UnreachableError,
    as_file,
)
from requorum.remote import lock as hostlock

Found = TypeVar("Found")

_MADE_ANEW = (
    "is this a host of etcd? If it was made anew: give it a configuration like the other members', with its own name and "
    "addresses, and it joins; or write `lost: true` for it under etcd.hosts, and the others go on without it: what its disks "
    "still hold is not looked at, and lost"
)
_CUT = (124, 137)
"""Exit codes of a command whose time was up."""


class UnexpectedOutputError(RemoteError):
    """A host answered something that Requorum does not know how to read."""


class ReprovisionedError(UnexpectedOutputError):
    """A host has neither a configuration of etcd nor data of it."""


@dataclass(frozen=True)
class Surveyor:
    """Reads hosts through their remotes; `backup_directory` is where room for the backup is looked for.

    `masters` names the hosts that are OpenShift masters, too; `lost` those that are given up: one that was made anew has
    nothing to say of the cluster. `leaders_lost`: when, by host and the end of its log; a pod's next container does not say it.
    """

    remotes: Mapping[str, Remote]
    backup_directory: str
    masters: frozenset[str] = frozenset()
    lost: frozenset[str] = frozenset()
    leaders_lost: dict[tuple[str, tuple[int, int] | None], float] = field(default_factory=dict)

    def all(
        self, known: Mapping[str, HostFacts | UnreachableHost] | None = None
    ) -> dict[str, HostFacts | UnreachableHost]:
        """Every host; of one that is known, what can have changed.

        Where some member does not answer a linearizable read, its data is read from the disk. Marks of a recovery that has
        ended are left out.
        """
        before = known or {}
        found = _each(self.remotes, lambda name: self.one_or_silent(name, before.get(name)))
        quiet = [n for n, f in found.items() if isinstance(f, HostFacts) and f.has_data and not f.api.is_healthy]
        bare = [n for n, f in found.items() if isinstance(f, HostFacts) and not f.has_data and f.machine.has_database]
        readers = dict.fromkeys(quiet, self._with_data) | dict.fromkeys(bare, self._with_bare_revision)
        found |= _each(readers, lambda name: readers[name](found[name]))
        near = [n for n, f in found.items() if isinstance(f, HostFacts) and f.machine.near_by and is_empty_host(f)]
        own = [f for f in found.values() if isinstance(f, HostFacts) and f.data is not None and not is_empty_host(f)]
        if any(isinstance(f, HostFacts) and f.api.is_healthy for f in found.values()):
            near = []  # beside a quorum nobody asks what an old copy holds
        else:
            found |= find_unrelated(self.remotes, own)
        found |= _each(near, lambda name: self._with_near(found[name], own))
        if any(isinstance(facts := found[name], HostFacts) and facts.processes for name in quiet):
            # What a running member got meanwhile must not look as if the quorum knew less.
            found |= _each([n for n in found if n not in quiet], lambda name: self._later(found[name]))
        if any(isinstance(facts, UnreachableHost) for facts in found.values()):
            found |= self._listening([facts for facts in found.values() if isinstance(facts, HostFacts)])
        return drop_finished_markers({name: found[name] for name in self.remotes})

    def _listening(self, reached: list[HostFacts]) -> dict[str, HostFacts]:
        """The reached hosts with what each of them hears of the members elsewhere: SSH may be all that is broken."""
        urls = foreign_urls(reached)
        asked = {facts.name: facts for facts in reached}

        def heard(name: str) -> HostFacts:
            answer = self.remotes[name].run(ports.command(urls), seconds=30)
            return replace(asked[name], heard=ports.parse(answer.stdout))

        return _each(asked, heard)

    def one(self, name: str) -> HostFacts:
        """The facts of one host, without its data. Raises RemoteError where it cannot be asked or read."""
        wanted = commands(self.backup_directory, is_master=name in self.masters)
        return self._with_bound(_parsed(name, self.remotes[name].batch(wanted, together=QUICK_FACTS)))

    def again(self, facts: HostFacts, *nouns: FactName) -> HostFacts:
        """The facts of a host with these read again (none given: all that can change); raises RemoteError."""
        wanted = commands(self.backup_directory, again=True, is_master=facts.name in self.masters)
        chosen = {
            one: (wanted | PARTIAL_FACTS)[one] for one in nouns or [one for one in wanted if one not in STATIC_FACTS]
        }
        found = _parsed(facts.name, self.remotes[facts.name].batch(chosen, together=QUICK_FACTS), facts)
        return self._with_bound(found) if "machine" in chosen else found

    def _with_bound(self, facts: HostFacts) -> HostFacts:
        """With what etcd alone has at the place of its data; a link or a mount may let the host see it there, too."""
        for there, place in remapped_directories(facts.conf, facts.unit.volumes):
            if self.remotes[facts.name].run(f"[ {quote(there)} -ef {quote(place)} ]", seconds=15).exit != 0:
                return replace(facts, machine=replace(facts.machine, bound=f"{there} {place}"))
        return facts

    def one_or_silent(self, name: str, known: HostFacts | UnreachableHost | None = None) -> HostFacts | UnreachableHost:
        """The facts of one host, or why it is silent. Raises RemoteError where it answers and cannot be understood."""
        try:
            return _or_silent(name, lambda: self.again(known) if isinstance(known, HostFacts) else self.one(name))
        except ReprovisionedError as error:
            if name not in self.lost:
                raise
            return as_unreachable(name, error, alive=False)

    def _later(self, facts: HostFacts | UnreachableHost) -> HostFacts | UnreachableHost:
        """What a member that answered answers now; what it said before where it does not."""
        if not isinstance(facts, HostFacts) or not facts.api.is_healthy:
            return facts
        try:
            later = self.again(facts, "api")
        except RemoteError:
            return facts
        return later if later.api.is_healthy else facts

    def _with_data(self, facts: HostFacts | UnreachableHost) -> HostFacts | UnreachableHost:
        if isinstance(facts, UnreachableHost):
            return facts
        with ThreadPoolExecutor(max_workers=1) as pool:  # meanwhile: a container's log takes its time
            lost = pool.submit(self.leader_lost, facts)
            data = self.data(facts)
        if (at := lost.result()) is not None:
            self.leaders_lost[facts.name, data.last] = at
        return replace(facts, data=replace(data, leader_lost=self.leaders_lost.get((facts.name, data.last))))

    def _with_bare_revision(self, facts: HostFacts | UnreachableHost) -> HostFacts | UnreachableHost:
        """What a database without a log holds. One that cannot be read holds nothing that could be had."""
        if isinstance(facts, UnreachableHost):
            return facts
        for _ in range(2):
            try:
                revision = read_database(self.remotes[facts.name], facts.conf.snap_dir, read_db()).revision
            except DataError:  # as in `data`: etcd may have written meanwhile
                continue
            except RemoteError as error:
                return replace(facts, data=unreadable(str(error), unread=True))
            return replace(facts, db_only_revision=revision if revision > 1 else 0)
        return facts

    def _with_near(self, facts: HostFacts | UnreachableHost, own: Sequence[HostFacts]) -> HostFacts | UnreachableHost:
        """What the data near by holds, held against that of members; without that to which nothing was ever written.

        Some packages start etcd when they are installed.
        """
        if isinstance(facts, UnreachableHost):
            return facts
        read = [self._near(self.remotes[facts.name], folder, own) for folder in facts.machine.near_by]
        near = tuple(one for one in read if not one.data.unwritten)
        return replace(facts, near=near, machine=replace(facts.machine, near_by=tuple(one.folder for one in near)))

    def _near(self, remote: Remote, folder: str, own: Sequence[HostFacts]) -> NearbyData:
        # Beside a log that etcd.conf does not name any more lies its database.
        member = folder.removesuffix("/wal")
        try:
            data = self._folders(remote, f"{member}/wal", f"{member}/snap")
        except LocalDiskFullError:
            raise
        except RemoteError as error:
            return NearbyData(folder, unreadable(str(error), unread=True))
        there, places = (remote, f"{member}/snap"), {f.name: (self.remotes[f.name], f.conf.snap_dir) for f in own}
        shared = [name for name, at in places.items() if data.db and have_common_record(there, data.db.revision, at)]
        return NearbyData(folder, data, frozenset(shared))

    def leader_lost(self, facts: HostFacts) -> float | None:
        """When a member lost its leader, in seconds since 1970; None where that cannot be known."""
        try:
            return leader_loss.parse(self.remotes[facts.name].run(leader_loss.COMMAND, seconds=15).stdout)
        except RemoteError:
            return None

    def data(self, facts: HostFacts) -> DataDir:
        """What a member's data directory holds. What cannot be read there is told in `error`; raises NoRoomHere."""
        if facts.machine.data_hidden:
            return unreadable(facts.machine.data_hidden)
        try:
            found = self._data_once(facts)
            for _ in range(5 if found.busy else 1):  # read in the middle of a write, a live file looks damaged
                found = self._data_once(facts) if found.error else found
            return found
        except LocalDiskFullError:
            raise
        except RemoteError as error:
            return unreadable(str(error), unread=True)

    def _data_once(self, facts: HostFacts) -> DataDir:
        return self._folders(self.remotes[facts.name], facts.conf.wal_dir, facts.conf.snap_dir)

    def _folders(self, remote: Remote, wal: str, snap: str) -> DataDir:
        db: Db | DataError
        try:
            db = read_database(remote, snap, read_db())
        except DataError as error:
            db = error
        return read_data(remote, wal, snap, db)


@dataclass(frozen=True)
class ClientHostSurveyor:
    """Reads the hosts beside the cluster; `masters` names those that are OpenShift masters."""

    remotes: Mapping[str, Remote]
    masters: frozenset[str] = frozenset()

    def all(self) -> dict[str, ClientHostFacts | UnreachableHost]:
        """Every one of them."""
        return _each(self.remotes, lambda name: _or_silent(name, lambda: self.one(name)))

    def one(self, name: str) -> ClientHostFacts:
        """The facts of one host. Raises RemoteError where it cannot be asked or read.

        One that does not answer whole in time is as good as silent: it counts for nothing, and holds nothing up.
        """
        outputs = self.remotes[name].batch(client_host.commands(is_master=name in self.masters), together=QUICK_FACTS)
        if late := [noun for noun, output in outputs.items() if output.exit in _CUT or output.truncated]:
            found, advice = f"no whole answer in time ({', '.join(late)})", "is the host overloaded? Look at it"
            raise RemoteError(name, expected="readable facts", found=found, advice=advice)
        _require_master(name, outputs)
        return ClientHostFacts(
            name=name,
            machine=_read(name, "machine", outputs, client_host.parse),
            lock=_read(name, "lock", outputs, hostlock.parse),
            master=_read(name, "master", outputs, openshift_facts.parse) if "master" in outputs else None,
            flannel=_read(name, "flannel", outputs, flannel_facts.parse),
        )

    def again(self, facts: ClientHostFacts, *nouns: FactName) -> ClientHostFacts:
        """The facts of a host with these read again (`master`, `flannel`); raises RemoteError."""
        name = facts.name
        wanted = client_host.commands(is_master=name in self.masters, again=True)
        outputs = self.remotes[name].batch({noun: wanted[noun] for noun in nouns}, together=QUICK_FACTS)
        _require_master(name, outputs)
        if "master" in outputs:
            facts = replace(
                facts, master=_read(name, "master", outputs, lambda said: openshift_facts.parse(said, facts.master))
            )
        if "flannel" in outputs:
            facts = replace(facts, flannel=_read(name, "flannel", outputs, flannel_facts.parse))
        return facts


def _each(names: Iterable[str], read: Callable[[str], Found]) -> dict[str, Found]:
    chosen = list(names)
    with ThreadPoolExecutor(max_workers=max(1, len(chosen))) as pool:
        return dict(zip(chosen, pool.map(read, chosen), strict=True))


def _or_silent(name: str, read: Callable[[], Found]) -> Found | UnreachableHost:
    """What is read of a host, or why it is silent. Raises RemoteError where it answers and cannot be understood."""
    try:
        return read()
    except UnexpectedOutputError:
        raise
    except RemoteError as error:
        return as_unreachable(name, error)


def as_unreachable(name: str, error: RemoteError, *, alive: bool | None = None) -> UnreachableHost:
    """What is known of a host that could not be asked, for this reason."""
    if alive is None:
        alive = isinstance(error, LoginRefusedError) or not isinstance(error, UnreachableError)
    return UnreachableHost(name, error.found, error.advice, alive, jump=error.jump)


def foreign_urls(reached: Sequence[HostFacts]) -> list[str]:
    """Where these hosts know members to be that are none of them."""
    return sorted(set().union(*map(_known_urls, reached)) - set().union(*map(_own_urls, reached)))


def _known_urls(facts: HostFacts) -> set[str]:
    """Where a host knows members to be: by its configuration, list and data; a force takes them out, and the mark keeps them.

    Raises Unexpected where the configuration has no URL: who is not looked for there may live.
    """
    found = {url for _, url in facts.conf.initial_cluster}
    if wrong := ", ".join(sorted(url for url in found if url and not is_url(url))):
        line = facts.conf.line_of("ETCD_INITIAL_CLUSTER")
        raise UnexpectedOutputError(
            facts.name,
            expected=f"{env_file.PATH}, line {line}: NAME=URL in ETCD_INITIAL_CLUSTER, commas between them, and nothing behind",
            found=wrong,
            advice="mend that line on the host (etcd need not be restarted for it), and run the same command again",
        )
    return found | facts.urls_of_members


def _own_urls(facts: HostFacts) -> set[str]:
    return {*facts.conf.peer_urls, *facts.conf.client_urls}


def _parsed(name: str, outputs: Mapping[FactName, Output], known: HostFacts | None = None) -> HostFacts:
    """Facts from the outputs of a batch; what the batch left out is taken from what is known."""

    def read(noun: FactName, parse: Callable[[str], Found], before: Callable[[HostFacts], Found]) -> Found:
        if known is not None and noun not in outputs:
            return before(known)
        return _read(name, noun, outputs, parse)

    if "conf" in outputs and outputs["conf"].exit != 0:
        found = outputs["conf"].stderr.strip()
        advice = "is this a host of etcd? It was to be one of the cluster, with its configuration there"
        if "Permission denied" in found:
            advice = "log in as root, or set `sudo: true` under ssh in the inventory"
        kind = UnexpectedOutputError
        lives = "process" in outputs and _read(name, "process", outputs, process.parse)
        if env_file.is_gone(outputs["conf"].stderr) and not lives:
            kind, advice = ReprovisionedError, _MADE_ANEW
        raise kind(name, expected=f"etcd's configuration in {env_file.PATH}", found=found, advice=advice)
    _require_master(name, outputs)
    versions = known.machine if known else None
    api = read("api", lambda said: members.parse_api(said, outputs["api"].stderr), lambda facts: facts.api)
    if "members" in outputs:
        api = replace(api, members=read("members", members.parse_list, lambda facts: facts.api.members))
    found_machine = read("machine", lambda said: machine.parse(said, versions), lambda facts: facts.machine)
    if "versions" in outputs:
        found_machine = _read(name, "versions", outputs, lambda said: machine.parse_versions(said, found_machine))
    found_unit = read("unit", service.parse, lambda facts: facts.unit)
    here = known.master if known else None
    marked, forced_by = read("mark", marker.parse_both, lambda facts: (facts.marker, facts.forced_by))
    return HostFacts(
        name=name,
        machine=found_machine,
        conf=read("conf", env_file.parse_sourced if found_unit.pod else env_file.parse, lambda facts: facts.conf),
        unit=found_unit,
        processes=read("process", process.parse, lambda facts: facts.processes),
        api=api,
        certificates=read("certificates", certificates.parse, lambda facts: facts.certificates),
        marker=marked,
        forced_by=forced_by,
        lock=read("lock", hostlock.parse, lambda facts: facts.lock),
        ca=read("ca", ca.parse, lambda facts: facts.ca),
        issuing=read("issuing", certificate_requests.parse, lambda facts: facts.issuing),
        master=_read(name, "master", outputs, lambda said: openshift_facts.parse(said, here))
        if "master" in outputs
        else here,
        flannel=read("flannel", flannel_facts.parse, lambda facts: facts.flannel),
        v2=read("v2", v2_api.parse, lambda facts: facts.v2),
    )


def _read(name: str, noun: FactName, outputs: Mapping[FactName, Output], parse: Callable[[str], Found]) -> Found:
    output = outputs[noun]
    try:
        if noun in QUICK_FACTS and (output.exit in _CUT or output.truncated):
            # Nothing would look like a fact: no process, no mark, no lock.
            raise ValueError("no whole answer in time")
        return parse(as_file(output) if noun == "conf" else output.stdout)
    except ValueError as error:
        said = f"{error}" + (f"; {output.stderr.strip()}" if output.stderr.strip() else "")
        advice = error.advice if isinstance(error, marker.DamagedMarkerError) else "mend it on the host"
        raise UnexpectedOutputError(name, expected=f"readable facts: {noun}", found=said, advice=advice) from None


def _require_master(name: str, outputs: Mapping[FactName, Output]) -> None:
    if "master" in outputs and outputs["master"].exit != 0:
        advice = "is this a master? If it is none, remove it from `masters` in the inventory"
        found = outputs["master"].stderr.strip()
        if outputs["master"].exit in _CUT:
            found, advice = (
                f"no whole answer in time; {found}",
                "is the host overloaded? Then run the same command again",
            )
        if "Permission denied" in found:
            advice = "log in as root, or set `sudo: true` under ssh in the inventory"
        raise UnexpectedOutputError(
            name, expected="the configuration of an OpenShift master", found=found, advice=advice
        )
