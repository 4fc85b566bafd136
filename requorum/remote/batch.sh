# shellcheck shell=bash
# Run the commands of a batch side by side, without creating a file.
#
# Each job prints one frame, MARK:NUMBER:STDOUT:EXIT:STDERR: with the streams in base64.
# The last colon shows that the frame is complete.

# The frames' mark, the deadline of each command, and the most bytes that are kept of a stream.
: "${rq_batch_mark=}" "${rq_batch_seconds=}" "${rq_batch_bytes=}"

# Frames must not interleave, so a job takes the one byte in this pipe before it prints.
exec {rq_permit}<> <(:)
printf . >&"$rq_permit"

# Each question to a Go program, such as etcdctl, is too short to make up for a thread on every core.
export GOMAXPROCS=1

# Print STDOUT:EXIT: to descriptor 3. Each command has its own deadline, so one that hangs affects no other.
rq_run() {
    timeout -k 2 "$rq_batch_seconds" bash -c "$1" < /dev/null 3>&- {rq_permit}>&- |
        head -c "$rq_batch_bytes" | base64 -w0 >&3
    printf ':%d:' "${PIPESTATUS[0]}" >&3
}

# Print the input in base64 once it has ended. Most commands print no error, and then no program starts.
rq_encode_errors() {
    local rq_first rq_errors
    IFS= read -r -d '' -n 1 rq_first || return 0
    # For a NUL byte, the variable is empty, which %c turns back into NUL.
    rq_errors=$({
        printf %c "$rq_first"
        head -c "$rq_batch_bytes"
        cat > /dev/null
    } | base64 -w0)
    printf %s "$rq_errors"
}

rq_job() {
    local rq_number=$1 rq_command=$2 rq_frame
    rq_frame=$(
        exec 3>&1
        rq_encode_errors < <(rq_run "$rq_command" 2>&1)
    )
    read -r -N 1 -u "$rq_permit"
    printf '%s:%s:%s:\n' "$rq_batch_mark" "$rq_number" "$rq_frame"
    printf . >&"$rq_permit"
}
