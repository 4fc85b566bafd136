"""Answer the questions of the rules from copies of the volumes, which pods that mount them read-only send."""

import time
from collections.abc import Sequence
from contextlib import closing, suppress
from dataclasses import replace
from pathlib import Path

from requorum.common.decisions import Decisions
from requorum.common.problems import Problem, RefusalError, refuse_if
from requorum.common.request import Request
from requorum.common.threads import read_each
from requorum.common.trial import forbid_in_trial
from requorum.common.wording import as_sentence, lines
from requorum.etcd.snapshot import Snapshot
from requorum.etcd.storage.key_loss import KeyLoss
from requorum.etcd.storage.patroni import PatroniCluster
from requorum.etcd.tls.clocks import ClockOffset
from requorum.offline.backups.snapshot_file import SnapshotError
from requorum.offline.salvage.inputs import Input
from requorum.offline.salvage.reading.sides import explain_failure, measure_loss
from requorum.remote import RemoteError
from requorum.remote.probes.disk import Room
from requorum.remote.temp_dir import LocalDiskFullError
from requorum.run.outvoted import has_voted_blank
from requorum.run.patroni.elections import ElectionForecast
from requorum.run.snapshots.source import SnapshotSource
from requorum.run.unknown import Needed
from requorum.statefulset.access.names import look_up_pod
from requorum.statefulset.access.pod_files import read_certificates, read_clock
from requorum.statefulset.access.pods import BRIEF_SECONDS, NotMountedError
from requorum.statefulset.access.programs import ProgramsMissingError
from requorum.statefulset.access.session import Session
from requorum.statefulset.access.shell import PodShell
from requorum.statefulset.access.transfer import fetch_directories
from requorum.statefulset.data.copies import Copies, Directories, fetch_volume, list_volume
from requorum.statefulset.data.login import read_login
from requorum.statefulset.data.nearby import read_nearby_data
from requorum.statefulset.data.patroni import ask_from
from requorum.statefulset.data.snapshot import Ingredients, refusing
from requorum.statefulset.facts.certificates import list_certificate_files
from requorum.statefulset.facts.login import Login
from requorum.statefulset.facts.marker import PLAIN_RESTORE
from requorum.statefulset.facts.survey import Replica, Survey
from requorum.statefulset.facts.volume import Listing, NearbyData, Volume
from requorum.statefulset.rules.causes import not_mounted
from requorum.statefulset.rules.work import GIVEN_SNAPSHOT, Forecast

_FAILED_LOOKUP_SECONDS = 10
"""A lookup that has failed is tried again after this long, because the pod may have been new."""


class VolumeInspector:
    """Implements `Inspector`. Each volume is read once, so that repeating a diagnosis is cheap."""

    def __init__(self, session: Session, request: Request, cluster: str, directory: Path) -> None:
        self._own_session = session
        self._request = request
        self._copies = Copies(directory)
        self._source = None
        if request.restore:
            self._source = SnapshotSource(request.restore, cluster, {}, identities=list(map(Path, request.identities)))
        self._listings: dict[str, Listing] = {}
        self._served: dict[str, Volume] = {}
        self._snapshots: dict[str, Path] = {}
        self._losses: dict[tuple[str, str], KeyLoss] = {}
        self._forecasts: dict[object, Forecast] = {}
        self._claims: dict[str, list[str]] = {}
        self._stuck: set[str] = set()
        self._wals: set[str] = set()
        self._nearby: dict[str, tuple[NearbyData, ...]] = {}
        self._lookups: dict[bool, tuple[float, str]] = {}
        self.read: dict[str, Volume] = {}
        self.survey: Survey

    @property
    def _session(self) -> Session:
        forbid_in_trial()
        return self._own_session

    def use(self, survey: Survey) -> None:
        """Answer for this survey from now on. What was read of a claim that has been replaced is forgotten."""
        self.survey = survey
        stuck = {name for name, replica in survey.replicas.items() if replica.pod and replica.pod.is_stuck}
        for name, replica in survey.replicas.items():
            claims = [f"{claim.uid} {claim.phase}" for claim in replica.claims.values() if claim]
            if name in self.read and self.read[name].obstacle and name in self._stuck - stuck:
                del self.read[name]  # Its pod was only slow.
            if self._claims.get(name) != claims:
                self.read.pop(name, None)
                self._listings.pop(name, None)
                self._losses.clear()
            self._claims[name] = claims
        self._stuck = stuck

    def close(self) -> None:
        self._copies.close()
        if self._source:
            self._source.close()

    @property
    def given(self) -> Snapshot | None:
        """The snapshot that `--restore` names. Raises RefusalError if it is unusable."""
        if self._source is None:
            return None
        snapshot, problems = self._source.result()
        refuse_if(problems)
        return snapshot

    @property
    def version(self) -> str:
        """The version of etcd in the template's image; empty if no pod has reported it."""
        return max((listing.version for listing in self._listings.values()), default="")

    def volumes(self, replicas: Sequence[Replica]) -> dict[str, Volume]:
        unread = [replica.name for replica in replicas if replica.name not in self.read]
        with refusing():
            self.read |= read_each(unread, self._read)
        return {replica.name: self.read[replica.name] for replica in replicas}

    def inputs(self, replicas: Sequence[Replica]) -> list[Input]:
        """Return the copies of those members' volumes that have writes. Raises RefusalError if none can be read."""
        volumes = self.volumes([replica for replica in replicas if replica.claims])
        inputs = [self._copies.input(name) for name, volume in volumes.items() if volume.has_writes]
        if not inputs:
            refuse_if(volume.obstacle for volume in volumes.values() if volume.obstacle)
        return inputs

    def rooms(self, replicas: Sequence[Replica]) -> dict[str, Room]:
        names = [replica.name for replica in replicas if replica.claims and replica.has_volume]
        return read_each(names, lambda name: self._list(name).room)

    def clocks(self, names: Sequence[str]) -> dict[str, ClockOffset]:
        """Return the clocks of those members whose volumes were listed, or that serve and have a shell."""
        offsets = read_each(list(names), self._read_clock)
        return {name: offset for name, offset in offsets.items() if offset}

    def served(self, replica: Replica) -> Volume:
        if replica.name not in self._served:
            label = f"served-by-{replica.name}"
            snapshot = self._session.fetch_snapshot(self.survey.workload, replica.name, self._copies.directory / label)
            self._snapshots[replica.name] = Path(snapshot.local_path)
            self._served[replica.name] = self._copies.inspect_snapshot(label, snapshot)
        return self._served[replica.name]

    def shares_history(self, name: str, other: str) -> bool | None:
        return self._copies.shares_history(name, other)

    def shares_served_history(self, name: str, serving: Replica) -> bool | None:
        self.served(serving)
        return self._copies.shares_history(name, f"served-by-{serving.name}")

    def shares_served_wal(self, name: str, serving: Replica) -> bool | None:
        return self._copies.shares_wal(name, self._read_served_wal(serving))

    def find_served_damage(self, serving: Replica) -> str:
        self.served(serving)
        self._wals.discard(f"wal-of/{serving.name}")  # An earlier copy of the WAL may end before the snapshot does.
        try:
            label = self._read_served_wal(serving)
        except RefusalError:  # A volume that no second pod can mount must not prevent every join.
            return ""
        with refusing():
            return self._copies.find_damage(self._snapshots[serving.name], label)

    def may_have_voted_blank(self, replica: Replica) -> bool:
        try:
            label = self._read_served_wal(replica) if replica.is_serving else replica.name
        except RefusalError, RemoteError:  # This only qualifies the statement of loss, so it must not stop a run.
            return True
        log = self._copies.log_of(label)
        return log is None or has_voted_blank(log)

    def _read_served_wal(self, serving: Replica) -> str:
        """Fetch and inspect a serving member's WAL, and return its label. Raises RefusalError and LocalDiskFullError."""
        label = f"wal-of/{serving.name}"
        if label not in self._wals:
            copy = self._copies.directory / label / "member"
            try:
                wal_dir = self._list(serving.name).wal_dir
                fetch_directories(self._reader(serving.name), {"wal": wal_dir}, copy, "Fetch the WAL")
            except LocalDiskFullError:
                raise
            except RemoteError as error:
                raise RefusalError([_explain_unread(serving.name, error)]) from None
            (copy / "snap").mkdir(exist_ok=True)
            with refusing():
                self._copies.inspect(label)
            self._wals.add(label)
        return label

    def shares_wal(self, name: str, other: str) -> bool | None:
        return self._copies.shares_wal(name, other)

    def is_ahead_of(self, name: str, other: str) -> bool:
        replica = self.survey.replicas[other]
        if replica.is_serving:
            self.served(replica)
            other = f"served-by-{other}"
        return self._copies.is_ahead_of(name, other)

    def has_writes(self, name: str) -> bool:
        return self.survey.replicas[name].is_serving or (name in self.read and self.read[name].has_writes)

    def nearby(self, replicas: Sequence[Replica]) -> dict[str, tuple[NearbyData, ...]]:
        unsearched = [replica.name for replica in replicas if replica.name not in self._nearby]
        with refusing():
            self._nearby |= read_each(unsearched, self._search_if_possible)
        return {replica.name: self._nearby[replica.name] for replica in replicas}

    def look_up(self, *, is_ready: bool) -> str:
        asked_at, failure = self._lookups.get(is_ready, (None, ""))
        if asked_at is None or (failure and time.monotonic() - asked_at > _FAILED_LOOKUP_SECONDS):
            try:
                failure = look_up_pod(self._session.temporary, self.survey, is_ready=is_ready)
            except ProgramsMissingError as error:
                raise RefusalError([error.problem]) from None
            except RemoteError as error:
                summary = lines("A temporary pod could not test the members' DNS names.", error.found)
                raise RefusalError([Problem("pod-refused", "", summary, error.advice)]) from None
            self._lookups[is_ready] = time.monotonic(), failure
        return failure

    def compare_keys(self, kept: str, other: str) -> KeyLoss:
        if (kept, other) not in self._losses:
            try:
                self._losses[kept, other] = measure_loss(self._copy_of(kept), self._copy_of(other))
            except (RemoteError, SnapshotError) as error:
                self._losses[kept, other] = KeyLoss(doubt=explain_failure(error))
        return self._losses[kept, other]

    def ask_patroni(self, clusters: tuple[PatroniCluster, ...], name: str, decisions: Decisions) -> ElectionForecast:
        may_show_old_keys = any(replica.is_running for replica in self.survey.replicas.values())
        elections = ask_from(self._reader(name), decisions)
        return elections.check(clusters, is_preliminary=may_show_old_keys, may_choose_keys=True)

    def login(self, name: str, *, with_password: bool) -> Login:
        auth = self._session.surveyor.auth
        return read_login(self._reader(name), self.survey.workload, auth, with_password=with_password)

    def identify_request(self) -> str:
        checksum = self.given.sha256 if self.given else ""
        if self._request.to_revision:
            return f"replay to {self._request.to_revision} {checksum}".strip()
        return f"{PLAIN_RESTORE} {checksum}" if checksum else ""

    def forecast(self, sources: Sequence[str], decisions: Decisions) -> Forecast:
        is_serving = bool(self.survey.serving)
        key = (tuple(sources), decisions.survivor, is_serving)
        if key not in self._forecasts:
            volumes = {name: self.read[name] for name in sources}
            ingredients = Ingredients(
                self._copies, volumes, self.given, self._request.to_revision, decisions, self.version
            )
            with refusing(), closing(ingredients):
                self._forecasts[key] = self._with_signs_of_auth(ingredients.forecast(is_serving=is_serving))
        return self._forecasts[key]

    def _with_signs_of_auth(self, forecast: Forecast) -> Forecast:
        states = [volume.last_keyless or volume.keyless for volume in self.read.values()]
        had_auth = forecast.had_auth or any(state and state.is_auth_enabled for state in states)
        has_password = any(replica.settings.has_root_password for replica in self.survey.replicas.values())
        has_credentials = has_password or self._session.surveyor.auth is not None
        return replace(forecast, had_auth=had_auth, has_credentials=has_credentials)

    def _copy_of(self, name: str) -> Path:
        if name == GIVEN_SNAPSHOT and self.given:
            return Path(self.given.local_path)
        replica = self.survey.replicas.get(name)
        if replica is None or not replica.is_serving:
            return self._copies.directory / name
        self.served(replica)
        return self._snapshots[name]

    def _reader(self, name: str) -> PodShell:
        return self._session.temporary.reader(self.survey.workload, self.survey.replicas[name])

    def _read_clock(self, name: str) -> ClockOffset | None:
        replica = self.survey.replicas[name]
        if name in self._listings:
            with suppress(RemoteError):
                return read_clock(self._session.kubectl, self._reader(name))
        if replica.pod and replica.is_serving:
            return read_clock(self._session.kubectl, replica.pod)
        return None

    def _list(self, name: str) -> Listing:
        if name not in self._listings:
            begun = self.survey.uninstalled_rebuild
            directories = Directories.of(self.survey.workload, name, begun.name if begun else "none")
            self._listings[name] = self._session.temporary.read(
                self.survey.workload, self.survey.replicas[name], lambda reader: list_volume(reader, directories)
            )
        return self._listings[name]

    def _read(self, name: str) -> Volume:
        replica = self.survey.replicas[name]
        if not replica.has_volume:
            return Volume()
        copy = self._copies.directory / name
        try:
            listing = self._list(name)
            paths = list_certificate_files(replica.settings, has_peers=len(self.survey.replicas) > 1)
            certificates = read_certificates(self._reader(name), paths)
            fetch_volume(self._reader(name), listing, copy)
            volume = self._copies.inspect(name)
            if volume.has_writes and volume.damage and replica.is_running:
                # A copy of files that are being written can look damaged.
                is_changing = "snap/db" in fetch_volume(self._reader(name), listing, copy)
                again = self._copies.inspect(name)
                volume = replace(again, damage=()) if is_changing and again.damage != volume.damage else again
            if not volume.has_writes:
                volume = replace(volume, nearby=self._search(name))
        except LocalDiskFullError:
            raise
        except NotMountedError as error:
            return Volume(obstacle=not_mounted(name, f"No pod can mount its volume. {error.found}", error.advice))
        except RemoteError as error:
            return Volume(obstacle=_explain_unread(name, error))
        return replace(volume, listing=listing, certificates=certificates)

    def _search(self, name: str) -> tuple[NearbyData, ...]:
        directories = Directories.of(self.survey.workload, name, "none")
        listing = self._list(name)
        return read_nearby_data(self._reader(name), name, directories, listing, self._copies)

    def _search_if_possible(self, name: str) -> tuple[NearbyData, ...]:
        with suppress(RemoteError):
            self._session.temporary.reader(self.survey.workload, self.survey.replicas[name], BRIEF_SECONDS)
            return self._search(name)
        return ()


def _explain_unread(name: str, error: RemoteError) -> Problem:
    if isinstance(error, ProgramsMissingError):
        return error.problem
    summary = f"Its volume could not be read. {as_sentence(error.found)}"
    return Problem("data-not-read", name, summary, Needed.DATA.explain(error.advice))
