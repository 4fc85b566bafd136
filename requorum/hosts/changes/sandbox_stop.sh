# shellcheck shell=bash
# Stop the sandbox in the directory `scratch`, and remove it.

: "${scratch=}"

# Kill exactly the processes whose working directory is the sandbox. That also finds those of a
# killed run, and never the member.
stop() {
    local path cwd pid deadline=$((SECONDS + 10)) has_killed=yes
    while [ -n "$has_killed" ]; do
        has_killed=''
        while read -r path cwd; do
            # The kernel adds "(deleted)" if the directory was removed while the process ran.
            [[ $cwd == "$scratch" || $cwd == "$scratch (deleted)" ]] || continue
            pid=${path#/proc/}
            pid=${pid%/cwd}
            # This script may have changed into the directory too.
            [[ $pid != "$$" && $pid != "$BASHPID" ]] || continue
            has_killed=yes
            kill -9 "$pid" 2> /dev/null
        done < <(find /proc/[0-9]*/cwd -maxdepth 0 -printf '%p %l\n' 2> /dev/null)
        if ((SECONDS >= deadline)); then
            echo "a process in $scratch could not be killed" >&2
            return 1
        fi
        [ -z "$has_killed" ] || sleep 0.01
    done
}

clean() {
    [ -e "$scratch" ] || return 0
    cd / && stop && rm -rf --one-file-system -- "$scratch"
}
