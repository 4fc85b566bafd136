# shellcheck shell=bash
# Read what starts etcd. The output may contain secrets, and is never recorded. Nothing is changed.
#
# The caller defines `answer TOPIC TEXT` and `docker_is_up`.

# Print the text on standard input, unless it is a program or very long.
only_text() {
    local text
    # `read` succeeds only if it meets a NUL byte or the limit.
    IFS= read -rd '' -n 262144 text || printf %s "$text"
}

ask_file() {
    local path=$1 text=''
    if [ -f "$path" ]; then
        text=$(only_text < "$path")
    fi
    answer text "$text"
}

ask_container_file() {
    local engine=$1 container=$2 path=$3 follow=() text
    # Podman always follows links.
    if [ "$engine" = docker ]; then
        follow=(-L)
    fi
    text=$(timeout -k 1 10 "$engine" cp "${follow[@]}" "$container:$path" - | tar -xO | only_text)
    answer text "$text"
}

# Nothing is answered if the engine fails for another reason than a missing file.
ask_container_has() {
    local engine=$1 container=$2 path=$3 error
    if error=$(timeout -k 1 10 "$engine" cp "$container:$path" - 2>&1 > /dev/null); then
        answer exists yes
    elif [[ ${error,,} =~ 'could not find the file'|'no such file'|'no such container:path' ]]; then
        answer exists no
    fi
}

ask_container() {
    local engine=$1 container=$2 encoded
    # Asking a stopped Docker would start it.
    if [ "$engine" = docker ] && ! docker_is_up; then
        return 0
    fi
    encoded=$(timeout -k 1 10 "$engine" container inspect -f '{{json .}}' "$container" | base64 -w0)
    answer container "$encoded"
}

# Describe etcd's process and its parents, which include a script that is waiting for it.
# A variable cannot hold a NUL byte, so the byte 1 separates the words.
ask_parents() {
    local pid=$1 level directory arguments
    answer environment "$(tr '\0' '\1' < "/proc/$pid/environ")"
    for level in 1 2 3; do
        pid=$(awk '$1 == "PPid:" {print $2}' "/proc/$pid/status")
        [ "${pid:-0}" -gt 1 ] || return 0
        directory=$(readlink "/proc/$pid/cwd" | tr '\n' '\1')
        arguments=$(tr '\0' '\1' < "/proc/$pid/cmdline")
        answer "parent $level" "$directory$arguments"
    done
}
