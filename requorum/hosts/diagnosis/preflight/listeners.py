"""Find listen URLs that overlap. etcd then exits with "address already in use", although no other process has the port."""

from itertools import permutations
from typing import NamedTuple
from urllib.parse import urlsplit

from requorum.common.problems import Problem
from requorum.etcd.config.model import EtcdConfig, is_url
from requorum.etcd.config.values import is_true, split_urls
from requorum.hosts.diagnosis.advice import advise_edit
from requorum.hosts.facts.host import HostFacts
from requorum.hosts.facts.network.addresses import LISTEN_SETTINGS

_WILDCARDS = ("0.0.0.0", "::")


class _Listener(NamedTuple):
    setting: str
    url: str
    host: str
    port: int | None

    def includes(self, other: _Listener) -> bool:
        """Return whether this is a wildcard on the port of a listener with another address."""
        return self.port == other.port and self.host in _WILDCARDS and self.host != other.host


def check_listen_urls(facts: HostFacts) -> list[Problem]:
    """Return a problem if etcd would listen on all addresses at a port, and then again on one of them."""
    conf = facts.conf
    if is_true(conf.get("socket-reuse-port")):
        return []
    for wide, narrow in permutations(_list_listeners(conf), 2):
        if not wide.includes(narrow):
            continue
        summary = (
            f"etcd cannot listen on port {wide.port} twice. {conf.locate(wide.setting)} has {wide.url}, "
            f"which includes {narrow.url}"
        )
        if wide.setting != narrow.setting:
            summary += f" from {conf.spell(narrow.setting)}."
            return [Problem("port-in-use", facts.name, summary, "Give one of these settings another port.")]
        kept = [listener.url for listener in _list_listeners(conf) if _stays(listener, wide)]
        edit = {wide.setting: ",".join(kept)}
        return [Problem("port-in-use", facts.name, f"{summary}.", advise_edit(facts, edit), edit=tuple(edit.items()))]
    return []


def _stays(listener: _Listener, wide: _Listener) -> bool:
    return listener.setting == wide.setting and not wide.includes(listener)


def _list_listeners(conf: EtcdConfig) -> list[_Listener]:
    listeners = []
    for setting in LISTEN_SETTINGS:
        for url in filter(is_url, split_urls(conf.get(setting))):
            parts = urlsplit(url)
            # A Unix socket is a file, whatever its name looks like.
            port = parts.port if parts.scheme.startswith("http") else None
            listeners.append(_Listener(setting, url, (parts.hostname or "") if port else "", port))
    return listeners
