"""Provide the kept and the discarded data of a StatefulSet. Volumes are only read."""

import shutil
from contextlib import ExitStack, closing, suppress
from pathlib import Path

from requorum.etcd.storage.errors import DataError
from requorum.remote import RemoteError, temp_directory
from requorum.run.discarded import list_discarded, require_room
from requorum.statefulset.data.copies import Directories, fetch_volume, list_volume
from requorum.statefulset.run import StatefulSetRun


def list_discarded_keys(run: StatefulSetRun) -> None:
    """List the keys that only the pods' discarded data has. Raises only JournalError."""
    with closing(ExitStack()) as cleanup:
        list_discarded(run, run.discarding_pods, PodData(run, cleanup))
    with suppress(RemoteError):  # The last step removes any pod that is left.
        run.session.temporary.dismiss()


class PodData:
    """Implements `DiscardedData`. What this run has not backed up is fetched from the old files on the volumes."""

    def __init__(self, run: StatefulSetRun, cleanup: ExitStack) -> None:
        self._run = run
        self._cleanup = cleanup

    def kept(self) -> Path:
        run = self._run
        if run.work.forecast:
            return run.snapshot_path
        # The snapshot from before a repair lacks the writes that a replaced member has received since.
        directory = self._cleanup.enter_context(temp_directory())
        return Path(run.session.fetch_snapshot(run.survey.workload, run.work.kept[0], directory).local_path)

    def copies(self, member: str) -> list[Path]:
        run = self._run
        labels = [data.label for name, data in run.work.misplaced if name == member]
        if member in run.work.abandoned:
            labels.append(member)
        if labels:
            return list(map(self._keep_inspected, labels))
        copy = run.backup_folder / member
        if not copy.exists():
            try:
                self._fetch_moved_aside(member, copy)
                require_room(run.backup_folder, 0)
            except BaseException:
                shutil.rmtree(copy, ignore_errors=True)
                raise
        return [copy]

    def _keep_inspected(self, label: str) -> Path:
        """Save the copy that the diagnosis has made of data which this run leaves where it is."""
        run = self._run
        inspected = run.scratch / label
        copy = run.backup_folder / inspected.name
        if not copy.exists():
            require_room(run.backup_folder, sum(path.stat().st_size for path in inspected.glob("member/*/*")))
            shutil.move(inspected, copy)
        return copy

    def _fetch_moved_aside(self, member: str, copy: Path) -> None:
        run = self._run
        if member in run.work.lost:
            raise DataError("The pod is left out, and its volume was not fetched")
        survey = run.session.surveyor.survey(skipped=run.survey.replicas)  # The pod may be on another node now.
        shell = run.session.temporary.reader(survey.workload, survey.replicas[member])
        for name in self._list_runs():
            directories = Directories.of(survey.workload, member, name)
            listing = list_volume(shell, directories)
            if listing.member_dir.startswith(f"{directories.own}/"):
                require_room(run.backup_folder, run.database_size)
                fetch_volume(shell, listing, copy)
                return
        raise DataError("No old files of this recovery were found in the directories requorum-* on the volume")

    def _list_runs(self) -> list[str]:
        """Return the runs that may have moved the files aside, oldest first."""
        run = self._run
        names = {run.recovery, run.name}
        names.update(folder.name for folder in run.folder.parent.iterdir() if run.recovery < folder.name < run.name)
        if run.work.rebuild:
            names.add(run.work.rebuild.name)
        return sorted(names)
