# shellcheck shell=bash
# Rewrite a unit's commands so that they do not pull an image that is present.

# The sed script that removes the pulls, and Podman's configuration file.
: "${image_pull_edits=}" "${containers_conf=}"

# Print each ExecStartPre and ExecStart on one line. A continued line may have comments within it.
print_unit_commands() {
    local unit=$1
    systemctl cat "$unit" 2> /dev/null | tr -d '\r' | sed -nE '
        /^\s*[#;]/d
        :join
        /\\$/ { N; s/\n\s*[#;].*//; s/\\\n/ /; bjoin }
        /^\s*ExecStart(Pre)?\s*=/p'
}

# Print the directives for a drop-in, or nothing if the unit does not pull.
without_pulls() {
    local unit=$1
    local old new edits=$image_pull_edits
    # With such a policy, Podman pulls even if the command does not ask for it.
    if grep -qsE '^\s*pull_policy\s*=.*(always|newer)' "$containers_conf"{,.d/*.conf}; then
        edits+='; s/\bpodman\s+(\S+\s+)*run\s/&--pull=missing /'
    fi
    old=$(print_unit_commands "$unit")
    new=$(sed -E "$edits" <<< "$old") || return 1
    # The empty directives clear the unit's own commands.
    [ "$old" = "$new" ] || printf '%s\n' ExecStartPre= ExecStart= "$new"
}
