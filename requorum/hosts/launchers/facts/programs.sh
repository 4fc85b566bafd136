# shellcheck shell=bash
# Print the cgroup, the name and the executable of the programs in services and containers. A script's executable is its
# interpreter. Only pods with one of the cgroups in $1 count, because a node may have hundreds.
list_programs() {
  local file group name executable
  grep -HsE '^[0-9]+:(name=systemd)?:/.' /proc/[0-9]*/cgroup /dev/null | while IFS=: read -r file _ _ group; do
    [[ $group != *kubepods* || $1 == *"$group"* ]] || continue
    # A zombie has no command line.
    { read -r name < "${file%cgroup}comm" && read -rd '' executable _ < "${file%cgroup}cmdline"; } 2>/dev/null || continue
    printf 'program=%s\t%s\t%s\n' "$group" "${name//[^[:print:]]/?}" "${executable##*/}"
  done | sort -u
}
