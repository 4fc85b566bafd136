# shellcheck shell=bash
# Copy a directory that etcd may be writing to. The copy gets its name only when it is complete.
#
# Hashing, checking and flushing run in the background, because the recovery waits for this copy.
# A job whose output is read through a descriptor has no exit code, so it ends its output with the
# word `complete`.
#
# It needs copy_files.sh, snapshot_status.sh, `digest` and `ctl`. The other functions in this file
# are parts of `copy_tree`, and use its local variables.

# The names of files within a backup.
: "${database_name=}" "${sums_name=}" "${status_name=}" "${key_hash_name=}"
: "${etcd_login=}" "${sync_program=}"

# `CopyTree` describes the arguments. Without `key_hash_seconds`, the member is not asked for a hash.
# The further arguments are the command that fills the copy, which is usually `copy_until_equal`.
copy_tree() {
    local copy_source=$1 copy_target=$2 copy_leave_out=$3 copy_size=$4
    local copy_saves_status=$5 key_hash_seconds=$6
    shift 6
    local copy_part=$copy_target.part
    local original_db=$copy_source/$database_name copied_db=$copy_part/$database_name
    local wal_pattern='./member/wal/*'
    # The stamp of the original database before it was copied; empty if it cannot be relied on.
    local db_stamp=''
    # `hashed_name` is the database's name once `db_sum` is known to be the checksum of its copy.
    local db_sum='' hashed_name=''
    # The background jobs. A variable is empty if its job was not started.
    local db_sum_fd='' wal_sums_fd='' status_fd='' key_hash_fd='' flush_pid=''

    set -o pipefail
    mkdir -p "$(dirname "$copy_target")" || return 1
    if "$@" && seal_copy; then
        return 0
    fi
    # Free the space of the incomplete copy.
    rm -rf "$copy_part"
    return 1
}

create_empty_copy() {
    rm -rf "$copy_part" && mkdir -m 0700 "$copy_part"
}

copy_until_equal() {
    local errors
    for _ in 1 2 3 4 5; do
        forget_copy_attempt
        create_empty_copy || return 1
        start_jobs_on_original
        if ! errors=$(
            rq_watch_size "Copy the data" "$copy_size" "$copy_part" \
                copy_files "$copy_source" "$copy_part" "$copy_leave_out"
        ); then
            # Another attempt cannot cure a full disk. It can cure a file that etcd has just removed.
            if [[ $errors == *"No space left"* || $errors == *"quota exceeded"* ]]; then
                echo "$errors" >&2
                return 1
            fi
            continue
        fi
        # etcd's preallocated next segment has no records.
        find "$copy_part" -path '*/member/wal/*.tmp' -delete || return 1
        start_jobs_on_copy
        if rq_watch_read "Verify the copy" "$copy_size" verify_copy; then
            return 0
        fi
    done
    echo "$copy_source changed or could not be copied in each of five attempts${errors:+: $errors}" >&2
    return 1
}

forget_copy_attempt() {
    # The previous attempt's flush must end before its files are removed.
    [ -z "$flush_pid" ] || wait "$flush_pid"
    flush_pid=''
    db_stamp=''
    hashed_name=''
    key_hash_fd=''
    wal_sums_fd=''
}

start_jobs_on_original() {
    # Only a stamp can show that a hash of the original applies to the copy. Without a reliable
    # one, the database is compared like any other file.
    is_settled "$original_db" || return 0
    db_stamp=$(stamp "$original_db")
    [ -n "$db_stamp" ] || return 0
    exec {db_sum_fd}< <(digest 2> /dev/null < "$original_db" && echo complete)
    [ -z "$key_hash_seconds" ] || start_key_hash
}

# Have the running member hash its keys while its database is copied.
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
    { stamp "$copied_db" && echo "$answer"; } > "$copy_part/$key_hash_name"
}

start_jobs_on_copy() {
    if [ -f "$copied_db" ]; then
        flush_copy &
        flush_pid=$!
    fi
    if [ -n "$copy_saves_status" ]; then
        exec {status_fd}< <(status_record "$copied_db" "$copy_target" && echo complete)
    fi
    # The comparison must not wait for this hash, because etcd could write to its database meanwhile.
    if [ -d "$copy_part/member/wal" ]; then
        exec {wal_sums_fd}< <(hash_copied_wal 2> /dev/null && echo complete)
    fi
}

hash_copied_wal() {
    cd "$copy_part" && all_sums -path "$wal_pattern"
}

flush_copy() {
    find "$copy_part" -type f -print0 | xargs -0 -r "${sync_program[@]}"
}

verify_copy() {
    if read_database_sum; then
        hashed_name=$database_name
    fi
    is_copy_equal "$copy_source" "$copy_part" "$copy_leave_out" "$hashed_name"
}

# Set `db_sum` to the checksum of the original database, and succeed if it applies to the copy.
read_database_sum() {
    [ -n "$db_stamp" ] || return 1
    read -r db_sum <&"$db_sum_fd" || return 1
    # Without the second line, the checksum may cover only a part of the file.
    read -r _ <&"$db_sum_fd" || return 1
    # After a write, the checksum and the copy may each have seen other content.
    [ "$(stamp "$original_db")" = "$db_stamp" ] || return 1
    # The checksums list regular files by their real paths, so no symlink may lead to this one.
    [ "$(readlink -f "$copied_db")" = "$(readlink -f "$copy_part")/$database_name" ] || return 1
    # The copy is not read here, so only its size would show that it is truncated.
    [ "$(stat -L -c %s "$original_db")" = "$(stat -c %s "$copied_db")" ]
}

# Set `job_output` to what a background job has printed. Fail if it has not run, or has failed.
read_copy_job() {
    local descriptor=$1
    [ -n "$descriptor" ] || return 1
    job_output=$(cat <&"$descriptor") || return 1
    [[ $job_output == *complete ]] || return 1
    job_output=${job_output%complete}
}

# Write the checksums, flush the copy, and give it its name.
seal_copy() {
    local sums job_output wal_sums='' unhashed=(! -path "./$hashed_name")
    if [ -n "$key_hash_fd" ]; then
        save_key_hash || return 1
    fi

    # Hash only the files that no background job has hashed.
    if read_copy_job "$wal_sums_fd"; then
        wal_sums=$job_output
        unhashed+=(! -path "$wal_pattern")
    fi
    sums=$(cd "$copy_part" && rq_watch_read "Verify the copy" 0 all_sums "${unhashed[@]}") ||
        return 1
    sums+=$'\n'$wal_sums
    [ -z "$hashed_name" ] || sums+=$'\n'"$db_sum  ./$hashed_name"

    if read_copy_job "$status_fd"; then
        printf %s "$job_output" > "$copy_part/$status_name" || return 1
        # The original may have had a file of this name, whose checksum no longer applies.
        sums=$(
            grep -v "  [.]/$status_name\$" <<< "$sums"
            cd "$copy_part" && sha256sum "./$status_name"
        ) || return 1
    fi

    # Linux reports a write error only once, so the second flush would miss it.
    if [ -n "$flush_pid" ]; then
        wait "$flush_pid" || return 1
    fi
    sed '/^$/d' <<< "$sums" | sort -k 2 > "$copy_part/$sums_name" || return 1
    flush_copy && mv -T "$copy_part" "$copy_target" && sync "$(dirname "$copy_target")"
}
