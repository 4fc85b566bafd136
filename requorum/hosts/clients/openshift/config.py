"""Read and edit the etcd endpoints in master-config.yaml.

Edits use the positions of the YAML nodes, so comments, layout and order are preserved byte for byte. Source: OpenShift
3.11, roles/openshift_control_plane/templates/master.yaml.v1.j2.
"""

import dataclasses
import re
from collections.abc import Callable, Collection, Mapping, Sequence
from dataclasses import dataclass
from functools import lru_cache
from itertools import product
from urllib.parse import urlsplit

import yaml

from requorum.common.parsing.bounded_yaml import FAST_LOADER, NO_YAML, compose_config, locate_error
from requorum.common.parsing.errors import FileContentError
from requorum.common.parsing.secrets import redact_value
from requorum.common.parsing.urls import host_of
from requorum.common.parsing.words import line_at
from requorum.common.parsing.yaml_nodes import is_null, line_of, pairs, text_of

PATH = "/etc/origin/master/master-config.yaml"
KUBECONFIG = "/etc/origin/master/admin.kubeconfig"
"""The administrator's credentials, which Requorum uses for oc."""
URLS = "etcdClientInfo.urls"
SERVERS = ("kubernetesMasterConfig.apiServerArguments.etcd-servers", "apiServerArguments.etcd-servers")
"""These override etcdClientInfo.urls, which the API server still needs in order to start. An empty list is not set."""

_OVERRIDES = tuple(f"{field}-overrides" for field in SERVERS)
_PREFIX = "etcdStorageConfig.kubernetesStoragePrefix"
_ADDRESS = "servingInfo.bindAddress"
_BREAKS = "\r\n"
_TRIAL_URL = "https://added.example.com:2379"
"""The URL that `uneditable` adds in its trial edits."""
_LOADERS = (yaml.SafeLoader, FAST_LOADER)
"""The loader that locates edits, and the one that verifies them.

The second is libyaml, on which OpenShift's parser is modelled. It is eight times faster, but its positions are not
consistent.
"""


class MasterConfigError(FileContentError):
    """master-config.yaml contains something that Requorum cannot read or edit safely."""


@dataclass(frozen=True, slots=True)
class Item:
    """One list item and its position in the text. An API server argument may contain several comma-separated URLs."""

    urls: tuple[str, ...]
    start: int
    end: int
    quote: str


@dataclass(frozen=True, slots=True)
class UrlList:
    """A field that lists etcd endpoints, with its items in file order. `flow` is true for a list in brackets."""

    field: str
    items: tuple[Item, ...]
    flow: bool

    @property
    def urls(self) -> tuple[str, ...]:
        return tuple(url for item in self.items for url in item.urls)


@dataclass(frozen=True, slots=True)
class MasterConfig:
    text: str = dataclasses.field(repr=False)
    lists: tuple[UrlList, ...]
    overrides: tuple[str, ...]
    """The values of etcd-servers-overrides. They are reported, but never edited."""
    port: int
    """The API server's port."""
    prefix: str
    """The prefix of the API server's keys in etcd."""

    @property
    def urls(self) -> tuple[str, ...]:
        """Every endpoint in any of the lists, without duplicates."""
        return tuple(dict.fromkeys(url for url_list in self.lists for url in url_list.urls))

    def line_of(self, url: str) -> int:
        """Return the first line on which a URL is written. Raises StopIteration if it is not listed."""
        at = next(item.start for url_list in self.lists for item in url_list.items if url in item.urls)
        return line_at(self.text, at)

    def edited(self, keep: Callable[[str], bool], added: Callable[[Collection[str]], Sequence[str]]) -> str:
        """Return the text in which each list has only the URLs that `keep` accepts, followed by those that `added` returns.

        `added` receives the URLs that a list keeps. Raises MasterConfigError if a list would become empty, or if
        parsing the result gives anything else, since some YAML styles cannot be edited.
        """
        text, wanted = self.text, dict[str, tuple[str, ...]]()
        for url_list in sorted(self.lists, key=lambda url_list: url_list.items[0].start, reverse=True):
            kept = [url for url in url_list.urls if keep(url)]
            new = added(kept)
            if not kept and not new:
                raise MasterConfigError(f"{PATH}: {url_list.field} would have no endpoints")
            wanted[url_list.field] = (*kept, *new)
            text = _with_list(text, url_list, keep, new)
        if text != self.text:
            self._verify(text, wanted)
        return text

    def _verify(self, text: str, wanted: Mapping[str, tuple[str, ...]]) -> None:
        """Raise MasterConfigError unless an edited text has the wanted URLs and is otherwise unchanged."""
        try:
            content = {url_list.field: url_list.urls for url_list in parse(text, verifying=True).lists}
            rest_unchanged = _content_without(text, wanted) == _content_without(self.text, wanted)
        except MasterConfigError, yaml.YAMLError:
            # This includes text that only libyaml rejects.
            content, rest_unchanged = {}, False
        wrong = next(
            (url_list for url_list in self.lists if content.get(url_list.field) != wanted[url_list.field]), None
        )
        if wrong or not rest_unchanged:
            faulty = wrong or self.lists[0]
            expected = f"each URL of {faulty.field} after its own dash, or all in brackets without comments"
            raise _error(line_at(self.text, faulty.items[0].start), expected, "another style")

    @property
    def uneditable(self) -> str:
        """Why the lists cannot be edited; empty if they can.

        It tries removing each URL and keeping only that URL, both with and without adding a new one.
        """
        trials = product(self.urls, (False, True), ((), (_TRIAL_URL,)))
        tried = (
            self._try_edit({listed for listed in self.urls if (listed == url) == alone}, new)
            for url, alone, new in trials
        )
        return next(filter(None, tried), "")

    def _try_edit(self, kept: Collection[str], new: Sequence[str]) -> str:
        if not new and any(set(kept).isdisjoint(url_list.urls) for url_list in self.lists):
            return ""  # the list would be empty
        try:
            self.edited(kept.__contains__, lambda _: new)
        except MasterConfigError as error:
            return str(error)
        return ""


def _content_without(text: str, fields: Collection[str]) -> object:
    def content(node: yaml.Node | None, at: str) -> object:
        if node is None or at in fields:
            return None
        if isinstance(node, yaml.MappingNode):
            return [
                (content(key, ""), content(value, f"{at}.{text_of(key)}".removeprefix(".")))
                for key, value in node.value
            ]
        if isinstance(node, yaml.SequenceNode):
            return [content(child, "[]") for child in node.value]
        return node.tag, node.value

    return content(_composed(text, True), "")


@lru_cache(maxsize=128)
def _composed(text: str, verifying: bool) -> yaml.Node | None:
    """Parse YAML into nodes. Cached, because `uneditable` rereads its trial texts and masters often have identical files."""
    return compose_config(text, _LOADERS[verifying])


def _with_list(text: str, url_list: UrlList, keep: Callable[[str], bool], added: Sequence[str]) -> str:
    """Edit one list. It goes backwards, so that the positions of the remaining items stay valid."""
    last = url_list.items[-1]
    kept_before = [any(map(keep, item.urls)) for item in url_list.items]
    joined = len(url_list.items) == 1 and len(last.urls) > 1
    for number in reversed(range(len(url_list.items))):
        item = url_list.items[number]
        urls = [url for url in item.urls if keep(url)]
        if item is last and joined:
            urls += added
        elif item is last and added:
            text = _with_items(text, url_list, added)
        if urls == list(item.urls):
            continue
        if urls:
            text = text[: item.start] + item.quote + ",".join(urls) + item.quote + text[item.end :]
        elif url_list.flow:
            text = _without_flow_item(text, url_list, number, any(kept_before[:number]), bool(added))
        else:
            start, end = _line_span(text, item.start)
            text = text[:start] + text[end:]
    return text


def _with_items(text: str, url_list: UrlList, added: Sequence[str]) -> str:
    """Append items in the style of the last one."""
    last = url_list.items[-1]
    written = [f"{last.quote}{url}{last.quote}" for url in added]
    if url_list.flow:
        return text[: last.end] + "".join(f", {quoted}" for quoted in written) + text[last.end :]
    start, end = _line_span(text, last.start)
    lead = text[start : last.start]
    ending = text[start:end][len(text[start:end].rstrip(_BREAKS)) :] or "\n"
    before = text[:end] if text[:end].endswith(("\n", "\r")) else text[:end] + ending
    return before + "".join(f"{lead}{quoted}{ending}" for quoted in written) + text[end:]


def _without_flow_item(text: str, url_list: UrlList, number: int, kept_before: bool, added: bool) -> str:
    """Remove an item from a list in brackets, with the comma before it or, if no earlier item remains, the one after it."""
    item = url_list.items[number]
    if kept_before:
        return text[: url_list.items[number - 1].end] + text[item.end :]
    last = number + 1 == len(url_list.items)
    comma = re.match(r"\s*,\s*", text[item.end :]) if not last or added else None
    return text[: item.start] + text[item.end + (comma.end() if comma else 0) :]


def _line_span(text: str, at: int) -> tuple[int, int]:
    """Return the offsets at which the line containing `at` and the next line begin."""
    start = max(text.rfind(line_break, 0, at) for line_break in _BREAKS) + 1
    ends = re.compile(r"\r\n|\r|\n").search(text, at)
    return start, ends.end() if ends else len(text)


def parse(text: str, *, verifying: bool = False) -> MasterConfig:
    """Parse master-config.yaml. Raises MasterConfigError, with the line number.

    With `verifying`, use the second loader, which is independent of the one that locates edits.
    """
    try:
        root = _composed(text, verifying)
    except NO_YAML as error:
        line, fault = locate_error(text, error)
        raise _error(line, "YAML", fault) from None
    if not isinstance(root, yaml.MappingNode):
        raise _error(1, "a mapping with etcdClientInfo", "something else")
    lists = [_url_list(root, URLS), *(_url_list(root, field) for field in SERVERS)]
    if lists[0] is None:
        info = _node(root, URLS.partition(".")[0])
        raise _error(max(1, info.start_mark.line) if info else 1, f"the field {URLS}", "no such field")
    overrides = [value for field in _OVERRIDES for value in _values(_node(root, field))]
    bound = _node(root, _ADDRESS)
    address = text_of(bound) or "0.0.0.0:8443"
    port = address.rpartition(":")[2]
    if not port.isdigit():
        raise _error(line_of(bound), f"a port at the end of {_ADDRESS}", repr(redact_value(address)))
    prefix = (text_of(_node(root, _PREFIX)) or "kubernetes.io").strip("/")
    return MasterConfig(text, tuple(url_list for url_list in lists if url_list), tuple(overrides), int(port), prefix)


def _error(line: int, expected: str, found: str) -> MasterConfigError:
    return MasterConfigError(f"{PATH}, line {line}: expected {expected}, found {found}")


def _node(root: yaml.Node, field: str) -> yaml.Node | None:
    """Return the node of a dotted field, or None. Raises MasterConfigError for a duplicate key or an alias."""
    node: yaml.Node | None = root
    for part in field.split("."):
        matches = [(key, value) for key, value in pairs(node) if text_of(key) == part]
        if len(matches) > 1:
            raise _error(line_of(matches[1][0]), f"{part} once", "it a second time")
        if matches and matches[0][1].start_mark.index < matches[0][0].end_mark.index:
            raise _error(line_of(matches[0][0]), f"the value of {part} written out", "an alias")
        node = matches[0][1] if matches else None
    return node


def _values(node: yaml.Node | None) -> list[str]:
    if isinstance(node, yaml.SequenceNode):
        return [text_of(item) for item in node.value]
    return [text_of(node)] if text_of(node) else []


def _url_list(root: yaml.Node, field: str) -> UrlList | None:
    node = _node(root, field)
    if node is None or (field in SERVERS and (is_null(node) or node.value == [])):
        return None
    line = line_of(node)
    if not isinstance(node, yaml.SequenceNode) or not node.value:
        raise _error(line, f"a list of URLs in {field}", "none" if isinstance(node, yaml.SequenceNode) else "no list")
    items = [_item(item, field) for item in node.value]
    if not node.flow_style and len({item.start_mark.line for item in node.value}) < len(items):
        raise _error(line, f"each URL of {field} on a line of its own", "two on one line")
    return UrlList(field, tuple(items), bool(node.flow_style))


def _item(node: yaml.Node, field: str) -> Item:
    line = line_of(node)
    if not isinstance(node, yaml.ScalarNode) or node.start_mark.line != node.end_mark.line or node.style in ("|", ">"):
        raise _error(line, f"a URL on one line in {field}", "something else")
    urls = tuple(url.strip() for url in node.value.split(","))
    for url in urls:
        if not host_of(url) or urlsplit(url).scheme not in ("http", "https"):
            raise _error(line, f"a URL such as https://master-0.example.com:2379 in {field}", repr(redact_value(url)))
    return Item(urls, node.start_mark.index, node.end_mark.index, node.style or "")
