# shellcheck shell=bash
# Have the running member hash its keys while copy_tree.sh copies its database. It needs `ctl`.

: "${key_hash_file=}" "${key_hash_seconds=}" "${etcd_login=}"
# These are the variables of `copy_tree`.
: "${original_db=}" "${copied_db=}" "${db_stamp=}" "${hashed_name=}"

start_key_hash() {
    # A login would need quorum.
    [ -z "$etcd_login" ] || return 0
    # The forced start waits for this copy, so a slow answer is not waited for.
    exec {key_hash_fd}< <(
        PATIENCE=${key_hash_seconds}s ctl endpoint hashkv -w json < /dev/null 2> /dev/null
    )
}

# The backup can do without this hash, so only a failed write is an error.
save_key_hash() {
    local answer
    answer=$(cat <&"$key_hash_fd") || return 0
    [ -n "$answer" ] || return 0
    # The answer describes the copy only if etcd wrote nothing from the start of the copy until now.
    [ -n "$hashed_name" ] || return 0
    [ "$(stamp "$original_db")" = "$db_stamp" ] || return 0
    { stamp "$copied_db" && echo "$answer"; } > "$key_hash_file"
}
