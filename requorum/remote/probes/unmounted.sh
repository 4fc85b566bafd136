# shellcheck shell=bash
unmounted() {  # prints configured (fstab, .mount) but unmounted mount points at or above the given paths
  local at places=() units; local -A seen=()
  while read -r at; do  # each only once, as systemd searches for the files of every unit it is asked about
    while [ "${#at}" -gt 1 ] && [ -z "${seen[$at]-}" ]; do places+=("$at"); seen[$at]=yes; at=${at%/*}; done
  done < <(readlink -m -- "$@")
  [ "${#places[@]}" -gt 0 ] && units=$(systemd-escape -p --suffix=mount "${places[@]}") || return 0
  # shellcheck disable=SC2086  # one word for each unit
  systemctl show $units -p Where -p LoadState -p ActiveState | awk -F= '
    function report() {
      if (load=="loaded" && active!="active" && active!="reloading" && !seen[where]++) printf "%s//", where
      load=""
    }
    $1=="Where" {where=$2}  $1=="LoadState" {load=$2}  $1=="ActiveState" {active=$2}  NF==0 {report()}  END {report()}'
}
