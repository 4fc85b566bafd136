"""Read a member's metrics in the first way that works: through the API server, or from inside its container.

If neither does, as with mutual TLS in an image without a shell, its log still shows the syncs that took over a second.
"""

import re
import time
from collections.abc import Callable
from dataclasses import replace
from datetime import UTC, datetime
from urllib.parse import urlsplit

from requorum.common.parsing.urls import THIS_MACHINE
from requorum.etcd.api.metrics import Durations, Metrics, parse_metrics
from requorum.etcd.config.values import split_urls
from requorum.run.performance.facts import METRICS_SECONDS
from requorum.statefulset.access.kubectl import Kubectl, run_in_member
from requorum.statefulset.access.resources import parse_quantity
from requorum.statefulset.access.shell import load_script
from requorum.statefulset.facts.objects import Pod
from requorum.statefulset.facts.settings import Settings

_LOGGED_SYNC = re.compile(r'(?:"slow fdatasync".*?"took":"|sync duration of )(?:(\d+)m)?(\d+(?:\.\d+)?)s')


class MetricsReader:
    """Reads the metrics of one pod. It remembers the way that has worked."""

    def __init__(self, kubectl: Kubectl, pod: Pod, settings: Settings) -> None:
        self._kubectl = kubectl
        self._pod = pod
        self._settings = settings
        self._began = time.time()
        self._ways: list[Callable[[], Metrics | None]] = [self._ask_api_server, self._ask_in_container, self._read_log]

    def read(self) -> Metrics | None:
        for way in self._ways:
            metrics = way()
            if metrics:
                self._ways = [way]
                return self._with_limits(metrics)
        return None

    def _find_url(self) -> str:
        """Return the listener that serves the metrics, with the address that etcd is given."""
        for url in split_urls(self._settings.get("listen-metrics-urls")):
            if re.fullmatch(r"https?://[\w.:\[\]$-]+:\d{1,5}", url):
                return url
        return self._settings.client_url(self._pod.address)

    def _ask_api_server(self) -> Metrics | None:
        url = urlsplit(self._find_url())
        needs_certificate = url.scheme == "https" and self._settings.get("trusted-ca-file")
        if needs_certificate or url.hostname in THIS_MACHINE:
            return None
        port = url.netloc.rpartition(":")[2]
        response = self._kubectl.read_from_pod(self._pod, url.scheme, port, "/metrics", METRICS_SECONDS)
        return parse_metrics(response.text) if response.is_success else None

    def _ask_in_container(self) -> Metrics | None:
        settings = self._settings
        url = settings.client_url()
        if settings.get("listen-metrics-urls").startswith("http:") and url.startswith("https:"):
            url = re.sub(r"(?<=//)(0\.0\.0\.0|\[::\])", "127.0.0.1", self._find_url())
        identity = [settings.get("cert-file"), settings.get("key-file")] if settings.get("trusted-ca-file") else []
        script = ["bash", "-c", load_script("metrics.sh"), "requorum", url, str(METRICS_SECONDS), *identity]
        return parse_metrics(run_in_member(self._kubectl, self._pod, *script, purpose="read etcd's metrics").stdout)

    def _read_log(self) -> Metrics | None:
        # A node's clock may be behind. Lines from before the first reading do no harm, because it is subtracted.
        since = datetime.fromtimestamp(self._began - 60, UTC).strftime("%Y-%m-%dT%H:%M:%SZ")
        response = self._kubectl.read_log_since(self._pod, since)
        if not response.is_success:
            return None
        syncs = [60 * int(minutes or 0) + float(seconds) for minutes, seconds in _LOGGED_SYNC.findall(response.text)]
        return Metrics(wal_syncs=Durations.of(syncs), is_from_log=True)

    def _with_limits(self, metrics: Metrics) -> Metrics:
        limits = self._pod.container.get("resources", {}).get("limits", {})
        if "cpu" in limits:
            metrics = replace(metrics, cpu_limit=float(parse_quantity(limits["cpu"])))
        if "memory" in limits:
            metrics = replace(metrics, memory_limit=float(parse_quantity(limits["memory"])))
        return metrics
