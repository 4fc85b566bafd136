#!/bin/bash
# The floor for kubeadm: the quickest known order of plain commands over OpenSSH, with only the waits that they need. It
# never waits for the kubelet to notice a change, and no API server runs while its etcd is replaced. No survey, verdict,
# journal, check of the WAL or revision bump.
#
# usage: kubeadm_floor.sh SSH_CONFIG SURVIVOR JOINER...      (names as in SSH_CONFIG; the survivor's etcd is running)
set -euo pipefail
config=$1 survivor=$2
shift 2

phase() { printf '%s %s\n' "$EPOCHREALTIME" "$*"; }

# shellcheck disable=SC2016  # The host expands this script.
functions='manifests=/etc/kubernetes/manifests pki=/etc/kubernetes/pki/etcd
ctl() {
  /root/etcdctl --endpoints=https://127.0.0.1:2379 --cacert=$pki/ca.crt \
    --cert=$pki/healthcheck-client.crt --key=$pki/healthcheck-client.key "$@"
}
until_within_60s() {
  local end=$((SECONDS + 60)) output
  until output=$("$@" 2>&1); do
    [ $SECONDS -lt $end ] || { echo "timed out after 60 s: $*: $output" >&2; exit 1; }
    sleep 0.05
  done
  printf "%s\n" "$output"
}
is_gone() { ! pidof "$1"; }
end() { kill -s "$1" $(pidof "$2") 2>/dev/null || true; until_within_60s is_gone "$2" > /dev/null; }
# etcdctl redials after a pause that grows, so wait for the port first.
wait_healthy() {
  until_within_60s bash -c ": < /dev/tcp/127.0.0.1/2379" > /dev/null
  until_within_60s ctl endpoint health > /dev/null
}
# The kubelet ignores a file whose name begins with a dot.
install_manifest() { cat > $manifests/.new; mv $manifests/.new $manifests/$1; }'

# Runs the script on standard input on a host.
on() { { printf '%s\n' "$functions"; cat; } | ssh -F "$config" "$1" bash -euo pipefail -s; }

for joiner; do
  phase "fence $joiner"
  on "$joiner" <<'END'
systemctl stop kubelet
mv $manifests/etcd.yaml /root/etcd.yaml
end KILL etcd
end KILL kube-apiserver
[ ! -e /var/lib/etcd/member ] || mv /var/lib/etcd/member /root/member.old
END
done

phase "stop $survivor"
on "$survivor" <<'END'
cp "/proc/$(pidof etcd)/root/usr/local/bin/etcdctl" /root/etcdctl
systemctl stop kubelet
mv $manifests/kube-apiserver.yaml /root/
end KILL kube-apiserver
end TERM etcd
cp -a /var/lib/etcd /root/etcd.backup
cp $manifests/etcd.yaml /root/etcd.yaml
END

phase "force $survivor"
on "$survivor" <<'END'
sed 's/^    - etcd$/&\n    - --force-new-cluster/' /root/etcd.yaml | install_manifest etcd.yaml
systemctl start kubelet
wait_healthy
END

phase "remove --force-new-cluster"
on "$survivor" <<'END'
systemctl stop kubelet
end TERM etcd
install_manifest etcd.yaml < /root/etcd.yaml
systemctl start kubelet
wait_healthy
install_manifest kube-apiserver.yaml < /root/kube-apiserver.yaml
END

for joiner; do
  phase "add $joiner"
  own=$(on "$joiner" <<'END'
flag() { sed -n "s/^    - --$1=//p" /root/etcd.yaml; }
echo "$(flag name) --peer-urls=$(flag initial-advertise-peer-urls)"
END
  )
  # etcd rejects this with "unhealthy cluster" for about five seconds after a join.
  added=$(on "$survivor" <<< "until_within_60s ctl member add --learner $own")
  cluster=$(sed -n 's/^ETCD_INITIAL_CLUSTER="\(.*\)"$/\1/p' <<< "$added")
  id=$(sed -n 's/^Member *\([0-9a-f]*\) added.*/\1/p' <<< "$added")
  [[ -n $cluster && -n $id ]] || { echo "member add printed: $added" >&2; exit 1; }

  phase "start $joiner"
  on "$joiner" <<END
sed '/^    - --initial-cluster-state=/d
     s|^    - --initial-cluster=.*|    - --initial-cluster=$cluster\n    - --initial-cluster-state=existing|' /root/etcd.yaml |
  install_manifest etcd.yaml
systemctl start kubelet
END

  phase "promote $joiner"
  on "$survivor" <<< "until_within_60s ctl member promote $id > /dev/null"
done
phase end
