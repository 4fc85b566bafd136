# shellcheck shell=bash
# Own a temporary directory for as long as the SSH connection lasts.
# The first line of output is the reply: the directory's path, or else an error.

# Remove the directories that a power loss has left behind.
remove_abandoned_workspaces() {
    local stem=$1 directory
    for directory in "$stem"??????; do
        # A file or a link of such a name is not ours.
        [[ -d $directory && ! -L $directory ]] || continue
        # Another backup may have just created it, and not locked it yet.
        [ -n "$(find "$directory" -maxdepth 0 -mmin +1)" ] || continue
        # A backup that is still running holds this lock.
        flock -n "$directory/in-use" true || continue
        rm -rf --one-file-system -- "$directory"
    done
}

remove_workspace() {
    exec 8>&-
    rm -rf --one-file-system -- "$workspace"
    if [ ${#workspace_new_parents[@]} -gt 0 ]; then
        rmdir -- "${workspace_new_parents[@]}"
    fi
} 2> /dev/null

# `workspace` and `workspace_new_parents` are global, because the trap runs after this has returned.
hold_workspace() {
    local parent=$1 name_prefix=$2 reply_prefix=$3
    local directory=$parent error
    workspace_new_parents=()
    # Note the parents that do not exist yet, so that only those are removed afterwards.
    until [ -e "$directory" ]; do
        workspace_new_parents+=("$directory")
        directory=$(dirname "$directory")
    done
    if ! error=$(umask 022 && mkdir -p "$parent" 2>&1); then
        echo "$error"
        return
    fi
    remove_abandoned_workspaces "$parent/$name_prefix"
    if ! workspace=$(mktemp -d "$parent/${name_prefix}XXXXXX" 2>&1); then
        echo "$workspace"
        return
    fi
    trap remove_workspace EXIT
    trap exit HUP INT TERM PIPE
    exec 8> "$workspace/in-use" && flock -n 8
    echo "$reply_prefix$workspace"
    # Standard input closes when the connection ends.
    cat > /dev/null
}
