"""Find database and WAL files that a running etcd has open but that are not in its data directory.

This happens when the directory was deleted, moved, replaced or mounted over. etcd keeps using the open files, while the
directory shows other data or none.
"""

from __future__ import annotations

from dataclasses import dataclass

_DELETED = " (deleted)"
_UNSEEN = " (not seen from the host)"

ONLY_OPEN = r"""
has_open() {  # succeeds if process $1 (/proc/PID) has file $2 open; tries low descriptors first, before the sockets
  local digits fd
  for digits in '?' '??' '*'; do
    for fd in "$1"/fd/$digits; do [ "$fd" -ef "$2" ] && return; done
  done
  return 1
}
unseen() {  # sets `held` to the open files of $1 that are not in $data and $wal; succeeds if there are any
  local segments=("$wal"/*.wal) fd path place
  held=
  # etcd deletes old segments itself, so check the newest. A healthy host returns here, without starting a process.
  has_open "$1" "$data/member/snap/db" && has_open "$1" "${segments[@]: -1}" && return 1
  while read -r fd path; do
    place=${path%' (deleted)'}
    case $place in */db) place=$data/member/snap/db;; *) place=$wal/${place##*/};; esac
    [ "$1/fd/$fd" -ef "$place" ] && continue
    [[ $path == *' (deleted)' ]] || [ "$1/fd/$fd" -ef "$path" ] || path+=' (not seen from the host)'
    held+="$fd $path//"
  done < <(find "$1/fd" -type l -printf '%f %l\n' 2>/dev/null | grep -E '/(snap/db|[0-9a-f-]+\.wal)( \(deleted\))?$')
  [ -n "$held" ]
}
only_open() {  # sets `held` to the files that etcd $1 (/proc/PID) has open outside its configured directories
  local data=${etcd_data_dir%/} wal=$etcd_wal_dir
  held=
  [ -n "$etcd_data_dir" ] || return 0
  # Check twice: etcd briefly looks like this when it receives a snapshot or opens a new segment.
  if unseen "$1"; then sleep 0.3; unseen "$1"; fi
  return 0
}
"""
"""Shell: `only_open /proc/PID` sets `held` for `parse`. It compares inodes, because a container has its own mounts."""


@dataclass(frozen=True, slots=True)
class OpenFile:
    """A file that a process has open."""

    number: int
    """The file descriptor, as in /proc/PID/fd/N."""
    path: str
    """The path that the kernel reports, with a suffix if the file is deleted or hidden."""

    @property
    def is_database(self) -> bool:
        """Whether it is the database rather than a WAL segment."""
        return self.name == "db"

    @property
    def name(self) -> str:
        """The file name without its directory."""
        return self.path.removesuffix(_DELETED).removesuffix(_UNSEEN).rpartition("/")[2]

    @property
    def is_deleted(self) -> bool:
        """Whether it was deleted, so that its content is lost when the process exits."""
        return self.path.endswith(_DELETED)

    @property
    def is_hidden(self) -> bool:
        """Whether its file system was unmounted or mounted over."""
        return self.path.endswith(_UNSEEN)


def parse(text: str) -> tuple[OpenFile, ...]:
    """Parse the value that `only_open` sets. Raises ValueError for anything else."""
    found = (part.partition(" ") for part in text.split("//") if part)
    return tuple(OpenFile(int(number), path) for number, _, path in found)
