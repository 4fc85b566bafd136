# shellcheck shell=bash
# Show what the WAL has changed in the sandbox. This file goes inside `ask`, after sandbox_request.sh.

: "${revision=}"

# Answer the file `queries`. Then print the revision, and the events up to it, without their values.
print_sandbox_changes() {
    local base_revision=$1
    local kind query
    while read -r kind query; do
        if [ "$kind" = txn ]; then
            # Tabs separate the requests of one transaction.
            printf '\n%s\n\n\n' "$query" | tr '\t' '\n' | request txn || return 1
        else
            print_keys_of_lease "$query" || return 1
        fi
    done < queries
    read_revision || return 1
    # Without a new revision, the watch would wait for an event that never comes.
    [ "$revision" -gt "$base_revision" ] || return 0
    # A watch never ends by itself. sed quits at the last event, and the watch dies with the sandbox.
    sed -e 's/,"value":"[^"]*"//g' -e "/\"mod_revision\":${revision}[,}]/q" \
        < <(request watch --prefix --prev-kv --rev=$((base_revision + 1)) '' < /dev/null)
}

print_keys_of_lease() {
    local lease_id=$1
    if request lease timetolive --keys -- "$lease_id" < /dev/null 2> lease-errors; then
        return 0
    fi
    # Some versions report a lease that has ended as an error.
    if grep -q 'lease not found' lease-errors; then
        echo '{"keys":null}'
    else
        cat lease-errors >&2
        return 1
    fi
}
