"""Turn a request for a revision into the snapshot of a restore.

Invariant: a snapshot is first only predicted, which is enough to refuse or to plan. A recovery continues only with a file
that etcd has produced, or with the base itself if there is nothing to replay. If etcd fails on a base that Requorum
chose, the next one is tried.
"""

from collections.abc import Collection
from contextlib import ExitStack
from dataclasses import replace

from requorum.common.rescued import UNCERTAIN_KEYS
from requorum.common.trial import forbid_in_trial, is_trial
from requorum.etcd.restore import Restore
from requorum.etcd.snapshot import LATEST, RESCUE, Replayed, Snapshot, upload_path
from requorum.etcd.storage.patroni import find_after_replay
from requorum.hosts.facts.host import HostFacts
from requorum.hosts.procedures.restore.salvage.hosts import HostProvider
from requorum.hosts.procedures.restore.salvage.sandbox import HostSandbox
from requorum.hosts.recovery import locks
from requorum.hosts.recovery.run import Run
from requorum.inventory import Inventory
from requorum.offline.backups.snapshot_file import SnapshotError
from requorum.offline.salvage.advice import RECOVERY, Advice
from requorum.offline.salvage.authentication import has_auth, has_later_auth
from requorum.offline.salvage.last_resort import list_uncertain, summarize
from requorum.offline.salvage.rescue.result import Rescue
from requorum.offline.salvage.sandbox import OF_ONE_BASE
from requorum.offline.salvage.sources import Replay, Sources, find_writer, nothing_to_replay
from requorum.remote import LocalDiskFullError, temp_directory
from requorum.remote.temp_dir import CONTROL_NODE_LABEL
from requorum.run.snapshots.source import SnapshotSource

_OF_ONE_HOST = ("replay-no-space", "replay-no-memory", "etcd-missing", "snapshot-too-new")
"""The problems after which another host is tried."""


class Replayer:
    """Keeps the sources and the result for one run, which diagnoses the cluster several times."""

    def __init__(self, run: Run, advice: Advice = RECOVERY) -> None:
        self._advice = advice
        self._run, self._cleanup = run, ExitStack()
        self._state: object = None
        self._result: Snapshot | SnapshotError | None = None
        self._pending: tuple[Sources, Replay, Replayed] | None = None
        self._later: str | None = None

    def close(self) -> None:
        self._cleanup.close()

    def choose(
        self, asked: Replayed, given: Snapshot | None, without: Collection[str] = (), inventory: Inventory | None = None
    ) -> Snapshot:
        """Return the snapshot, which is a prediction until `carry_out` has run. Raises SnapshotError.

        The files of the hosts in `without` are not used, because they belong to another history. `inventory` has the
        operator's decisions, if they are not those of the run.
        """
        has_files = any(facts.has_data or facts.db_only_revision for facts in self._run.reached.values())
        if is_trial() and not (has_files or given) and asked.to_revision == LATEST:
            raise nothing_to_replay(self._advice, ())  # The survey shows that without the files.
        forbid_in_trial()  # The result that is kept may be that of another request.
        state = [_state_of(facts) for facts in self._run.reached.values() if facts.name not in without]
        if self._result is None or state != self._state:
            self._reset(state)
            try:
                sources = self._open_sources(given, without, inventory)
                chosen = sources.rescue() if asked.to_revision == RESCUE else sources.choose(asked.target)
                self._result = self._adopt(sources, chosen, asked)
            except SnapshotError as error:
                self._result = error
        if isinstance(self._result, SnapshotError):
            raise self._result
        return self._result

    @property
    def is_predicted(self) -> bool:
        """The chosen snapshot has no file until `carry_out` has run."""
        return self._pending is not None and _needs_etcd(self._pending[1])

    def carry_out(self) -> bool:
        """Let etcd load the chosen base and replay any entries, and return whether `choose` has a new answer.

        The hosts are locked first, because all runs use the same sandbox directory. Raises LockedError and RemoteError.
        """
        pending, predicted, self._pending = self._pending, self._result, None
        if pending is None or not isinstance(predicted, Snapshot):
            return False
        sources, chosen, asked = pending
        locks.lock_all_hosts(self._run)
        try:
            result = self._replay(chosen, find_writer(chosen, sources.provider))
        except SnapshotError as error:
            if error.problem.code in OF_ONE_BASE:
                self._try_other_base(sources, chosen, asked, error)
            elif _needs_etcd(chosen):  # Otherwise the restore's own trial, which needs less room, decides.
                self._result = error
            return True
        if not _needs_etcd(chosen):
            return False
        self._result = replace(
            result,
            label=predicted.label,
            notes=("etcd has replayed the WAL to this revision in a sandbox.", *predicted.notes),
            replayed=predicted.replayed,
            v2_keys=predicted.v2_keys,
            has_later_auth=predicted.has_later_auth,
            highest_revision=predicted.highest_revision,
        )
        return True

    def fetch(self, restore: Restore) -> Snapshot | None:
        """Return the snapshot of an unfinished restore from any host that still has it intact."""
        forbid_in_trial()
        run = self._run
        path = upload_path(run.inventory.backup.directory, restore.snapshot)
        if self._state != restore.snapshot:
            self._reset(restore.snapshot)
            for host in run.reached:
                source = SnapshotSource(f"{host}:{path}", run.inventory.cluster, run.remotes, is_upload=True)
                self._cleanup.callback(source.close)
                snapshot, _ = source.result()
                if snapshot is not None and snapshot.sha256 == restore.snapshot:
                    self._result = replace(
                        snapshot, label=restore.source, notes=(), modified_at=None, replayed=restore.replayed
                    )
                    break
        return self._result if isinstance(self._result, Snapshot) else None

    def find_later_writes(self, given: Snapshot) -> str:
        """Return the WAL that continues a snapshot; empty if there is none."""
        if self._later is None:
            wals = self._open_sources(given).later_writes()
            self._later = wals[0] if wals else ""
            self.close()
        return self._later

    def _try_other_base(self, sources: Sources, failed: Replay, asked: Replayed, error: SnapshotError) -> None:
        try:
            self._result = self._adopt(sources, sources.choose_other(failed, asked.target, error), asked)
        except SnapshotError as refusal:
            self._result = refusal
        else:
            self.carry_out()

    def _adopt(self, sources: Sources, chosen: Replay, asked: Replayed) -> Snapshot:
        chosen = sources.write_base(chosen)
        predicted = self._predict(chosen, asked, sources.highest_revision)
        is_enabled = has_auth(chosen, sources.provider.version)
        is_dropped = not is_enabled and has_later_auth(chosen, sources.provider)
        predicted = replace(predicted, auth_enabled=is_enabled, has_later_auth=is_dropped)
        if chosen.rescue:  # There is no other base to try, so the restore's own trial is enough.
            return replace(predicted, uncertain_file=self._list_uncertain(chosen.rescue))
        self._pending = (sources, chosen, asked) if _needs_etcd(chosen) or not asked.restore else None
        return predicted

    def _list_uncertain(self, rescue: Rescue) -> str:
        path = self._run.folder / UNCERTAIN_KEYS
        if not summarize(rescue).has_list:
            return ""
        try:
            path.touch(mode=0o600)
            with path.open("wb") as file:
                file.writelines(list_uncertain(rescue))
        except OSError as error:
            raise LocalDiskFullError(
                CONTROL_NODE_LABEL,
                expected=f"room for {path}",
                found=error.strerror or str(error),
                advice="Free space there, or name another directory with `--reports`. Then run the same command again.",
            ) from None
        return str(path)

    def _reset(self, state: object) -> None:
        self.close()
        self._state = state
        self._result = None
        self._pending = None

    def _open_sources(
        self, given: Snapshot | None, without: Collection[str] = (), inventory: Inventory | None = None
    ) -> Sources:
        run = self._run
        hosts = [facts for name, facts in run.reached.items() if name not in without]
        left_out = [facts for name, facts in run.reached.items() if name in without]
        provider = HostProvider(inventory or run.inventory, run.remotes, hosts, run.folder.parent, given, left_out)
        provider.advice = self._advice
        sources = Sources(provider, given)
        self._cleanup.callback(sources.close)
        return sources

    def _predict(self, chosen: Replay, asked: Replayed, highest_revision: int) -> Snapshot:
        run = self._run
        base = chosen.base
        losses = tuple(chosen.losses)
        data = run.reached[chosen.host].on_disk if chosen.host in run.reached else None
        members = base.member_ids if base else {member.id for member in (data.members if data else ())}
        if chosen.rescue:
            members = {member.id for member in chosen.rescue.members}
        # While clients write, the details of the loss change. A confirmation or a plan must stay valid all the same.
        is_summed_up = bool(losses) and asked.target is not None
        replayed = replace(
            asked,
            base=base.label if base else "",
            wal=chosen.wal_label if _needs_etcd(chosen) or chosen.rescue else "",
            last_index=chosen.last_index,
            member_ids=tuple(sorted(members)),
            losses=chosen.loss_summary if is_summed_up else losses,
            keys_hash=base.live_hash if base and (chosen.rescue or chosen.is_rewound) else 0,
            rescued=summarize(chosen.rescue) if chosen.rescue else None,
        )
        snapshot = replace(
            base or Snapshot("", 0, "", 0, 0),
            label=" + ".join(filter(None, (replayed.base, replayed.wal))),
            notes=(*chosen.notes, *(losses if is_summed_up else ())),
            patroni=find_after_replay(chosen.base.patroni if chosen.base else (), chosen.entries),
            replayed=replayed,
            highest_revision=highest_revision,
            alternative=chosen.alternative,
        )
        if not _needs_etcd(chosen):
            return snapshot
        return replace(
            snapshot,
            sha256=replayed.digest(chosen.revision),
            revision=chosen.revision,
            key_count=chosen.key_count,
            has_checksum=True,
            taken_at=None,
            modified_at=None,
        )

    def _replay(self, chosen: Replay, wrote: str) -> Snapshot:
        """Replay on the first host that has room. The base's own host comes first, because it needs no upload."""
        run = self._run
        directory = self._run.inventory.backup.directory
        errors = []
        first = (chosen.base and chosen.base.origin_host) or chosen.host
        with ExitStack() as on_error:  # the temporary directory explains an OSError as a full disk
            into = on_error.enter_context(temp_directory())
            for name in sorted(run.current_diagnosis.members, key=lambda name: name != first):
                try:
                    sandbox = HostSandbox(run.remotes[name], run.reached[name], directory, self._advice, wrote)
                    result = sandbox.replay(chosen.base, chosen.entries, chosen.revision, into, chosen.key_count)
                except SnapshotError as error:
                    if error.problem.code not in _OF_ONE_HOST:
                        raise
                    errors.append(error)
                else:
                    self._cleanup.push(on_error.pop_all())
                    return result
        raise errors[0]


def _needs_etcd(chosen: Replay) -> bool:
    return chosen.base is None or len(chosen.entries) > 0


def _state_of(facts: HostFacts) -> object:
    """Return what must stay the same for a choice to remain valid. A serving member counts as a loss in any case."""
    if facts.api.is_healthy or facts.data is None:
        return facts.name, facts.cluster_id, facts.db_only_revision
    return facts.name, facts.cluster_id, facts.data.last, facts.data.revision
