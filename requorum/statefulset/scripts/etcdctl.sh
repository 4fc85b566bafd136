#!/bin/sh
# Run etcdctl with credentials, which stay out of every command line.
# The first line of the input is USER:PASSWORD. If it is empty, the pod's own password for root is used.
# A certificate and its key may follow. An empty line ends the input.
# Usage: etcdctl.sh PROGRAM [ARGUMENT...]
IFS= read -r login
password=${ETCD_ROOT_PASSWORD:-}
[ -z "${ETCD_ROOT_PASSWORD_FILE:-}" ] || IFS= read -r password < "$ETCD_ROOT_PASSWORD_FILE"
login=${login:-${password:+root:$password}}
if [ -n "$login" ]; then
    export ETCDCTL_USER="$login"
    # With a separate password, etcdctl would take the whole login for the user's name.
    unset ETCDCTL_PASSWORD
fi

read -r line
if [ -n "$line" ]; then
    # etcdctl reads the key several times, so a pipe is not enough. The file loses its name while it is still empty.
    directory=/dev/shm
    [ -w "$directory" ] || directory=${WORK:-/tmp}
    # Without rm, the file could not lose its name, and would stay in the pod.
    if ! command -v rm > /dev/null || ! file=$(mktemp "$directory/requorum.XXXXXX"); then
        echo "the shell cannot pass the certificate on" >&2
        exit 1
    fi
    exec 3> "$file"
    rm "$file" || exit
    while [ -n "$line" ]; do
        printf '%s\n' "$line" >&3
        read -r line
    done
    export ETCDCTL_CERT=/proc/self/fd/3 ETCDCTL_KEY=/proc/self/fd/3
fi
# The pod's own endpoints could let another member answer.
unset ETCDCTL_ENDPOINTS

case " $* " in
    *" move-leader "*)
        output=$("$@" 2>&1) && exit
        case $output in
            *'conflicting environment variable'*) ;;
            *) printf '%s\n' "$output" >&2 && exit 1 ;;
        esac
        # Before 3.4.21 and 3.5.5, this command rejects etcdctl's variables. Their etcd does not ask for a login.
        set -- "$@" ${ETCDCTL_CACERT:+"--cacert=$ETCDCTL_CACERT"}
        set -- "$@" ${ETCDCTL_CERT:+"--cert=$ETCDCTL_CERT"} ${ETCDCTL_KEY:+"--key=$ETCDCTL_KEY"}
        unset ETCDCTL_USER ETCDCTL_PASSWORD ETCDCTL_CACERT ETCDCTL_CERT ETCDCTL_KEY
        ;;
esac
exec "$@"
