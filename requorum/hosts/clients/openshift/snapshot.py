"""Save a snapshot through `oc exec`, as the OpenShift 3.11 guide does for a static pod."""

from __future__ import annotations

from dataclasses import dataclass

from requorum.common.progress import seconds_for
from requorum.hosts.changes.backup import SaveSnapshot
from requorum.hosts.changes.base import ScriptChange, quote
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
        inside, to = f"{quote(self.data_dir)}/{_NAME}", quote(self.to)
        return f"oc exec master-etcd-<this host> -- etcdctl snapshot save {inside}; mv {inside} {to}/snapshot.db"

    def act(self) -> str:
        file = quote(f"{self.data_dir}/{_NAME}")
        oc = oc_command(self.server)
        patience = seconds_for(self.size, base=500)
        return f"""PATH=$PATH:/usr/local/bin
by_oc() {{
  local pod words said url ca cert key
  # Ask the container for the pod's name: the node name may differ from the host name.
  pod=$(timeout -k 1 10 docker ps --filter label=io.kubernetes.container.name=etcd \
    --filter label=io.kubernetes.pod.namespace=kube-system \
    --format '{{{{.Label "io.kubernetes.pod.name"}}}}' 2>/dev/null | head -n 1)
  [ -n "$pod" ] || pod=master-etcd-$(uname -n | tr '[:upper:]' '[:lower:]')
  own_access
  words="--endpoints=$url --cacert=$ca --cert=$cert --key=$key --command-timeout={patience:.0f}s"
  rm -f {file} {file}.part {FALLBACK} || return 1
  # The exit code of oc is unreliable, so check for the file.
  said=$(timeout {patience + 40:.0f} {oc} exec -n kube-system "$pod" -c etcd -- \
    /bin/sh -c "ETCDCTL_API=3 etcdctl $words snapshot save {self.data_dir}/{_NAME}" < /dev/null 2>&1)
  [ -s {file} ] && mv -fT {file} snapshot.db && echo "saved by oc exec in the pod $pod" && return
  rm -f {file} {file}.part
  echo "oc exec in the pod $pod saved nothing (${{said:-no output}}), so etcdctl was run on the host instead" | tee {FALLBACK}
  {super()._saved()}
}}
{super().act()}"""

    def _saved(self) -> str:
        return "by_oc"

    def _other_files(self) -> tuple[str, ...]:
        return (*super()._other_files(), FALLBACK)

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
