# shellcheck shell=bash
# Run the commands of a batch side by side, without creating a file.
#
# Each job prints one frame, MARK:NUMBER:STDOUT:STDERR:EXIT, with the streams in base64.

# The frames' mark, the deadline of each command, and the most bytes that are kept of a stream.
: "${rq_batch_mark=}" "${rq_batch_seconds=}" "${rq_batch_bytes=}"

# Frames must not interleave, so a job takes the one byte in this pipe before it prints.
exec {rq_permit}<> <(:)
printf . >&"$rq_permit"

rq_job() {
    local rq_number=$1 rq_command=$2
    local frame
    # The output goes straight into the frame, through descriptor 3. The errors are collected, and
    # follow it. Each `exit` passes the command's own exit code out of a pipeline.
    frame=$(
        {
            rq_errors=$(
                {
                    # Each command has its own deadline, so that one that hangs affects no other.
                    timeout -k 2 "$rq_batch_seconds" bash -c "$rq_command" \
                        < /dev/null 3>&- {rq_permit}>&- |
                        head -c "$rq_batch_bytes" | base64 -w0 >&3
                    exit "${PIPESTATUS[0]}"
                } 2>&1 | head -c "$rq_batch_bytes" | base64 -w0
                exit "${PIPESTATUS[0]}"
            )
            printf ':%s:%d' "$rq_errors" "$?"
        } 3>&1
    )
    read -r -N 1 -u "$rq_permit"
    printf '%s:%s:%s\n' "$rq_batch_mark" "$rq_number" "$frame"
    printf . >&"$rq_permit"
}
