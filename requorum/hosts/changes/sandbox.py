"""Shell code for a sandbox etcd, which is forced on a copy of a member's data, queried once, and removed.

It runs in its own network namespace with only a loopback interface, because a forced etcd adds its old peers before it
drops them, and would contact them. It runs as the data's owner, outside the data directory and under another process name,
so that it is not mistaken for the member. It is always stopped and removed afterwards. What a killed run leaves behind is
found by its working directory.
"""

from __future__ import annotations

from collections.abc import Sequence

from requorum.etcd.storage.expected_state import WITH_LEASES
from requorum.hosts.changes.base import quote
from requorum.hosts.launchers.facts.runtime import ETCD, FIND, TOOLS
from requorum.remote.probes.disk import MEASURE
from requorum.run.change import ChangeFailedError

SECONDS = 60
"""How long a sandbox etcd may run, apart from the time to load its database."""

NAME = "requorum-try"
"""The sandbox's process name, which a search for `etcd` does not match."""

ENDED = "the sandbox etcd exited:"
"""The first line of the error if the sandbox exits before it has responded."""

STOP = """
stop() {  # kill exactly the processes whose working directory is the sandbox
  local path cwd pid end=$((SECONDS + 10)) found=yes
  while [ -n "$found" ]; do
    found=
    while read -r path cwd; do
      case $cwd in "$scratch"|"$scratch (deleted)") ;; *) continue;; esac
      pid=${path#/proc/}; pid=${pid%/cwd}
      [ "$pid" != $$ ] && [ "$pid" != "$BASHPID" ] || continue
      found=yes; kill -9 "$pid" 2>/dev/null
    done < <(find /proc/[0-9]*/cwd -maxdepth 0 -printf '%p %l\\n' 2>/dev/null)
    [ $SECONDS -lt $end ] || { echo "a process in $scratch could not be killed" >&2; return 1; }
    [ -z "$found" ] || sleep 0.01
  done
}
clean() {
  [ -e "$scratch" ] || return 0
  cd / && stop && rm -rf --one-file-system -- "$scratch"
}
"""

SAME = (
    FIND
    + ETCD
    + """
same_etcd() {  # print the path of the member's etcd binary, which must have the surveyed version $1
  local path first own= version found=
  first=$(etcd_binary)
  # If the image's binary is unavailable or does not run on the host, the host's binary of the same version will do.
  case $first in ''|*/proc/*) own=$(type -P etcd);; esac
  for path in "$first" "$own"; do
    [ -n "$path" ] || continue
    version=$(etcd_version "$path")
    [ "$version" != "$1" ] || { echo "$path"; return; }
    [[ $found == *"$path,"* ]] || found+="${found:+ and }$path, version ${version:-unknown}"
  done
  found=${found:-none}
  echo "The copy must be tested with etcd $1, the version that this member runs. Found: $found." \
    "Rerun. Requorum surveys again and, if the container engine works, extracts etcd from the image." >&2
  return 1
}
"""
)
"""Defines the shell function `same_etcd VERSION`, which needs `TOOL`."""

INSIDE = f"""
inside() {{  # in the network namespace
  local etcd query force=--force-new-cluster grace=1
  export -n etcd_login
  ip link set lo up || {{ echo "the sandbox's loopback interface did not come up" >&2; return 1; }}
  # unshare of util-linux 2.23 (RHEL 7) leaves mounts shared, so the bind mount below would appear on the host.
  mount --make-rprivate / || {{ echo "the sandbox's mounts cannot be made private: is / a mount point?" >&2; return 1; }}
  [ -z "$stops_itself" ] || force=
  if [ -n "$kept_data" ]; then
    force= grace=$limit
    mount --bind "$kept_data" "$scratch/data" || {{ echo "$kept_data cannot be mounted in the sandbox" >&2; return 1; }}
  fi
  # etcd 3.5 resolves its data directory from /, and its user may not enter the backup directory: hence the bind mount.
  # The backup directory may itself be below /mnt and is then hidden, so change into it first.
  cd "$scratch" && mount --rbind "$scratch" /mnt || {{ echo "the sandbox directory cannot be mounted" >&2; return 1; }}
  (exec setpriv --reuid "$uid" --regid "$gid" --clear-groups env -i PATH="$PATH" \
    ${{ETCD_UNSUPPORTED_ARCH:+ETCD_UNSUPPORTED_ARCH="$ETCD_UNSUPPORTED_ARCH"}} \
    ${{no_sync:+ETCD_UNSAFE_NO_FSYNC=true}} timeout -k "$grace" "$limit" ./{NAME} \
    --name "${{kept_name:-scratch}}" --data-dir /mnt/data $force --heartbeat-interval 10 --election-timeout 50 \
    --listen-client-urls "$endpoint" --advertise-client-urls "${{kept_urls:-$endpoint}}" \
    --listen-peer-urls http://127.0.0.1:2380 --initial-advertise-peer-urls http://127.0.0.1:2380 \
    --initial-cluster scratch=http://127.0.0.1:2380 $flags) > log 2>&1 &
  etcd=$!
  [ -z "$stops_itself" ] || {{ wait $etcd; return; }}
  until (exec 3<>/dev/tcp/127.0.0.1/2379) 2>/dev/null; do
    kill -0 $etcd 2>/dev/null || break
    sleep 0.01
  done
  ask > answer 2> errors &
  query=$!
  while kill -0 $query 2>/dev/null && kill -0 $etcd 2>/dev/null; do sleep 0.03; done
  kill -0 $etcd 2>/dev/null || {{
    {{ kill -9 $query; wait $query; }} 2>/dev/null
    echo "{ENDED}" >&2
    grep -E -m 5 'panic:|fatal|C \\|' log >&2 || tail -n 5 log >&2
    return 1
  }}
  wait $query || {{ echo "the sandbox etcd did not respond: $(cat errors)" >&2; return 1; }}
  [ -z "$kept_data" ] || {{ kill $etcd; wait $etcd; }} 2>/dev/null
  cd / && stop
}}
"""
"""Defines the shell function `inside`.

It starts etcd on `$scratch/data` as `$uid:$gid`, with the extra `$flags`, for at most `$limit` seconds. The output of the
function `ask`, which connects to `$endpoint`, goes to `$scratch/answer`. If `$stops_itself` is set, etcd is neither forced
nor asked, and `inside` returns its exit code.
"""

CERTIFICATE, KEY = "root.crt", "root.key"
"""The files in the sandbox directory with which `ask` connects if `$endpoint` is HTTPS. The certificate is its own CA."""

_USE_TLS = f"""openssl req -x509 -newkey rsa:2048 -sha256 -nodes -days 1 -subj /CN=root -extensions own \
  -keyout "$scratch/{KEY}" -out "$scratch/{CERTIFICATE}" -config <(printf '%s\\n' '[req]' distinguished_name=name '[name]' \
  '[own]' basicConstraints=CA:TRUE subjectAltName=IP:127.0.0.1) 2> "$scratch/errors" || {{
  echo "openssl could not create the sandbox's certificate: $(tail -n 1 "$scratch/errors")" >&2; return 1; }}
endpoint=https://127.0.0.1:2379
flags+=" --client-cert-auth --cert-file /mnt/{CERTIFICATE} --key-file /mnt/{KEY} --trusted-ca-file /mnt/{CERTIFICATE}\""""
"""The copy has the cluster's users, and etcd sees no common name without TLS. So the sandbox gets a certificate for root,
which nothing else trusts and which is removed with it.
"""


_CP = "cp --reflink=auto --sparse=always"
_SPARE = 256 << 20


def failure(reason: str) -> ChangeFailedError:
    """Return the error of a change that has worked only on a copy of the survivor's data."""
    return ChangeFailedError(f"{reason}\nThe survivor's own data was not changed.")


def prepare(scratch: str, owner: str, version: str, loading: int) -> str:
    """Return shell code that creates the empty sandbox directory, arranges its removal, and sets `$etcd` and `$etcdctl`.

    It needs `SAME`, `STOP` and the function `tool`.

    Args:
        scratch: The sandbox directory, quoted.
        owner: A quoted path whose owner the sandbox runs as.
        version: The etcd version that will later run on this data.
        loading: Extra seconds to load the database.
    """
    return f"""export scratch={scratch} limit={SECONDS + loading}
clean || return 1  # remove what a killed run may have left
uid=$(stat -c %u {owner}) && gid=$(stat -c %g {owner}) || return 1
etcd=$(same_etcd {quote(version)}) || return 1
etcdctl=$(tool etcdctl) || {{ echo "expected etcdctl on this host; found none" >&2; return 1; }}
export uid gid etcd etcdctl
trap clean EXIT
trap 'exit 1' HUP INT TERM
mkdir -p "$(dirname "$scratch")" && mkdir -m 0700 "$scratch" && mkdir -p "$scratch"/data/member/{{snap,wal}} || return 1"""


def require_room(disk: str, database: int) -> str:
    """Return shell code that protects the host's own services from a sandbox with `disk` bytes, a shell expression.

    It fails if the disk is short, or the memory for a `database` of that size. The kernel would kill the sandbox first.
    """
    return f"""{MEASURE}
measure "$scratch" && ((free >= {disk} + {_SPARE})) || {{ echo "too little disk space for a sandbox" >&2; return 1; }}
((memory < 0 || memory >= {database // 4 + _SPARE})) || {{ echo "too little memory for a sandbox" >&2; return 1; }}
echo 1000 > /proc/self/oom_score_adj"""


def copy(snap: str, wal: str, database: str = "", to: str = "$scratch/data") -> str:
    """Return shell code that copies a member's data, by default into the sandbox.

    `snap`, `wal` and `database` are quoted paths, and `database` replaces the one in `snap`. The shell expands `to`.
    """
    match_db = "-false" if database else "-name db"
    copy_db = f'\n  {_CP} {database} "{to}/member/snap/db" || return 1' if database else ""
    return f"""copy_data() {{
  cd {snap} && find -L . -maxdepth 1 -type f \\( {match_db} -o -name '*.snap' -o -name '*.snap.db' \\) \
    -print0 | xargs -0 -r {_CP} -aL -t "{to}/member/snap" || return 1{copy_db}
  cd {wal} && find -L . -maxdepth 1 -type f -name '*.wal' -print0 |
    xargs -0 -r {_CP} -aL -t "{to}/member/wal" || return 1
}}
total=$(du -scbL --exclude='*.tmp' {snap} {wal} 2>/dev/null | tail -n 1 | cut -f 1)
rq_watch_size "Copy the data to the sandbox" "$total" "{to}" copy_data && cd / || return 1"""


def keep(data: str, name: str, client_urls: Sequence[str]) -> str:
    """Return shell code that makes the sandbox run on the quoted directory `data`, which outlasts it.

    The data must be that of a single member, unless the flags force etcd. It publishes that member's name and client
    URLs, and is stopped cleanly.
    """
    return f"""export kept_data={data} kept_name={quote(name)} kept_urls={quote(",".join(client_urls))}
chown -R "$uid:$gid" "$kept_data" || return 1"""


def answer(flags: str = "", tls_if: str = "false", *, syncs: bool = True) -> str:
    """Return shell code that starts etcd on the copy, and saves the output of the function `ask` in `$scratch/answer`.

    If the shell condition `tls_if` succeeds, `ask` must connect with CERTIFICATE, and is then the user root.
    Without `syncs`, etcd 3.4.10 and later do not flush the copy to the disk, and its files must not be used afterwards.
    """
    return f"""export flags={flags!r} no_sync={"" if syncs else "true"} endpoint=http://127.0.0.1:2379
if {tls_if}; then
{_USE_TLS}
fi
{_start("stop inside ask")} || return 1"""


def run_to_end(flags: str) -> str:
    """Return shell code that runs etcd on data that makes it stop, and ends with its exit code.

    That code is 124 or 137 if the time was up. etcd's log is in `$scratch/log`.
    """
    return f"""export flags={flags!r} stops_itself=yes endpoint=http://127.0.0.1:2379
{_start("inside")}"""


def _start(functions: str) -> str:
    # The data's owner cannot enter another process's root, and perhaps not the directory of the extracted programs.
    # An open file needs neither. But it keeps a container's file system busy, so a copy is preferred if it can run.
    return f"""opened=/dev/null
case $etcd in
  /proc/*)
    cp -L "$etcd" "$scratch/{NAME}" || return 1
    "$scratch/{NAME}" --version &> /dev/null || opened=$etcd;;
  {TOOLS}/*) opened=$etcd;;
  *) ln -s "$etcd" "$scratch/{NAME}" || return 1;;
esac
[ "$opened" = /dev/null ] || ln -sf /proc/self/fd/7 "$scratch/{NAME}" || return 1
chown -R "$uid:$gid" "$scratch" && chmod -R u+rwX,go= "$scratch/data" || return 1
etcd_login=$etcd_login unshare --net --mount -- bash -c "$(declare -f {functions}); inside" 7< "$opened" >&2"""


# Queries for the v3 keys. Each defines the function `ask` (see `INSIDE`).

PAGE = 20_000
"""The number of keys in one answer. etcd loads their values too, and before 3.5 walks all later keys for each page."""


CONNECT = rf"""
  set -o pipefail
  local tls=() launch= status revision
  [[ $endpoint != https:* ]] || tls=(--cacert={CERTIFICATE} --cert={CERTIFICATE} --key={KEY})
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
