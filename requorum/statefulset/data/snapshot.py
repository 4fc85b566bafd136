"""Forecast and make the snapshot of a rebuild: the operator's own, or a salvage of the volumes."""

import hashlib
from collections.abc import Iterator, Mapping, Sequence
from contextlib import ExitStack, closing, contextmanager
from dataclasses import dataclass, field, replace
from functools import cached_property
from pathlib import Path

from requorum.common import invocation
from requorum.common.consent import LossKind
from requorum.common.decisions import Decisions
from requorum.common.problems import REBUILD, Evidence, Problem, RefusalError
from requorum.common.wording import command
from requorum.etcd.snapshot import RESCUE, Snapshot
from requorum.etcd.storage.backend import read_db
from requorum.etcd.storage.patroni import PatroniCluster, find_after_replay
from requorum.etcd.survival.records import Contents
from requorum.etcd.versions import release_of
from requorum.offline.backups.key_store import with_bump_record
from requorum.offline.backups.snapshot_file import SnapshotError, open_store, read_file, read_local, read_users
from requorum.offline.salvage.advice import RECOVERY
from requorum.offline.salvage.authentication import has_later_auth, predict_users
from requorum.offline.salvage.last_resort import list_uncertain, summarize
from requorum.offline.salvage.local_etcd import LocalSandbox
from requorum.offline.salvage.output import listing_beside, write_output
from requorum.offline.salvage.paths import PathProvider
from requorum.offline.salvage.rebuild import clear_old_state, list_losses, rebuild
from requorum.offline.salvage.sources import Replay, Sources, find_writer
from requorum.remote import temp_directory
from requorum.run.loss import describe_v2_keys
from requorum.statefulset.data.copies import Copies
from requorum.statefulset.data.patroni import remove_stale_keys
from requorum.statefulset.facts.marker import Restored
from requorum.statefulset.facts.volume import Volume
from requorum.statefulset.rules.work import GIVEN_SNAPSHOT, Forecast

_STILL_SERVING = "The cluster still serves. Any writes that it accepts from now on are discarded."


@contextmanager
def refusing() -> Iterator[None]:
    """Raise a SnapshotError of the block as a RefusalError."""
    try:
        yield
    except SnapshotError as error:
        raise RefusalError([error.problem]) from None


@dataclass(frozen=True)
class Ingredients:
    """What the snapshot is made from. Close it afterwards. The methods raise SnapshotError and RemoteError."""

    copies: Copies
    volumes: Mapping[str, Volume]
    """The volumes that have the kept history."""
    given: Snapshot | None
    to_revision: str
    decisions: Decisions
    version: str
    """That of the image's etcd."""
    _cleanup: ExitStack = field(default_factory=ExitStack, init=False)

    def close(self) -> None:
        self._cleanup.close()

    def forecast(self, *, is_serving: bool) -> Forecast:
        forecast = self._forecast_restore(self._as_it_is) if self._as_it_is else self._forecast_salvage()
        if names := self.copies.list_with_v2_data():
            loss = f"Any v2 keys and users of {', '.join(names)} are lost, because a rebuild restores only v3 data."
            forecast = replace(forecast.with_loss(loss), v2_loss=loss)
        if self.given and self.given.v2_keys:  # As on hosts, the confirmation is enough for this loss.
            losses = (*forecast.losses, describe_v2_keys(self.given.v2_keys))
            forecast = replace(forecast, losses=losses, v2_keys=self.given.v2_keys)
        is_requested = self.given or self._target
        if is_serving and is_requested and self.volumes:
            return forecast.with_loss(_STILL_SERVING)
        return forecast

    def write(
        self, sandbox: LocalSandbox, forecast: Forecast, path: Path, patroni: Sequence[PatroniCluster] = ()
    ) -> Snapshot:
        """Write a snapshot without alarms or outdated keys of Patroni, once the image's etcd has tried it."""
        with temp_directory() as work, ExitStack() as cleanup:
            if self._as_it_is:
                database, _ = clear_old_state(self._as_it_is, work)
                sandbox.verify_snapshot(database)
            else:
                accepted = self.decisions | Decisions(accept_loss=bool(forecast.losses))
                is_rescue = self.to_revision == RESCUE
                made = rebuild(
                    self._sources,
                    self._target,
                    sandbox,
                    RECOVERY,
                    work,
                    accepted,
                    rescue=is_rescue,
                    prepared=self._prepared,
                )
                database = made.database
                if made.chosen.rescue and summarize(made.chosen.rescue).has_list:
                    cleanup.enter_context(listing_beside(path, list_uncertain(made.chosen.rescue)))
            database = remove_stale_keys(database, patroni, sandbox, work / "patroni")
            used = read_local(database.local_path, read_db()).size
            write_output(replace(database, size=used), path, ())
        return read_file(path, path.name, is_predicted=True)

    @property
    def _as_it_is(self) -> Snapshot | None:
        """The operator's snapshot, unless a WAL is to be replayed on it."""
        return None if self.to_revision else self.given

    @property
    def _target(self) -> int | None:
        return int(self.to_revision) if self.to_revision.isdecimal() else None

    @cached_property
    def _sources(self) -> Sources:
        inputs = [self.copies.input(name) for name in self.volumes]
        sources = Sources(PathProvider(inputs, RECOVERY, self.version, self.decisions.survivor), self.given)
        return self._cleanup.enter_context(closing(sources))

    @cached_property
    def _chosen(self) -> Replay:
        return self._sources.rescue() if self.to_revision == RESCUE else self._sources.choose(self._target)

    @cached_property
    def _prepared(self) -> Replay:
        """The choice with its base as a file. Only that shows whose keys a rescue or a rewind has."""
        return self._sources.write_base(self._chosen)

    def _require_release(self, wrote: str) -> None:
        if release_of(self.version) < release_of(wrote):
            summary = f"etcd {wrote} wrote this data, but the StatefulSet's image has etcd {self.version}."
            raise SnapshotError(Problem("snapshot-too-new", "", summary, f"Give it an image with etcd {wrote}."))

    def _forecast_restore(self, given: Snapshot) -> Forecast:
        self._require_release(given.etcd_version)
        restored = self.copies.inspect_snapshot(GIVEN_SNAPSHOT, given)
        ahead = []
        for name, volume in self.volumes.items():
            if (
                volume.damage
                or Contents(given.revision, restored.keyless).lacks(volume.reach)
                or not self.copies.shares_history(name, GIVEN_SNAPSHOT)
            ):
                ahead.append(name)
        losses = [f"Every write after the snapshot's revision {given.revision} is lost."]
        if ahead:
            losses.append(f"The data of {', '.join(ahead)} may have writes that the snapshot lacks.")
        return Forecast(
            source=given.label,
            revision=given.revision,
            key_count=given.key_count,
            size=given.size,
            losses=tuple(losses),
            notes=given.notes,
            needs=frozenset([LossKind.REBUILD] if ahead else []),
            highest_revision=max([given.revision, *(volume.highest_revision for volume in self.volumes.values())]),
            sha256=given.sha256,
            patroni=given.patroni,
            users=read_users(given),
        )

    def _forecast_salvage(self) -> Forecast:
        if not self.volumes and not self.given:
            problem = Problem("no-usable-data", "", "No data was found on the volumes.", evidence=Evidence.MISSING_DATA)
            restore = command(invocation.command("plan", restore="SNAPSHOT"))
            raise SnapshotError(problem.offering(REBUILD, "To restore a backup or a snapshot, run:", restore))
        sources = self._sources
        unrelated = sources.describe_unrelated(self._chosen)
        self._require_release(find_writer(self._chosen, sources.provider))
        chosen = replace(self._prepared, losses=(*self._prepared.losses, *unrelated))
        patroni = find_after_replay(chosen.base.patroni if chosen.base else (), chosen.entries)
        users = predict_users(chosen.base, chosen.entries, self.version)
        figures = summarize(chosen.rescue).describe() if chosen.rescue else ()
        # Intact volumes lack only what the others alone had. As on hosts, the confirmation is enough for that.
        is_damaged = any(volume.damage for volume in self.volumes.values())
        needs_flags = is_damaged or chosen.rescue or self.to_revision or unrelated
        sizes = [volume.size for volume in self.volumes.values()]
        return Forecast(
            source=f"the data of {', '.join(self.volumes)}" if self.volumes else GIVEN_SNAPSHOT,
            revision=chosen.revision,
            key_count=chosen.key_count,
            size=max([self.given.size if self.given else 0, *sizes]),
            losses=chosen.losses,
            notes=tuple(filter(None, (*figures, *chosen.notes, chosen.alternative))),
            needs=list_losses(chosen) if needs_flags else frozenset(),
            highest_revision=max(chosen.revision, sources.highest_revision),
            patroni=patroni,
            users=users,
            had_auth=users is None and has_later_auth(chosen, sources.provider),
        )


def describe_restored(snapshot: Snapshot, bump: int, cluster_id: int) -> Restored:
    """Return what a member must have that is restored from a snapshot."""
    revision = snapshot.revision
    hashes: tuple[int, ...] = (snapshot.records_hash, snapshot.live_hash)
    if bump:
        revision = snapshot.last_record + bump
        hashes = (with_bump_record(snapshot.live_hash, revision),)
    digest = digest_keys(snapshot, snapshot.revision)
    return Restored(f"{cluster_id:x}", revision, snapshot.key_count, hashes, digest, snapshot.size, bump)


def digest_keys(snapshot: Snapshot, revision: int) -> str:
    """Return a digest of the keys, values and leases at a revision; empty if that revision is compacted."""
    digest = hashlib.sha256()
    with open_store(snapshot, revision) as store:
        if store.db.compact_revision > revision:
            return ""
        for pair in store.between():
            numbers = (
                len(pair.key),
                len(pair.value),
                pair.create_revision,
                pair.mod_revision,
                pair.version,
                pair.lease,
            )
            digest.update(b"%a%b%b" % (numbers, pair.key, pair.value))
    return digest.hexdigest()
