"""Find a member's data when it is not in the configured place: behind symbolic links, or in a nearby directory."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Final

from requorum.etcd.storage.data_dir import DataDir

_LEVELS: Final = 4
"""The search depth. It is enough to find `default.etcd/member/snap/db` below the data directory."""
SECONDS: Final = 10
"""The time limit of the search. The data directory comes first, because its surroundings may be large and slow."""

NEARBY = rf"""
led_away() {{  # prints the first dangling link on the path to the data $1 or the WAL $2, as "LINK -> TARGET"
  local at data=$1 wal=$2
  for at in "$data" "$data/member" "$data/member/snap" "$wal"; do
    [ -L "$at" ] || continue
    # If a database exists, a WAL link to an empty directory also counts: its disk may not be mounted.
    if [ ! -e "$at" ] || {{ [ "$at" = "$data/member/wal" ] && [ -s "$data/member/snap/db" ]; }}; then
      echo "$at -> $(readlink -m "$at")"
      return
    fi
  done
}}
mounted_within() {{  # prints the mount points in the data directory $1 (except in data moved aside), and at or in a separate
  # WAL directory $2; each as a path below the configured one, followed by //
  local at data wal found= lines=()
  {{ read -r data; read -r wal; }} < <(readlink -m -- "$1" "$2")
  [ ! -L "$2" ] || wal=$data  # etcd replaces the link, not its target
  mapfile -t lines < /proc/self/mountinfo  # read at once: line by line, the kernel would regenerate the list for each read
  for at in "${{lines[@]}}"; do
    at=${{at#* * * * }}; printf -v at %b "${{at%% *}}"  # mountinfo writes a space as \040
    case $at/ in
      "$data"/|"$data"/openshift-backup*) continue;;
      "$data"/*) at=$1${{at#"$data"}};;
      "$wal"/*) at=$2${{at#"$wal"}};;
      *) continue;;
    esac
    [[ //$found == *"//$at//"* ]] || found+=$at//
  done
  printf %s "$found"
}}
near_by() {{  # prints other `member` directories near the data directory $1, each followed by //. It skips the member's
  # own, its WAL $2, data moved aside, the backups in $3, and data that another etcd has open. It adds the line
  # `near_cut=yes` if the search timed out.
  local at data=$1 wal=$2 backup=$3 parent=${{1%/*}} found= cut=
  # There is a WAL in the default place, although `wal-dir` points elsewhere.
  [[ $data/member/wal -ef $wal ]] || ! compgen -G "$data/member/wal/*.wal" > /dev/null || found=$data/member/wal//
  while read -r at; do
    [ "$at" != cut ] || {{ cut=$'\nnear_cut=yes'; continue; }}
    [[ ${{at%/*}} -ef $data/member/snap || ${{at%/*}} -ef $wal ]] && continue  # either may be a link
    at=${{at%/snap/db}}; at=${{at%/wal/*}}
    [[ $at -ef $data/member || //$found == *"//$at//"* ]] || is_open_in_etcd "$at/snap/db" is_own_etcd || found+=$at//
  done < <({{ timeout {SECONDS} find -H "$data" /var/lib/etcd "${{parent:-/}}" -xdev -mindepth 1 -maxdepth {_LEVELS} \
    \( -name 'openshift-backup*' -o -path "$backup" -o -name docker -o -name containers -o -name kubelet \) -prune \
    -o -type f -size +0 \( -path '*/snap/db' -o -path '*/wal/*.wal' \) -print 2>/dev/null
    [ $? -ne 124 ] || echo cut; }} | sort)
  printf %s "$found$cut"
}}
"""
"""Defines the shell functions `led_away DATA WAL` (for data without a WAL), `mounted_within DATA WAL`, `near_by DATA WAL
BACKUP`. The last one needs `is_own_etcd` and `is_open_in_etcd`.
"""


@dataclass(frozen=True, slots=True)
class ExtraWrites:
    """The writes of a nearby copy that the members' data lacks."""

    count: int
    """How many there are at most; 0 if the copy could not be read."""
    has_diverged: bool = False
    """The members' data has writes that the copy lacks, so only one of the two can be kept."""
    keys: tuple[str, ...] = ()
    """The first keys that they write, as far as the WAL shows."""
    more_keys: int = 0


@dataclass(frozen=True, slots=True)
class NearbyData:
    folder: str
    data: DataDir
    shared: frozenset[str] = frozenset()
    """The hosts whose database has a record in common with this one, at the newest revision that both could have."""
    extra: ExtraWrites | None = None
    """None if a member has all of its writes, or if it is not the data of this host's cluster."""
