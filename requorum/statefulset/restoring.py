"""Make the snapshot from the stopped volumes, and compare the restored members with it."""

from contextlib import ExitStack, closing
from dataclasses import replace
from functools import cached_property
from itertools import combinations

from requorum.common.problems import Problem
from requorum.etcd.api.responses import Hash
from requorum.etcd.bump import revision_by_clock
from requorum.etcd.identity import initial_cluster_id, initial_member_id
from requorum.etcd.restore import can_bump_on_restore
from requorum.offline.backups.snapshot_file import SnapshotError, read_users
from requorum.offline.salvage.compaction import compact_snapshot
from requorum.plugin.steps.step import note
from requorum.remote import temp_directory
from requorum.run.raft_index import choose_index
from requorum.run.unknown import MissingFactError
from requorum.statefulset.access.etcdctl import Etcdctl, EtcdctlError
from requorum.statefulset.access.shell import PodShell
from requorum.statefulset.data.copies import Copies
from requorum.statefulset.data.login import read_login
from requorum.statefulset.data.sandbox import PodSandbox
from requorum.statefulset.data.snapshot import Ingredients, describe_restored, digest_keys
from requorum.statefulset.facts.marker import Restored
from requorum.statefulset.rules.login import check_restored_login
from requorum.statefulset.rules.members import ask_among_volumes
from requorum.statefulset.rules.rebuild import check_accepted, check_no_greater_loss
from requorum.statefulset.rules.work import Forecast
from requorum.statefulset.run import StatefulSetRun


class StoppedVolumes:
    """The copies that a rebuild has fetched after it stopped the members. Close it afterwards."""

    def __init__(self, run: StatefulSetRun) -> None:
        self._run = run
        self._cleanup = ExitStack()
        self._copies = self._cleanup.enter_context(closing(Copies(run.backup_folder)))

    def close(self) -> None:
        self._cleanup.close()

    def check_loss(self) -> list[Problem]:
        """Return a problem if they lose more than was confirmed. Clients may have written until the members stopped."""
        run = self._run
        if run.work.forecast is None or not run.changes:
            return [Problem("verdict-changed", "", "The stopped volumes have not been fetched.")]
        try:
            forecast = self._forecast
        except SnapshotError as error:
            return [error.problem]
        problems = check_no_greater_loss(run.work.forecast, forecast, was_serving=bool(run.survey.serving))
        volumes = self._ingredients.volumes
        if not forecast.sha256 and any(
            self._copies.shares_history(*pair) is False for pair in combinations(volumes, 2)
        ):
            problems.append(ask_among_volumes("The stopped volumes have different histories.", volumes))
        return problems or list(check_accepted(forecast, run.inventory.decisions))

    def make_snapshot(self, shell: PodShell) -> Restored:
        """Write the run's snapshot, with a sandbox in this pod. Raises SnapshotError, OutputError and RemoteError."""
        run = self._run
        snapshot = self._ingredients.write(
            PodSandbox(shell, run.version), self._forecast, run.snapshot_path, run.work.patroni
        )
        self._ingredients.close()  # Its temporary files can be as large as the snapshot.
        salvaged_up_to = 0 if run.request.chooses_data else snapshot.revision
        bump = run.bump.amount if run.bump else 0
        bumps_file = bool(bump) and not can_bump_on_restore(snapshot, [run.version])
        if run.work.compacts_snapshot or bumps_file:
            snapshot = compact_snapshot(snapshot, PodSandbox(shell, run.version), bump if bumps_file else 0)
        users = read_users(snapshot)
        if users is not None:  # The forecast does not know a password that was set in the WAL.
            workload = run.survey.workload
            login = read_login(shell, workload, run.inventory.etcd.auth, with_password=True)
            if problems := check_restored_login(login, workload.settings(shell.member), users):
                raise SnapshotError(problems[0])
        peers = [run.survey.replicas[name].settings.peer_urls for name in run.rebuild.pods]
        cluster_id = initial_cluster_id(initial_member_id(urls, run.rebuild.token) for urls in peers)
        restored = describe_restored(snapshot, 0 if bumps_file else bump, cluster_id)
        if users is not None or self._forecast.had_auth:
            revision = max(restored.revision, revision_by_clock(run.agreed_time))
            restored = replace(restored, first_index=choose_index(revision, snapshot.consistent_index))
        return replace(restored, bump=bump, is_bumped_in_file=bumps_file, salvaged_up_to=salvaged_up_to)

    @cached_property
    def _ingredients(self) -> Ingredients:
        run = self._run
        volumes = {
            name: self._copies.inspect(name) for name in run.rebuild.fetched if name not in run.rebuild.discarded
        }
        written = {name: volume for name, volume in volumes.items() if volume.has_writes}
        ingredients = Ingredients(
            self._copies, written, run.given, run.request.to_revision, run.inventory.decisions, run.version
        )
        return self._cleanup.enter_context(closing(ingredients))

    @cached_property
    def _forecast(self) -> Forecast:
        return self._ingredients.forecast(is_serving=False)


def read_restored(run: StatefulSetRun) -> Restored:
    """Return what the marker says about the snapshot."""
    rebuild = run.session.marker().rebuild
    if rebuild is None or rebuild.restored is None:
        raise MissingFactError(str(run.inventory.target), "a marker that describes the snapshot", "another marker")
    return rebuild.restored


def compare_with_snapshot(run: StatefulSetRun, member: str) -> list[Problem]:
    """Return a problem unless a member has the snapshot's keys, and note the result. Raises RemoteError."""
    restored = read_restored(run)
    workload = run.survey.workload
    answer = _ask_for_hash(run.session.etcdctl(workload, member), restored)
    is_same = answer is not None and f"{answer.cluster_id:x}" == restored.cluster_id
    # After some compactions, etcd's hash differs although the keys do not.
    if answer and is_same and answer.value not in restored.hashes:
        with temp_directory() as work:
            digest = digest_keys(run.session.fetch_snapshot(workload, member, work), restored.revision)
        if not digest:
            note("Its history has been compacted since the restore, so its keys could not be compared.")
            return []
        is_same = digest == restored.keys_digest
    if is_same:
        note(f"The snapshot's {restored.key_count} keys are there, with the same values and revisions.")
        return []
    summary = f"It does not have the snapshot's keys at revision {restored.revision} of cluster {restored.cluster_id}."
    remedy = (
        "Check whether the pod's start script has replaced the data. Once that is corrected, give `--restore` "
        "the file snapshot.db among the fetched copies of this recovery."
    )
    return [Problem("member-differs-from-snapshot", member, summary, remedy)]


def _ask_for_hash(etcdctl: Etcdctl, restored: Restored) -> Hash | None:
    """Return a member's hash at the snapshot's revision; None if it has none because its data is from elsewhere."""
    try:
        return etcdctl.hash(restored.revision, restored.size)
    except EtcdctlError:
        status = etcdctl.status()
        if f"{status.cluster_id:x}" == restored.cluster_id and status.revision >= restored.revision:
            raise
        return None
