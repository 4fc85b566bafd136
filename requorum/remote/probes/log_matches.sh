# shellcheck shell=bash
# Select lines from a service log.

# Read a log with its newest line first, and print the matching lines with the oldest first. So a limit
# cuts off only the oldest lines. Of those that match `frequent` with the same text, ten are printed.
select_newest() {
    local pattern=$1 frequent=$2
    LC_ALL=C grep -aE "$pattern" | cut -c 1-450 | awk -v frequent="$frequent" '
        match($0, frequent) && ++seen[substr($0, RSTART, RLENGTH)] > 10 {next}
        {print}
        ++printed == 1500 {exit}' | tac
}
