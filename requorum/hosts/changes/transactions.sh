# shellcheck shell=bash
# Run the transactions that arrive on the standard input. It needs `ctl` and `tool`.

# remote/transactions.py describes these.
: "${txn_seconds=}" "${txn_quoted_input=}" "${txn_known_errors=}" "${txn_hidden_error=}"

# shellcheck disable=SC2034  # With this, `ctl` does not search for etcdctl on each call.
etcdctl_path=$(tool etcdctl)
exec {txn_output}>&1

# Run the transaction in the next bytes of the input. Further arguments are passed to etcdctl.
txn() {
    local bytes=$1
    local errors
    shift
    # shellcheck disable=SC2261  # The errors are captured, and the answer goes to the descriptor.
    if errors=$(head -c "$bytes" | PATIENCE=${txn_seconds}s ctl txn "$@" 2>&1 >&"$txn_output"); then
        return 0
    fi
    # An error may quote a value, which must not reach the journal. So only known messages are shown.
    grep -avE "$txn_quoted_input" <<< "$errors" | grep -aoE "$txn_known_errors" |
        tail -n 1 | grep . >&2 || echo "$txn_hidden_error" >&2
    return 1
}

# Print SUCCESS or FAILURE for each transaction, and stop at the first that does not succeed.
# The arguments are their sizes in bytes.
run_txns_until_failure() {
    local bytes answer code=0
    for bytes in "$@"; do
        if ! answer=$(exec {txn_output}>&1; txn "$bytes"); then
            code=1
            break
        fi
        echo "${answer:0:7}"
        [[ $answer == SUCCESS* ]] || break
    done
    # The control node may still be sending the other transactions.
    cat > /dev/null
    return "$code"
}
