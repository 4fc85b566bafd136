# shellcheck shell=bash
# Select lines from a service log.

# Read a log with its newest line first, and print the matching lines with the oldest first. So a limit
# cuts off only the oldest lines. Of a series that matches `frequent` with the same text, the
# newest is printed, and the two lines between which the clock was set back.
select_newest() {
    local pattern=$1 frequent=$2
    LC_ALL=C grep -aE "$pattern" | cut -c 1-450 | awk -v frequent="$frequent" '
        {
            text = match($0, frequent) ? substr($0, RSTART, RLENGTH) : ""
            is_repeated = (text != "" && text == newer_text)
            is_set_back = (NR > 1 && substr($0, 1, 19) > substr(newer, 1, 19))
            if (is_set_back && is_left_out) print newer
            is_left_out = (is_repeated && !is_set_back)
            newer = $0
            newer_text = text
        }
        is_left_out {next}
        {print}
        ++printed == 1500 {exit}' | tac
}
