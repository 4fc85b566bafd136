# shellcheck shell=bash
# Promote a learner. It needs `ctl` and `dial`.

# The further arguments are the learner's addresses, as HOST/PORT.
promote_if_listening() {
    local learner_id=$1
    local address
    # etcd would also promote a learner that has died, and a dead voter can stop all writes.
    for address in "${@:2}"; do
        if dial 2 "${address%/*}" "${address##*/}" 2> /dev/null; then
            ctl member promote "$learner_id"
            return
        fi
    done
    echo "the learner is not listening"
    return 1
}
