# shellcheck shell=bash
# Questions about what starts an etcd whose definition Requorum cannot edit. They change nothing.
# The caller defines `answer TOPIC TEXT`.

shopt -s nullglob

ask_docker_containers() {
  ! type -P docker > /dev/null || answer containers "$(list_containers .)"
}

ask_podman() {
  local listed ids line stores=("$(configured_podman_root)"/*-containers/*containers.json /dev/null)
  # Podman's own commands would create its files on a host where it has never run.
  grep -qs '[[:alnum:]]' "${stores[@]}" && type -P podman > /dev/null || return 0
  if ! listed=$(timeout -k 1 10 podman ps -a --no-trunc --format '{{.ID}}' 2>&1); then
    ! grep -qsi etcd "${stores[@]}" || answer podman-error "${listed:-no response}"
    return 0
  fi
  mapfile -t ids < <(grep -oE '^[0-9a-f]{64}' <<< "$listed")
  [ "${#ids[@]}" = 0 ] || answer podman "$(
    timeout -k 1 10 podman container inspect -f '{{json .}}' "${ids[@]}" 2>/dev/null |
      while IFS= read -r line; do echo "container=$(base64 -w0 <<< "$line")"; done
  )"
}

# $1 is /proc/PID/root, followed by a path. Answers whether that process sees the host's file there, or another.
ask_view() {
  local view=absent
  [ ! -e "$1" ] || view=other
  [ ! "$1" -ef "/${1#*[0-9]/root/}" ] || view=same
  answer "view $1" "$view"
}

# The arguments are systemd's directories.
ask_units() {
  local folder files=()
  for folder; do files+=("$folder"/*.service "$folder"/*.service.d/*.conf); done
  answer units "$(grep -HsE '^ExecStart=.*(supervisord|(docker|podman) +(container +)?start)' "${files[@]}" /dev/null)"
}

# The arguments are etcd's processes.
ask_processes() {
  local pid
  for pid; do
    answer "program $pid" "$(grep -zs '^SUPERVISOR_PROCESS_NAME=' "/proc/$pid/environ" | tr -d '\0' | cut -d = -f 2-)"
  done
}

ask_supervisors() {
  local file process
  grep -lszE '^(\S*/)?supervisord$' /proc/[0-9]*/cmdline /dev/null | while read -r file; do
    process=${file%/cmdline}
    if grep -qsE '/(docker[-/]|libpod-|kubepods)' "$process/cgroup" && ! [ "$process/root" -ef / ]; then continue; fi
    answer "supervisord ${process##*/}" "$(
      readlink "$process/cwd" || echo /
      grep -oE '[^/]+\.service$' "$process/cgroup" | grep -m 1 . || echo
      tr '\0' '\n' < "$file"
    )"
  done
}

# Lists the files that pattern $1 matches, newest first.
ask_matches() {
  answer "matches $1" "$(compgen -G "$1" | xargs -rd '\n' ls -1td --)"
}

ask_contents() {
  local file
  ask_matches "$1"
  compgen -G "$1" | while IFS= read -r file; do
    answer "content $file" "$(head -c 262144 -- "$file" 2>/dev/null)"
  done
}

ask_script() {
  local magic='' text=''
  [ ! -f "$1" ] || { read -rn 2 magic < "$1"; } 2>/dev/null
  if [[ $magic == '#!' || (-f $1 && $1 == *.sh) ]]; then text=$(head -c 262144 -- "$1" | tr -d '\0'); fi
  answer "script $1" "$text"
}
