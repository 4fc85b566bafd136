"""The parts of discovery that find Quadlet's files, and an etcd under rootless Podman."""

from __future__ import annotations

from requorum.etcd.config.docker import STORAGE_CONF
from requorum.etcd.config.quadlet import DIRECTORIES

QUADLET_FILES = rf"""
podman_files() {{  # prints the files of Podman that unit file $1 depends on
  local text source name folder file places stems own=()
  {{ IFS= read -rd '' text < "$1"; }} 2>/dev/null
  [[ -n ${{seen[storage]}} || ! -f {STORAGE_CONF} ]] || {{ seen[storage]=yes; print_file {STORAGE_CONF}; }}
  [[ $1 == */systemd/generator/* && $text =~ $'\n'SourcePath=([^$'\n']+\.container)$'\n' ]] || return 0
  source=${{BASH_REMATCH[1]}}; name=${{source##*/}}
  places=({" ".join(DIRECTORIES)} "${{source%/*}}")
  echo "quadlet=$source"; fetch "$source"
  stems=("$name" "${{name/@*./@.}}")
  while [[ $name == *-* ]]; do name=${{name%-*}}; stems+=("$name-.container"); done
  for name in "${{stems[@]}}" container; do
    for folder in "${{places[@]}}"; do own+=("$folder/$name".d/*.conf); done
  done
  for file in "${{own[@]}}"; do echo "quadlet_drop_in=$file"; fetch "$file"; done
  while read -r name; do
    while IFS= read -r file; do fetch "$file"; done < <(
      find -H "${{places[@]}}" -name users -prune -o \( -name "$name" -o -path "*/$name.d/*.conf" \) -print 2>/dev/null)
  done < <(grep -hsoE '[[:alnum:]_.@-]+\.(volume|image|build|pod)\b' "$source" "${{own[@]}}")
}}
"""
"""Shell: `podman_files UNIT_FILE`. Needs discovery's `fetch`, `seen` and `print_file`, and `nullglob`."""

ROOTLESS = r"""
! type -P podman > /dev/null || timeout 2 bash -c '
  files=(/etc/containers/systemd/users/{,*/}*.container)
  for user in /var/lib/systemd/linger/*; do  # the users whose services start at boot
    IFS=: read -r _ _ _ _ _ home _ < <(getent passwd "${user##*/}") &&
      files+=("$home"/.config/{containers/systemd/{,*/}*.container,systemd/user/*.service})
  done
  grep -lszE "(Image=[^[:space:]]*|podman (run|start) .*)etcd" "${files[@]}"' | sed 's/^/rootless=/'
"""
"""Shell: prints the users' own files that run etcd with Podman."""
