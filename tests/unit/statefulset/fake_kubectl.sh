#!/bin/sh
# A fake kubectl. It knows only `exec` in the pod etcd-0, and runs the command on this machine.
# The arguments are appended to $FAKE_ARGUMENTS. $FAKE_FAULT names what happens to the streams.
printf '%s\n' "$@" >> "$FAKE_ARGUMENTS"
options=
while [ $# -gt 0 ] && [ "$1" != -- ]; do
    options="$options $1"
    shift
done
case ${options#" --context=prod --namespace=shop exec "} in
    "-i etcd-0 -c requorum" | "etcd-0 -c etcd -i") ;;
    "etcd-0 -c etcd") exec < /dev/null ;;
    *)
        echo "the fake kubectl does not know:$options" >&2
        exit 1
        ;;
esac
shift

# A restricted pod cannot override the permissions of files.
[ "$(id -u)" != 0 ] || set -- setpriv --inh-caps=-all --bounding-set=-all "$@"

case ${FAKE_FAULT:-} in
    "") exec "$@" ;;
    truncate-before:*) { { "$@" <&3 & } | sed -u "/^${FAKE_FAULT#*:}/Q"; } 3<&0 ;;
    output:*) "$@" | sed -u "${FAKE_FAULT#*:}" ;;
    input:*) sed -u "${FAKE_FAULT#*:}" | "$@" ;;
esac
exit 0
