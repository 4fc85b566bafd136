"""Shell snippets and parsers for querying an API server on its own host, with curl and the administrator's certificate.

The kubeconfig's own address is not used: it is usually a load balancer, which would hide the API server that fails.
"""

from __future__ import annotations

import shlex
from collections.abc import Iterable
from dataclasses import dataclass

from requorum.hosts.clients.kubernetes.facts import KUBECONFIG, manifest_path

NAMESPACE = "kube-system"
"""Where the test object is written. Admission webhooks, whose pods may be down, normally leave this namespace out."""
LEASES = f"/apis/coordination.k8s.io/v1/namespaces/{NAMESPACE}/leases"

_NAME = "kubernetes.default.svc"
"""A name in every API server's certificate."""


def client(address: str, port: int) -> str:
    """Return the shell functions `request PATH CURL-ARGUMENTS...` and `api METHOD PATH CURL-ARGUMENTS...`.

    `api` prints the response, or the error, and fails unless the status is 2xx. The credentials are in files that are deleted
    while they are still empty, so nothing is left of them if the script is killed.
    """
    resolve = shlex.quote(f"{_NAME}:{port}:{f'[{address}]' if ':' in address else address}")
    return rf"""
credentials=()
for pair in cacert:certificate-authority cert:client-certificate key:client-key; do
  file=$(mktemp -p /dev/shm) && exec {{held}}<> "$file" && rm "$file" || exit 1
  sed -n "s/^[ -]*${{pair#*:}}-data: *//p" {KUBECONFIG} | head -n 1 | tr -d '\042\047\r' | base64 -d >&$held
  credentials+=("--${{pair%:*}}" /dev/fd/$held)
done
request() {{
  curl -q -sS -A requorum --noproxy '*' --connect-timeout 3 --max-time "${{PATIENCE:-10}}" "${{credentials[@]}}" \
    --resolve {resolve} "https://{_NAME}:{port}$1" "${{@:2}}"
}}
api() {{
  local response
  response=$(request "$2" -X "$1" -w '\n%{{http_code}}' "${{@:3}}" 2>&1)
  printf '%s\n' "${{response%$'\n'*}}"
  [[ ${{response##*$'\n'}} = 2?? ]]
}}
"""


_REASON = r"""
reason() {  # prints the message of a Status object, or else the whole response
  { grep -oE '"message":"([^"\\]|\\.)*' <<< "$1" | cut -d '"' -f 4- | grep . || echo "$1"; } | tr -d '"\\' | head -c 400
}
"""


def ready_command(seconds: int) -> str:
    """Return a command that fails, with the checks that fail, unless the API server is ready within this time."""
    return rf"""{_REASON}
until response=$(api GET /readyz); do
  [ $SECONDS -lt {seconds} ] || {{ reason "$(grep -F '[-]' <<< "$response" || echo "$response")" >&2; exit 1; }}
  sleep 0.4
done
"""


_CONFIGMAPS = f"/api/v1/namespaces/{NAMESPACE}/configmaps"

_WEBHOOKS = "/apis/admissionregistration.k8s.io/v1/validatingwebhookconfigurations"

WRITE = rf"""{_REASON}
probe=requorum-probe-$(uname -n | tr '[:upper:].' '[:lower:]-') value=$$-$RANDOM$RANDOM
failed() {{ echo "cannot $1: $(reason "$response")" >&2; api DELETE $path/$probe > /dev/null; exit 1; }}
create() {{
  path=$1 kind=$2
  response=$(api POST $path -H 'Content-Type: application/json' \
    -d '{{"metadata":{{"name":"'$probe'","annotations":{{"probe":"'$value'"}}}}}}')
}}
create {_CONFIGMAPS} ConfigMap || {{ [[ $response = *webhook* ]] && create {_WEBHOOKS} ValidatingWebhookConfiguration; }} ||
  failed "create a $kind"
end=$((SECONDS + 5))
until response=$(api GET "$path/$probe?resourceVersion=0") && [[ $response = *"$value"* ]]; do
  [ $SECONDS -lt $end ] || failed "find the new $kind in its watch cache"
  sleep 0.1
done
response=$(api DELETE $path/$probe) || failed "delete the $kind"
"""
"""Creates a ConfigMap, waits for it in the watch cache, and deletes it. One that a killed run has left fails one attempt.

If an admission webhook refuses it, an empty webhook configuration takes its place. No webhook is ever called for those.
"""


@dataclass(frozen=True, slots=True)
class Lease:
    holder: str
    """HOST_UUID; empty if the lease is free or could not be read."""
    renewed: str
    """The time of the last renewal, by the holder's clock."""


def leases_command(components: Iterable[str]) -> str:
    """Return the command whose output `parse_leases` reads. It leaves out a component that elects no leader."""
    return rf"""
flag() {{ sed -nE "s/^[^#]*--leader-elect$1=([^ \"']*).*/\1/p" {manifest_path("$name")} | tail -n 1; }}
field() {{ [[ $lease =~ \"$1\":\"([^\"]+) ]] && echo "${{BASH_REMATCH[1]}}" || echo -; }}
for name in {" ".join(components)}; do
  [ "$(flag '')" != false ] || continue
  namespace=$(flag -resource-namespace) resource=$(flag -resource-name)
  lease=$(api GET {LEASES.replace(NAMESPACE, f"${{namespace:-{NAMESPACE}}}")}/${{resource:-$name}}) || lease=
  echo "$name $(field holderIdentity) $(field renewTime)"
done
"""


def parse_leases(output: str) -> dict[str, Lease]:
    """Return the lease of each component in the output of `leases_command`. Raises ValueError."""
    rows = (line.split(" ") for line in output.splitlines())
    return {name: Lease(holder.strip("-"), renewed.strip("-")) for name, holder, renewed in rows}
