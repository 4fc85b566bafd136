# shellcheck shell=bash
# The functions of `SignRequest`, for a CA with its own openssl.cnf and database.
# Needs issued.sh and start_date.sh.
: "${ca_name=}" "${ca_directory=}" "${ca_config=}"
: "${ca_database=}" "${ca_serial_file=}" "${ca_issued_directory=}"

# openssl renames FILE to FILE.old, and then FILE.new to FILE. It may have been killed in between.
finish_ca_rename() {
    local file=$1
    [ ! -e "$file" ] || return 0
    if [[ -e $file.old && -s $file.new ]]; then
        mv -T "$file.new" "$file" && return 0
    fi
    echo "$file is missing, and no interrupted openssl has left a replacement" >&2
    return 1
}

# openssl rewrites its database without noticing a full disk.
require_ca_room() {
    local needed_kib=1024 free_kib
    free_kib=$(df -Pk "$ca_directory" | awk 'NR == 2 {print $4}')
    [ "$free_kib" -ge "$needed_kib" ] && return 0
    echo "$ca_directory has $free_kib KiB free and needs $needed_kib KiB" >&2
    return 1
}

is_serial_used() {
    local serial=$1
    [ -e "$ca_issued_directory/$serial.pem" ] && return 0
    awk -F'\t' -v serial="$serial" '$4 == serial {used = 1} END {exit !used}' "$ca_database"
}

# Print the first serial that no certificate has, counting from the one in the serial file.
find_unused_serial() {
    local recorded=$1
    local serial=${recorded^^}
    if ! [[ $serial =~ ^([0-9A-F]{2})+$ ]]; then
        echo "expected a serial in $ca_serial_file, found $recorded" >&2
        return 1
    fi
    while is_serial_used "$serial"; do
        # A longer number could overflow bash's arithmetic.
        if [ ${#serial} -gt 14 ]; then
            echo "Serial $serial is already used. Write an unused one to $ca_serial_file." >&2
            return 1
        fi
        serial=$(printf %X $((16#$serial + 1)))
        # openssl accepts only an even number of digits.
        [ $((${#serial} % 2)) -eq 0 ] || serial=0$serial
    done
    echo "$serial"
}

write_ca_serial() {
    local serial=$1 new=$ca_serial_file.requorum
    printf '%s\n' "$serial" > "$new" || return 1
    chown --reference="$ca_serial_file" "$new" || return 1
    chmod --reference="$ca_serial_file" "$new" || return 1
    sync "$new" || return 1
    mv -fT "$new" "$ca_serial_file"
}

# The files that openssl has replaced belong to root and have our umask, even if it failed later.
restore_ca_access() {
    local owner=$1 mode=$2 file
    for file in "$ca_serial_file" "$ca_database" "$ca_database.attr"; do
        [ -e "$file" ] || continue
        chown "$owner" "$file" && chmod "$mode" "$file"
    done
}

# Signing only appends, so the new database must begin with all of the old one.
verify_ca_database() {
    local old=$ca_database.old
    cmp -s -n "$(stat -c %s "$old")" "$old" "$ca_database" && return 0
    echo "$ca_database has lost entries. Compare it with $old, and restore that file." >&2
    return 1
}

# Sign a request with the extensions in a section of openssl.cnf. A copy of that gets the additions.
sign_with_database() {
    local common_name=$1 request=$2 alternative_names=$3 section=$4 additions=$5
    local recorded_serial serial owner mode work status
    umask 077
    finish_ca_rename "$ca_serial_file" || return 1
    finish_ca_rename "$ca_database" || return 1
    # The database that has just been put in place may list this request.
    if issued "$common_name" "$request" > /dev/null 2>&1; then
        return 0
    fi
    require_ca_room || return 1

    recorded_serial=$(head -n 1 "$ca_serial_file")
    serial=$(find_unused_serial "$recorded_serial") || return 1
    owner=$(stat -c %u:%g "$ca_database") || return 1
    mode=$(stat -c %a "$ca_database") || return 1
    if [ "$serial" != "$recorded_serial" ]; then
        write_ca_serial "$serial" || return 1
    fi

    work=$(mktemp -d) || return 1
    printf %s "$request" > "$work/request"
    { cat "$ca_config" && printf %s "$additions"; } > "$work/config" || {
        rm -rf "$work"
        return 1
    }
    # The installer's openssl.cnf reads the names from the variable SAN.
    # Without -preserveDN, openssl would drop the parts of the subject that the CA's policy omits.
    SAN=$alternative_names openssl ca -name "$ca_name" -config "$work/config" \
        -extensions "$section" -batch -preserveDN -startdate "$(certificate_start_date)" \
        -in "$work/request" -out "$work/certificate" > "$work/output" 2>&1
    status=$?
    restore_ca_access "$owner" "$mode"
    if [ $status -ne 0 ]; then
        tail -n 20 "$work/output" >&2
        rm -rf "$work"
        return 1
    fi
    rm -rf "$work"

    sync "$ca_serial_file" "$ca_database" "$ca_issued_directory"/* "$ca_issued_directory" \
        "$ca_directory" || return 1
    verify_ca_database
}
