# shellcheck shell=bash
# Find etcd data in the other volumes of Docker or Podman. The engine is not asked, because that could start it.

# Succeed if a running etcd has a file open.
# The optional second argument is a command that succeeds for a process that does not count.
is_open_in_etcd() {
    local file=$1 is_ignored=${2:-false} process name descriptor
    for process in /proc/[0-9]*; do
        { read -r name < "$process/comm"; } 2> /dev/null || continue
        # etcd's binary may have a version in its name. Its tools only read the data for a moment.
        [[ $name == etcd* && $name != etcd[cu]tl && $name != etcd-dump* ]] || continue
        "$is_ignored" "$process" && continue
        for descriptor in "$process"/fd/*; do
            [[ $descriptor -ef $file ]] && return 0
        done
    done
    return 1
}

# Print the `member` directories that no etcd uses, each followed by //. $1 is the member's own data directory.
# It needs `is_unwanted`.
unused_volume_data() {
    local data=$1 member inside=
    local roots=(/var/lib/docker/volumes /var/lib/containers/storage/volumes)
    # If the member's own data is in a volume, its path shows where the engine keeps the others.
    if [[ $data/ == */volumes/*/_data/* ]]; then
        roots=("${data%/*/_data*}")
        inside=${data##*/_data}
    fi
    # A volume may be a network mount that hangs, or have very many files. So the likely places come first.
    # shellcheck disable=SC2016  # The inner bash expands these.
    timeout -k 1 2 bash -c 'for root; do
        printf "%s\n" "$root"/*/_data{"$0",}/member/snap/db
        printf "%s\n" "$root"/*/_data/*/member/snap/db
    done' "$inside" "${roots[@]}" | sort -u | while IFS= read -r database; do
        member=${database%/snap/db}
        # A recovery has staged this copy.
        [[ $member != */openshift-backup-restore-*/member ]] || continue
        [[ -s $data/member/snap/db ]] && is_unwanted "$member" && continue
        if [[ -s $database && ! $member -ef $data/member ]] && ! is_open_in_etcd "$database"; then
            printf '%s//' "$member"
        fi
    done
}
