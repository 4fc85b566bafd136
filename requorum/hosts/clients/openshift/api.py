"""Shell snippets and parsers for querying a master's own API server, on that master, with the admin certificate."""

import json

from requorum.common.shell import assign, call, sh, shell_script
from requorum.hosts.clients.openshift.config import KUBECONFIG

CONTROLLERS_PORT = 8444
NAMESPACE = "default"


def oc_command(server: str) -> str:
    """Return the beginning of a command that runs oc as the administrator against the API server at a URL.

    The kubeconfig is named in the environment, which every release reads. oc 4 rejects oc 3's `--config`.
    """
    return sh(t"env KUBECONFIG={KUBECONFIG:raw} oc --server={server}")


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
    return (
        shell_script("hosts/clients/openshift/probe.sh")
        + assign(probe_namespace=NAMESPACE, probe_event_seconds=EVENT_SECONDS)
        + assign(probe_watch_path=_WATCH, probe_watch_seconds=_WATCH_SECONDS)
        + call("probe_master_api", restart)
    )


LIST = f"here get --raw '{_SERVICES}?resourceVersion=0' < /dev/null"
"""Lists Services from the API server's watch cache, without querying etcd."""


def parse_list(output: str) -> dict[str, int]:
    """Return the resourceVersion of each Service in the output of LIST, by name. Raises ValueError."""
    try:
        services = [item["metadata"] for item in json.loads(output)["items"]]
        return {str(service["name"]): int(service["resourceVersion"]) for service in services}
    except (KeyError, TypeError, ValueError) as error:
        raise ValueError(
            f"expected a list of Services in JSON, found something else ({type(error).__name__})"
        ) from None
