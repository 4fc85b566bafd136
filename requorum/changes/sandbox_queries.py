"""Shell code that asks a sandbox etcd for its v3 keys. Each snippet defines the function `ask` (see `sandbox.INSIDE`)."""

from __future__ import annotations

from requorum.changes import sandbox
from requorum.etcd.storage.expected_state import WITH_LEASES

PAGE = 20_000
"""The number of keys in one answer. etcd loads their values too, and before 3.5 walks all later keys for each page."""

CONNECT = rf"""
  set -o pipefail
  local tls=() launch= status revision
  [[ $endpoint != https:* ]] || tls=(--cacert={sandbox.CERTIFICATE} --cert={sandbox.CERTIFICATE} --key={sandbox.KEY})
  request() {{
    ETCDCTL_API=3 ETCDCTL_USER=$etcd_login $launch "$etcdctl" --endpoints="$endpoint" "${{tls[@]}}" \
      --dial-timeout="${{limit}}s" --command-timeout="${{limit}}s" -w json "$@"
  }}
  read_revision() {{
    status=$(request get key --keys-only) && [[ $status =~ '"revision":'([0-9]+) ]] || return 1
    revision=${{BASH_REMATCH[1]}}
    echo "$status"
  }}"""
"""The beginning of an `ask`. It defines `request`, which runs etcdctl, and `read_revision`, which sets `$revision`."""

ALL_KEYS = rf"""
ask() {{{CONNECT}
  local from= last
  read_revision || return 1
  while :; do  # an argument cannot contain NUL, but a transaction can
    printf '\nget --keys-only --limit={PAGE} --rev=%s -- "%s\\x00" "\\x00"\n\n\n' "$revision" "$from" |
      request txn > page || return 1
    grep -q '"key":' page || {{ cat page; return; }}
    last=$(grep -o '"key":"[^"]*' page | tail -n 1 | cut -c 8- | base64 -d | od -An -v -tx1 | tr -d '\n') || return 1
    last=${{last// /\\x}}
    if grep -q '"lease":' page; then cat page
    else  # This etcd may have left the leases out. Read the same keys again, and then whether more follow.
      {{ printf '\nget {WITH_LEASES} --rev=%s -- "%s\\x00" "%s\\x00"' "$revision" "$from" "$last"
        printf '\nget --keys-only --limit=1 --rev=%s -- "%s" "\\x00"\n\n\n' "$revision" "$last"; }} | request txn
    fi || return 1
    grep -q '"more":true' page || return 0
    from=$last
  done
}}
"""
"""Prints the revision, and then every key at that revision, one page on each line."""


def changes_since(revision: int) -> str:
    """Return the `ask` that answers `PendingWrites.queries`, which must be in the file `queries`.

    It then prints the revision, and every event above `revision` up to that, without values.
    """
    return rf"""
ask() {{{CONNECT}
  local kind query
  while read -r kind query; do
    if [ "$kind" = txn ]; then printf '\n%s\n\n\n' "$query" | tr '\t' '\n' | request txn || return 1
    elif ! request lease timetolive --keys -- "$query" < /dev/null 2> lease; then  # an error in some versions
      grep -q 'lease not found' lease && echo '{{"keys":null}}' || {{ cat lease >&2; return 1; }}
    fi
  done < queries
  read_revision || return 1
  [ "$revision" -gt {revision} ] || return 0
  # A watch never ends by itself. It is killed with the sandbox.
  sed -e 's/,"value":"[^"]*"//g' -e "/\"mod_revision\":$revision[,}}]/q" \
    < <(request watch --prefix --prev-kv --rev={revision + 1} '' < /dev/null)
}}
"""
