# shellcheck shell=bash
# Release the leader leases of processes that have ended on this host. It needs api.sh and pids.sh.
#
# Releasing the lease of a live leader would let two leaders act. In doubt, a lease is left alone.

: "${leases_path=}"

# Succeed if an ended process of this host holds a component's lease. Set `lease_version`.
is_abandoned() {
    local component=$1 lease pid stat renewed booted ticks_per_second started
    lease=$(api GET "$leases_path/$component") || return 1
    # Only this host's processes can be seen, and only its own clock can be compared.
    [[ $lease = *"\"holderIdentity\":\"$(uname -n)_"* ]] || return 1
    [[ $lease =~ \"resourceVersion\":\"([0-9]+) ]] || return 1
    lease_version=${BASH_REMATCH[1]}
    [[ $lease =~ \"renewTime\":\"([^\"]+) ]] || return 1
    renewed=$(date -d "${BASH_REMATCH[1]}" +%s) || return 1

    # There must be exactly one process, the successor. Of two, one might still be the holder.
    pid=$(pids_of "$component") || return 1
    [[ $pid =~ ^[0-9]+$ ]] || return 1
    read -r -a stat < "/proc/$pid/stat" || return 1
    booted=$(sed -n 's/^btime //p' /proc/stat)
    ticks_per_second=$(getconf CLK_TCK 2> /dev/null || echo 100)
    started=$((booted + stat[21] / ticks_per_second))
    # A later renewal may be the present process's own.
    [ "$renewed" -lt "$started" ] || return 1
    # A live holder would have renewed it twice within this time.
    [ $((renewed + 5)) -lt "$(date +%s)" ]
}

release_leases() {
    local component lease_version patch
    for component; do
        is_abandoned "$component" || continue
        # With the version, the request fails if the lease has changed since it was read.
        patch='{"metadata":{"resourceVersion":"'$lease_version'"},"spec":{"holderIdentity":""}}'
        api PATCH "$leases_path/$component" -H 'Content-Type: application/merge-patch+json' \
            -d "$patch" >&2 && continue
        # It is no failure if a successor has taken the lease meanwhile.
        if is_abandoned "$component"; then
            return 1
        fi
    done
}
