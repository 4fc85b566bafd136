"""Where a member's data may lie, if it is not where it is looked for: behind links, and near by."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Final

from requorum.etcd.storage.data_dir import DataDir

_LEVELS: Final = 4
"""So deep is looked for data: `default.etcd/member/snap/db` is found from the data directory on."""
SECONDS: Final = 10
"""So long is looked for it, in the data directory first: around it may be anything, on a slow disk."""

NEARBY = rf"""
led_away() {{  # the first link on the way to a member's data, or its log $2, that leads to nothing, as "LINK -> TARGET"
  local at data=$1 wal=$2
  for at in "$data" "$data/member" "$data/member/snap" "$wal"; do
    [ -L "$at" ] || continue
    # Where a database is left, an empty place is none where a log was deleted: its disk may not be mounted.
    if [ ! -e "$at" ] || {{ [ "$at" = "$data/member/wal" ] && [ -s "$data/member/snap/db" ]; }}; then
      echo "$at -> $(readlink -m "$at")"
      return
    fi
  done
}}
mounted_within() {{  # the mount points in a data directory, but not in what is set aside there; and at, or in, its log $2 where
  # that lies elsewhere; as etcd.conf has the way there, each with // behind it
  local at data wal found= lines=()
  {{ read -r data; read -r wal; }} < <(readlink -m -- "$1" "$2")
  [ ! -L "$2" ] || wal=$data  # etcd replaces the link, and not what it leads to
  mapfile -t lines < /proc/self/mountinfo  # read line by line, the kernel would tell all from the first one on for each
  for at in "${{lines[@]}}"; do
    at=${{at#* * * * }}; printf -v at %b "${{at%% *}}"  # a blank is written as \040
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
near_by() {{  # folders like `member` around a data directory, each with // behind it; not its own, nor its log $2, nor what
  # is set aside, nor backups in $3; and a line `near_cut=yes`, where the time was up before all was looked through
  local at data=$1 wal=$2 backup=$3 parent=${{1%/*}} found= cut=
  # None is where etcd.conf says (`ETCD_WAL_DIR`), and here is one.
  [[ $data/member/wal -ef $wal ]] || ! compgen -G "$data/member/wal/*.wal" > /dev/null || found=$data/member/wal//
  while read -r at; do
    [ "$at" != cut ] || {{ cut=$'\nnear_cut=yes'; continue; }}
    [[ ${{at%/*}} -ef $data/member/snap || ${{at%/*}} -ef $wal ]] && continue  # each may be a link to there
    at=${{at%/snap/db}}; at=${{at%/wal/*}}
    [[ $at -ef $data/member || //$found == *"//$at//"* ]] || found+=$at//
  done < <({{ timeout {SECONDS} find -H "$data" /var/lib/etcd "${{parent:-/}}" -xdev -mindepth 1 -maxdepth {_LEVELS} \
    \( -name 'openshift-backup*' -o -path "$backup" -o -name docker -o -name containers -o -name kubelet \) -prune \
    -o -type f -size +0 \( -path '*/snap/db' -o -path '*/wal/*.wal' \) -print 2>/dev/null
    [ $? -ne 124 ] || echo cut; }} | sort)
  printf %s "$found$cut"
}}
"""
"""`led_away DATA WAL`, where a data directory has no log; `mounted_within DATA WAL`; `near_by DATA WAL BACKUP`."""


@dataclass(frozen=True, slots=True)
class NearbyData:
    """Data in a folder near by. `shared`: the hosts whose databases have a record in common with it, the newest they could."""

    folder: str
    data: DataDir
    shared: frozenset[str] = frozenset()
