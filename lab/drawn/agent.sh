#!/bin/bash
# Runs as a service on a lab host, and keeps an outside cause alive however often etcd is restarted.
# Usage: agent.sh FUNCTION ARGUMENT...

exec 9<> <(:)

# Sleeps without starting a process.
pause() {
  read -r -t "$1" -u 9 || true
}

# Lab hosts have no memory controller, so this enforces the limit with SIGKILL, as the kernel would.
limit_memory() {
  local unit=$1 mebibytes=$2 pid pages
  while pause 0.02; do
    while read -r pid; do
      read -r _ pages _ < "/proc/$pid/statm" && ((pages > mebibytes * 256)) && kill -KILL "$pid"
    done < "/sys/fs/cgroup/system.slice/$unit.service/cgroup.procs"
  done 2> /dev/null
}

keep_frozen() {
  local unit=$1 pid program
  while pause 0.02; do
    while read -r pid; do
      read -r program < "/proc/$pid/comm" && [[ $program == etcd ]] && kill -STOP "$pid"
    done < "/sys/fs/cgroup/system.slice/$unit.service/cgroup.procs"
  done 2> /dev/null
}

# Holds idle connections to the client port, and opens them again when etcd closes them.
leak_connections() {
  local address=$1 count=$2 opened connection
  while pause 0.05; do
    (
      for ((opened = 0; opened < count; opened++)); do
        exec {connection}<> "/dev/tcp/$address/2379" || exit
      done
      read -r -u "$connection"
    )
  done 2> /dev/null
}

# Acts as a log collector whose pipe is full, and which reads nothing until a file exists.
stall_log() {
  local pipe=$1 permit=$2
  exec 3<> "$pipe"
  yes '' 2> /dev/null | dd of="$pipe" bs=4096 iflag=fullblock oflag=nonblock 2> /dev/null
  touch "$pipe.full"
  until [[ -e $permit ]]; do
    pause 0.2
  done
  grep --line-buffered . <&3
}

"$@"
