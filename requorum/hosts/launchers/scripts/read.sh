# shellcheck shell=bash
# Read what starts etcd. The output may contain secrets, and is never recorded. Nothing is changed.
#
# The caller defines `answer TOPIC TEXT` and `docker_is_up`.

# Print the text on standard input, unless it is a program or very long.
only_text() {
    local text
    IFS= read -rd '' -n 262144 text || printf %s "$text"
}

ask_file() {
    answer text "$([ ! -f "$1" ] || only_text < "$1")"
}

# $1 is the engine, $2 the container, and $3 the file.
ask_container_file() {
    local follow=()
    [ "$1" != docker ] || follow=(-L)
    answer text "$(timeout -k 1 10 "$1" cp "${follow[@]}" "$2:$3" - | tar -xO | only_text)"
}

# The same arguments. Nothing is answered if the engine fails for another reason than a missing file.
ask_container_has() {
    local error
    if error=$(timeout -k 1 10 "$1" cp "$2:$3" - 2>&1 > /dev/null); then
        answer exists yes
    elif [[ ${error,,} =~ 'could not find the file'|'no such file'|'no such container:path' ]]; then
        answer exists no
    fi
}

ask_container() {
    [ "$1" != docker ] || docker_is_up || return 0
    answer container "$(timeout -k 1 10 "$1" container inspect -f '{{json .}}' "$2" | base64 -w0)"
}

# Describe etcd's process $1 and its parents, which include a script that is waiting for it.
ask_parents() {
    local process=$1 level
    answer environment "$(tr '\0' '\1' < "/proc/$process/environ")"
    for level in 1 2 3; do
        process=$(awk '$1 == "PPid:" {print $2}' "/proc/$process/status")
        [ "${process:-0}" -gt 1 ] || return 0
        answer "parent $level" "$(readlink "/proc/$process/cwd" | tr '\n' '\1'; tr '\0' '\1' < "/proc/$process/cmdline")"
    done
}
