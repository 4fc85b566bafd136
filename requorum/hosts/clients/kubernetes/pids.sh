# shellcheck shell=bash
# Find the processes of this host's control plane.

# Print the process IDs of these components.
pids_of() {
    local component comm process program
    for component; do
        # The kernel keeps 15 characters of a name, so the command line has to confirm it.
        # shellcheck disable=SC2013  # These paths have no spaces.
        for comm in $(grep -lsxF "${component:0:15}" /proc/[0-9]*/comm); do
            process=${comm%/comm}
            { read -r -d '' program < "$process/cmdline"; } 2> /dev/null || continue
            [[ ${program##*/} == "$component" ]] || continue
            # Other clusters' control planes may run here as pods. They have their own network.
            [[ $process/ns/net -ef /proc/self/ns/net ]] || continue
            echo "${process#/proc/}"
        done
    done
}
