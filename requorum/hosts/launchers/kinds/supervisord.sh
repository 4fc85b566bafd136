# shellcheck shell=bash
# The questions of supervisord.py. They change nothing. This needs `answer TOPIC TEXT`.

# Answer with the name that supervisord has for each of these process IDs.
ask_processes() {
    local pid name
    for pid; do
        name=$(grep -zs '^SUPERVISOR_PROCESS_NAME=' "/proc/$pid/environ" |
            tr -d '\0' | cut -d = -f 2-)
        answer "program $pid" "$name"
    done
}

# Print the working directory, the unit and the arguments of a process, one on each line.
describe_supervisor() {
    local process=$1
    readlink "$process/cwd" || echo /
    grep -oE '[^/]+\.service$' "$process/cgroup" | grep -m 1 . || echo
    tr '\0' '\n' < "$process/cmdline"
}

ask_supervisors() {
    local file process
    grep -lszE '^(\S*/)?supervisord$' /proc/[0-9]*/cmdline /dev/null | while read -r file; do
        process=${file%/cmdline}
        # The paths of a supervisord in a container mean nothing here, unless it shares our root.
        if grep -qsE '/(docker[-/]|libpod-|kubepods)' "$process/cgroup"; then
            [ "$process/root" -ef / ] || continue
        fi
        answer "supervisord ${process##*/}" "$(describe_supervisor "$process")"
    done
}
