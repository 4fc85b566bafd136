# shellcheck shell=bash
# Print the newest WAL segments in the current directory, each after a `Header` of wal_files.py.
# Trailing zeros are left out, and so is what the control node already has. It needs `sha256_of`.

: "${settled_seconds=}" "${no_stamp=}" "${first_step=}" "${longest_step=}"
# If these are set, a new segment is abridged up to that index.
: "${abridge_program=}" "${abridge_up_to=}" "${sample_interval=}"

# The arguments are the number of segments, and then the five fields of each `Known`.
print_wal_segments() {
    local newest=$1 now segment known_stamp known_used known_length known_sha256
    shift
    now=$(date +%s)
    # shellcheck disable=SC2010  # The pattern admits only plain names.
    for segment in $(ls | grep '^[0-9a-f-]*[.]wal$' | sort | tail -n "$newest"); do
        find_known_segment "$segment" "$@"
        print_wal_segment "$segment" || return 1
    done
}

# Set the `known_` variables to what the control node has of a segment.
find_known_segment() {
    local segment=$1
    shift
    while [[ $# -ge 5 && $1 != "$segment" ]]; do
        shift 5
    done
    known_stamp=${2:-$no_stamp}
    known_used=${3:-0}
    known_length=${4:-0}
    known_sha256=$5
}

print_wal_segment() {
    local segment=$1 status size changed stamp same=0 used
    status=$(stat -L -c '%s %Z %d:%i:%s:%y:%z' "$segment") || return 1
    read -r size changed stamp <<< "$status" || return 1
    stamp=${stamp// /_}
    if [ $((now - changed)) -lt "$settled_seconds" ]; then
        # A write in the same tick of the clock would not change the times, so they identify nothing.
        stamp=$no_stamp
    elif [ "$stamp" = "$known_stamp" ]; then
        echo "$segment $size $known_used $known_used $stamp"
        return 0
    fi

    # etcd only appends. But the file may have been replaced, so the known part is verified.
    if [[ $known_length != 0 && $(sha256_of "$known_length" "$segment") == "$known_sha256" ]]; then
        same=$known_length
    elif [ -n "$abridge_program" ] && perl -Mstrict -Mwarnings -e 'require 5.010' 2> /dev/null; then
        echo abridged
        {
            same=$(perl -e "$abridge_program" "$segment" "$abridge_up_to" "$sample_interval") || return 1
        } 3>&1
        sha256_of "$same" "$segment" || return 1
    fi
    find_trailing_zeros "$segment" "$size" "$same" || return 1
    echo "$segment $size $same $used $stamp" || return 1
    # Without `fullblock`, the dd of uutils drops the rest of a block that a pipe does not take at once.
    dd if="$segment" skip="$same" count=$((used - same)) \
        iflag=skip_bytes,count_bytes,fullblock bs=1M status=none
}

# Set `used` to an offset from which a segment has only zeros. It need not be the first such offset.
find_trailing_zeros() {
    local segment=$1 size=$2 start=$3 step=$first_step
    used=$start
    while [ "$used" -lt "$size" ]; do
        cmp -s -n $((size - used)) -i "$used:0" "$segment" /dev/zero
        case $? in
            0) return 0 ;;
            1) used=$((used + step)) ;;
            # A read error must not count as zeros.
            *) return 1 ;;
        esac
        step=$((step < longest_step ? step * 2 : step))
    done
    used=$size
}
