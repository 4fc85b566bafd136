# shellcheck shell=bash
# Wait until `holds` succeeds for an etcd that has been started. It needs start_log.sh.

await_started_member() {
    local patience=$1 stable_seconds=$2 gone_seconds=$3 exited_line=$4 not_started_line=$5
    local last_seen=$SECONDS member_deadline=$((SECONDS + patience))
    until holds; do
        # The short-lived processes of a crash loop do not count.
        if etcd_lives "$stable_seconds"; then
            last_seen=$SECONDS
        fi
        if has_start_failed || ((SECONDS - last_seen > gone_seconds)); then
            show_failure
            has_etcd_run || exited_line=$not_started_line
            echo "$exited_line" >&2
            # This line must end the error, and apply.sh would add another after a return.
            exit 1
        fi
        if ((SECONDS >= member_deadline)); then
            show_failure
            return 1
        fi
        sleep 0.2
    done
}
