# shellcheck shell=bash
# Create the empty sandbox directory `scratch`, and arrange its removal.
#
# It needs sandbox_stop.sh, sandbox_version.sh and `tool`.

: "${scratch=}"

# This exports `uid`, `gid`, `etcd` and `etcdctl`. The sandbox runs as the owner of the given path.
prepare_sandbox_directory() {
    local owned_path=$1 surveyed_version=$2
    # A killed run may have left its sandbox behind.
    clean || return 1
    uid=$(stat -c %u "$owned_path") || return 1
    gid=$(stat -c %g "$owned_path") || return 1
    etcd=$(same_etcd "$surveyed_version") || return 1
    if ! etcdctl=$(tool etcdctl); then
        echo "expected etcdctl on this host; found none" >&2
        return 1
    fi
    export uid gid etcd etcdctl
    trap clean EXIT
    trap 'exit 1' HUP INT TERM
    mkdir -p "$(dirname "$scratch")" || return 1
    mkdir -m 0700 "$scratch" || return 1
    mkdir -p "$scratch"/data/member/{snap,wal}
}
