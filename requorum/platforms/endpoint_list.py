"""The text of a file that names members, once it names these and no others: made from how a recovery found it."""

from __future__ import annotations

from collections.abc import Callable, Collection, Mapping, Sequence
from typing import Protocol, TypeVar

from requorum.diagnosis.endpoints import EndpointConfig, HostAddresses, host_of_url
from requorum.parsing.merge import merge_edits


class Editable(EndpointConfig, Protocol):
    """A configuration that can be edited."""

    @property
    def text(self) -> str:
        """The whole of it."""

    def edited(self, keep: Callable[[str], bool], added: Callable[[Collection[str]], Sequence[str]]) -> str:
        """The text with the urls to keep, and those that `added` says when it is asked with them."""


Config = TypeVar("Config", bound=Editable)
Parse = Callable[[str], "Config | None"]


def text_with_endpoints(
    on: str,
    config: Config,
    found: Config | None,
    wanted: Collection[str],
    urls: Mapping[str, str],
    known: HostAddresses,
    parse: Parse[Config],
) -> str:
    """The configuration of the host `on` with its lists naming `wanted`: as it was found, and with what others wrote since.

    `urls` says what is written for a host that a list has never named.
    """
    if found is None:
        return _edited(config, on, wanted, urls, known)
    urls = {**urls, **{host_of_url(url, on, known): url for url in found.urls}}
    text = _edited(found, on, wanted, urls, known)
    ours = texts_we_wrote(on, config, found, urls, known)
    if config.text == ours:
        return text
    both = merge_edits(ours, text, config.text)
    if both is not None and _names(both, on, known, parse) == set(wanted):
        return both
    return _edited(config, on, wanted, urls, known)  # somebody has edited the lists themselves


def texts_we_wrote(on: str, config: Editable, found: Editable, urls: Mapping[str, str], known: HostAddresses) -> str:
    """What a recovery made of the configuration that it found, when it named the hosts that are named now."""
    named = {host_of_url(url, on, known) for url in config.urls}
    return _edited(found, on, named, urls, known)


def _names(text: str, on: str, known: HostAddresses, parse: Parse[Config]) -> set[str] | None:
    """The hosts that every list of a text names; None where it cannot be read, or they differ."""
    try:
        config = parse(text)
    except ValueError:
        return None
    if config is None:
        return None
    first, *others = ({host_of_url(url, on, known) for url in one.urls} for one in config.lists)
    return first if all(one == first for one in others) else None


def _edited(config: Editable, on: str, wanted: Collection[str], urls: Mapping[str, str], known: HostAddresses) -> str:
    def added(kept: Collection[str]) -> list[str]:
        there = {host_of_url(url, on, known) for url in kept}
        return [urls[name] for name in wanted if name not in there and name in urls]

    return config.edited(lambda url: host_of_url(url, on, known) in wanted, added)
