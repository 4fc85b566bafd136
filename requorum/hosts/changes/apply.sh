# shellcheck shell=bash
# Apply a change: check, act if needed, and wait until the check passes.
#
# It needs the change's functions `holds` and `act`. They see the local variables of
# `apply_change`, which is why those have a prefix.

# The last line of the output is one of the two replies. A failure ends the script.
apply_change() {
    local change_seconds=$1 change_reply_if_applied=$2 change_reply_if_done=$3
    local change_code change_deadline
    if holds; then
        echo "$change_reply_if_applied"
        exit 0
    fi
    act
    change_code=$?
    # bash counts whole seconds, so the first one may be almost over.
    change_deadline=$((SECONDS + change_seconds + 1))
    # The check has the last word: an action that reports an error may still have taken effect.
    until holds; do
        if ((change_code != 0 || SECONDS >= change_deadline)); then
            explain_failed_change "$change_code" >&2
            exit 1
        fi
        sleep 0.05
    done
    echo "$change_reply_if_done"
}

explain_failed_change() {
    local change_code=$1
    echo "requorum: the change did not take effect (the action's exit code was $change_code)"
    # An action may define `found` to provide details.
    if declare -F found > /dev/null; then
        # shellcheck disable=SC2046  # Word splitting joins the details into one line.
        echo "found:" $(found)
    fi
}
