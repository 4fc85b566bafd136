"""Shell snippets and parsers for querying a master's own API server, on that master, with the admin certificate."""

from __future__ import annotations

import json
import shlex

from requorum.hosts.clients.openshift.config import KUBECONFIG

CONTROLLERS_PORT = 8444
NAMESPACE = "default"


def oc_command(server: str) -> str:
    """Return the beginning of a command that runs oc as the administrator against the API server at a URL.

    The kubeconfig is named in the environment, which every release reads. oc 4 rejects oc 3's `--config`.
    """
    return f"env KUBECONFIG={KUBECONFIG} oc --server={shlex.quote(server)}"


def here(server: str, *, seconds: str = "15") -> str:
    """Return the shell function `here ARGUMENTS…`, which runs oc against `server`, the URL of this host's API server.

    `seconds` is a shell expression for the request timeout. With `by=exec`, oc replaces the calling subshell.
    """
    return f"""
PATH=$PATH:/usr/local/bin
here() {{ ${{by:-}} {oc_command(server)} --request-timeout={seconds}s "$@"; }}
"""


EVENT_SECONDS = 5
"""The time allowed for an event in etcd to reach a watch. It normally takes milliseconds."""

_SERVICES = f"/api/v1/namespaces/{NAMESPACE}/services"
_WATCH_SECONDS = 300
"""The watch must outlast a `delete`, for which oc queries every API group and waits for any whose server is down."""
_WATCH = f"{_SERVICES}?watch=true&resourceVersion=0&timeoutSeconds={_WATCH_SECONDS}&fieldSelector=metadata.name="
"""A watch that first replays the watch cache and then follows it. It ends by itself if it is not killed."""


def probe(restart: str) -> str:
    """Return the body of a shell function that writes, reads, watches and deletes a Service. It needs `here`.

    The function returns 1 if a request fails. The watch is served from the API server's watch cache, which only etcd's
    watch updates. ADDED shows that the write reached the cache, possibly through its initial list. DELETED shows that
    the cache still follows etcd.

    OpenShift 3.11 caches only a few kinds by default, and not ConfigMaps. The Service is headless and has no selector,
    so it gets neither an address nor endpoints. Its name must be a DNS label of at most 63 characters.

    `restart` is the command that restarts this API server, for the failure message.
    """
    return f"""
probe=requorum-probe-$(uname -n | cksum | cut -d ' ' -f 1) value="$(uname -n)/$$/$RANDOM$RANDOM"
here delete service "$probe" -n {NAMESPACE} < /dev/null > /dev/null 2>&1  # left by an interrupted run
failed() {{ echo "The API server of this master cannot $1 with quorum: ${{2:-no response}}" >&2; }}
object='{{"apiVersion":"v1","kind":"Service","spec":{{"clusterIP":"None","ports":[{{"port":9}}]}},'
object+='"metadata":{{"name":"%s","namespace":"{NAMESPACE}","annotations":{{"probe":"%s"}}}}}}'
said=$(printf "$object" "$probe" "$value" | here create -f - 2>&1) || {{ failed write "$said"; return 1; }}
said=$(here get service "$probe" -n {NAMESPACE} -o 'jsonpath={{.metadata.annotations.probe}}' < /dev/null 2>&1)
[ "$said" = "$value" ] || {{ failed read "$said"; return 1; }}
seen() {{  # waits for an event of type $1 for the object that was just written
  local line='' last='no event'
  while IFS= read -r -t {EVENT_SECONDS} line <&"$events"; do
    case $line in *'"type":"'"$1"'"'*"$value"*) return;; esac
    last=$line
  done
  last=${{last//'"'/}}  # the watch shows only our own probe; as JSON, it would be redacted like a service log
  echo "expected the Service $probe as $1 in a watch through the API of $(uname -n), within {EVENT_SECONDS} s; found" \\
    "${{last:0:200}}" >&2
  echo "Unless that shows another cause, the watch cache is stale because etcd's revision went back. Run on that master:" >&2
  echo "{restart}" >&2
  return 1
}}
exec {{events}}< <(echo "$BASHPID"; by=exec here get --raw "{_WATCH}$probe" --request-timeout={_WATCH_SECONDS}s < /dev/null 2>&1)
read -r watcher <&"$events"
seen ADDED; code=$?
said=$(here delete service "$probe" -n {NAMESPACE} < /dev/null 2>&1) || {{ failed delete "$said"; code=1; }}
[ $code != 0 ] || seen DELETED || code=1
kill "$watcher" 2>/dev/null
exec {{events}}<&-
return $code
"""


LIST = f"here get --raw '{_SERVICES}?resourceVersion=0' < /dev/null"
"""Lists Services from the API server's watch cache, without querying etcd."""


def parse_list(output: str) -> dict[str, int]:
    """Return the resourceVersion of each Service in the output of LIST, by name. Raises ValueError."""
    try:
        found = [item["metadata"] for item in json.loads(output)["items"]]
        return {str(one["name"]): int(one["resourceVersion"]) for one in found}
    except (KeyError, TypeError, ValueError) as error:
        raise ValueError(
            f"expected a list of Services in JSON, found something else ({type(error).__name__})"
        ) from None
