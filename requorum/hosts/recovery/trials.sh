# shellcheck shell=bash
# Try what a recovery will do on this host. Each line of the output is NEED=ERROR, which trials.py parses.
#
# Arguments: WORKSPACE TOOLS VERSION [ENGINE]
# WORKSPACE is a template for mktemp in the backup directory. ENGINE is given if etcd runs from an image.
# It needs runtimes/tools_directory.sh, the functions of hosts/launchers/facts/runtime.py, `is_dormant` and `start_sandbox`.

template=$1
tools=$2
version=$3
engine=$4

# Run a command. If it fails, report its output under the name of the need.
try() {
    local need=$1 output code line
    output=$("${@:2}" 2>&1) && return
    code=$?
    while IFS= read -r line; do
        echo "$need=$line"
    done <<< "${output:-exit code $code}"
    return 1
}

# Write a file in a directory, and remove it. A full disk may still allow an empty file.
write_in() (
    file=$(mktemp "$1/requorum-probe.XXXXXX") || exit
    trap 'rm -f "$file"' EXIT
    echo probe | tee "$file" > /dev/null
)

# The host's own programs are the fallback, if they have the member's version.
place_tools() {
    choose_tools_directory "$tools" && return
    type -P etcdctl > /dev/null && [ "$(etcd_version "$(type -P etcd)")" = "$version" ]
}

try_engine_request() {
    # A request would start a stopped Docker through its socket, and a trial must change nothing.
    if [ "$engine" = docker ] && is_dormant; then
        echo "docker.service is stopped"
        return 1
    fi
    timeout -k 1 10 "$engine" ps --quiet > /dev/null
}

create_workspace() {
    (umask 022 && mkdir -p "${workspace%/*}") && mkdir -m 0700 "$workspace" && write_in "$workspace"
}

remove_workspace() {
    rm -rf --one-file-system -- "$workspace"
    rmdir -- "${created[@]}"
} 2> /dev/null

workspace=$(mktemp -u "$template") || exit
# Note the parents that do not exist yet, so that only those are removed afterwards.
created=()
parent=$(dirname "$workspace")
until [ -e "$parent" ]; do
    created+=("$parent")
    parent=$(dirname "$parent")
done
trap remove_workspace EXIT
trap 'exit 1' HUP INT TERM PIPE

try state write_in "$(nearest_directory "${tools%/*}")"
try state write_in /run
try state write_in "${TMPDIR:-/tmp}"
if [ -n "$engine" ]; then
    try tools place_tools
    find_runtime
    # The survey has already asked Compose's engine, and the kubelet.
    if has_own_unit; then
        try engine try_engine_request
    fi
fi
try backup create_workspace && try sandbox start_sandbox "$workspace/sandbox"
# A need that is not met is a result, and no failure of this script.
true
