# shellcheck shell=bash
# Run `snapshot status` on a backup without changing it. It needs `tool` and stamp.sh.

# Without a suitable program, the exit code is that of a command that was not found.
snapshot_status() {
    local file=$1 backup=$2
    # It is used if a copy is needed. It is named like a partial copy, so a leftover is removed too.
    local spare_dir=${backup%/*}/etcd-status-${backup##*/}.part
    local reader version='' code
    if ! reader=$(tool etcdutl || tool etcdctl); then
        echo "expected etcdctl on this host; found none" >&2
        return 127
    fi
    [[ $reader == */etcdutl ]] || version=$(ETCDCTL_API=3 "$reader" version 2>&1)
    # From 3.6 on, etcdctl answers this command with its help text.
    if [[ $version =~ 'etcdctl version: '(3[.]([0-9]+)[^[:space:]]*) ]] &&
        ((BASH_REMATCH[2] >= 6)); then
        echo "expected etcdutl on this host; found only etcdctl ${BASH_REMATCH[1]}," \
            "which cannot read a snapshot. Install etcdutl next to etcd." >&2
        return 127
    fi
    # etcdctl 3.2 adds a free list to a newer database, which has none. So it only gets a copy.
    if [[ $version == "etcdctl version: 3."[012].* ]] && lacks_free_list "$file"; then
        # shellcheck disable=SC2174  # Only the directory with the copy has to be private.
        mkdir -p -m 0700 "$spare_dir" &&
            cp --reflink=auto "$file" "$spare_dir/db" &&
            ETCDCTL_API=3 "$reader" snapshot status "$spare_dir/db" -w json
        code=$?
        rm -rf "$spare_dir"
        return "$code"
    fi
    ETCDCTL_API=3 "$reader" snapshot status "$file" -w json
}

# The first meta page has the free list's page number at byte 48. All bits are set if there is none.
lacks_free_list() {
    local database=$1
    [[ $(od -An -j48 -N8 -tx8 "$database" 2>&1) == *ffffffffffffffff ]]
}

# Print the status after the file's stamp, which later shows whether the status still applies.
status_record() {
    local file=$1 backup=$2
    stamp "$file" && snapshot_status "$file" "$backup"
} 2> /dev/null
