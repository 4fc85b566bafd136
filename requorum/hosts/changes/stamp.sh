# shellcheck shell=bash
# Tell whether a file has been written to, without reading it.

# Print a line that changes whenever the file is written to, or the host boots.
stamp() {
    local file=$1
    stat -L -c "$(< /proc/sys/kernel/random/boot_id) %i %s %y %z" -- "$file" 2> /dev/null
}

# Succeed if the next write is certain to change the stamp. File times are coarse, so a write soon
# after the previous one may not.
is_settled() {
    local file=$1
    [ -f "$file" ] && [ $(($(date +%s) - $(stat -L -c %Z "$file"))) -gt 2 ]
}

# Print what a record says about a file. Fail unless its first line is the file's present stamp.
print_record_of() {
    local file=$1 record=$2 recorded_stamp
    { read -r recorded_stamp && [ "$recorded_stamp" = "$(stamp "$file")" ] && cat; } < "$record"
} 2> /dev/null
