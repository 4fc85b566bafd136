"""Save a snapshot through `oc exec`, as the OpenShift 3.11 guide does for a static pod."""

from dataclasses import dataclass

from requorum.common.progress import seconds_for
from requorum.common.shell import call, quote, sh, shell_script
from requorum.hosts.changes.backup import SaveSnapshot
from requorum.hosts.changes.base import ScriptChange
from requorum.hosts.clients.openshift.api import oc_command

_NAME = "requorum-snapshot.db"
FALLBACK = "saved-on-the-host.txt"
"""A file next to the snapshot that explains why oc could not be used."""


@dataclass(frozen=True)
class SaveSnapshotByOc(SaveSnapshot):
    """Run etcdctl in this host's etcd pod to save a snapshot in the data directory, then move it to the backup.

    The data directory is the only persistent place that the pod can write to. `oc exec` needs the API server and quorum.
    If it fails, etcdctl is run on the host, and the reason is written to FALLBACK.
    """

    server: str
    data_dir: str

    def describe(self) -> str:
        inside = sh(t"{self.data_dir}/{_NAME:raw}")
        save = f"oc exec master-etcd-<this host> -- etcdctl snapshot save {inside}"
        return sh(t"{save:raw}; mv {inside:raw} {self.to}/snapshot.db")

    def act(self) -> str:
        oc_seconds = round(seconds_for(self.size, base=500))
        writer = call("save_snapshot_by_oc", f"{self.data_dir}/{_NAME}", oc_seconds, round(super().seconds), FALLBACK)
        script = self._save_with(f"{writer} {oc_command(self.server)}", FALLBACK)
        return shell_script("hosts/clients/openshift/snapshot.sh") + script

    @property
    def seconds(self) -> float:
        """Enough for oc and then the fallback."""
        return 2 * super().seconds


@dataclass(frozen=True)
class RemoveSnapshotByOc(ScriptChange):
    """Remove the file that an interrupted `SaveSnapshotByOc` leaves in the data directory. It is as large as the database.

    A resumed run does not always overwrite it, because it saves the snapshot on whichever host is the leader by then.
    """

    data_dir: str

    @property
    def _file(self) -> str:
        return quote(f"{self.data_dir}/{_NAME}")

    def describe(self) -> str:
        return f"rm {self._file}"

    def test(self) -> str:
        return f"[ ! -e {self._file} ] && [ ! -e {self._file}.part ]"

    def act(self) -> str:
        return f"rm -f {self._file} {self._file}.part"
