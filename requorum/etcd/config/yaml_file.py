"""Read the settings in the YAML file of `--config-file`."""

from collections.abc import Iterator

import yaml

from requorum.common.parsing import bounded_yaml
from requorum.common.parsing.words import newline_of
from requorum.common.parsing.yaml_nodes import is_plain_string, named_values, text_of
from requorum.etcd.config import traced
from requorum.etcd.config.command import Slot, Value
from requorum.etcd.config.model import ConfigError
from requorum.etcd.config.traced import Char, Span, Splice

_SECTIONS = {"client-transport-security": "", "peer-transport-security": "peer-"}
_TLS_KEYS = ("cert-file", "key-file", "trusted-ca-file", "ca-file", "client-cert-auth", "auto-tls")
_TYPED = (
    "force-new-cluster", "heartbeat-interval", "election-timeout", "quota-backend-bytes",
    "enable-v2", "enable-grpc-gateway", "max-request-bytes", "max-txn-ops",
)  # fmt: skip
"""Settings that are not strings, and so must not be quoted."""


def key_of(setting: str) -> str:
    """Return the key of a setting, after its section if it has one."""
    key = setting.removeprefix("peer-")
    if key not in _TLS_KEYS:
        return setting
    return f"{'client' if key == setting else 'peer'}-transport-security.{key}"


def read_settings(path: str, text: str) -> dict[str, Value]:
    """Return the settings by name. Raises ConfigError."""
    settings: dict[str, Value] = {}
    root = _root(path, text)
    for key, node in _items(root):
        if key in _SECTIONS:
            settings |= {_SECTIONS[key] + k: _value(path, f"{key}.{k}", v) for k, v in _items(node)}
        elif key_of(key) == key:  # etcd ignores a certificate outside its section
            settings[key] = _value(path, key, node)
    return settings


def changes(path: str, text: str, setting: str, value: str) -> Iterator[list[Splice]]:
    """Yield the ways to set a value, the least intrusive first. The caller keeps the first that has the effect."""
    root = _root(path, text)
    section, _, key = key_of(setting).rpartition(".")
    parent = dict(_items(root)).get(section) if section else root
    node = dict(_items(parent)).get(key)
    is_string = setting not in _TYPED and not setting.endswith(("-auth", "-tls"))
    forms = [value] if not is_string or is_plain_string(value) else []
    if isinstance(node, yaml.ScalarNode) and node.style in ("'", '"') and is_string:
        forms.insert(0, f"{node.style}{value}{node.style}")
    for form in (*forms, f'"{value}"'):
        if node is not None:
            start = node.start_mark.index
            written = text[start : node.end_mark.index].rstrip()  # a block scalar includes its line ends
            yield [Splice(Span(path, start, start + len(written)), form if written else f" {form}")]
        elif isinstance(parent, yaml.MappingNode):
            yield [_slot(path, text, parent, is_root=not section).fill("", key, form)]
            yield [_slot(path, text, parent, is_root=False).fill("", key, form)]


def _slot(path: str, text: str, mapping: yaml.MappingNode, *, is_root: bool) -> Slot:
    """Return the end of the file, or else the place in front of a mapping's first key."""
    newline = newline_of(text)
    first = mapping.value[0][0].start_mark if mapping.value else mapping.end_mark
    if mapping.flow_style:
        return Slot(Span(path, first.index, first.index), '"{setting}": {value}, ')
    line, indent = "{setting}: {value}" + newline, " " * first.column
    if is_root:
        return Slot(Span(path, len(text), len(text)), ("" if text.endswith("\n") else newline) + indent + line)
    return Slot(Span(path, first.index, first.index), line + indent)


def _root(path: str, text: str) -> yaml.MappingNode:
    try:
        root = bounded_yaml.compose(text, max_aliased=bounded_yaml.MAX_ALIASED_IN_CONFIG)
    except yaml.YAMLError as error:  # its message quotes the file, which may contain a secret
        mark = getattr(error, "problem_mark", None)
        raise ConfigError(f"{path}{f', line {mark.line + 1}' if mark else ''}: expected valid YAML.") from None
    if not isinstance(root, yaml.MappingNode):
        raise ConfigError(f"{path}: expected a YAML mapping of etcd's settings.")
    return root


def _items(node: yaml.Node | None) -> list[tuple[str, yaml.Node]]:
    """Return the keys and values of a mapping, those merged in with `<<` first."""
    own = named_values(node)
    merged = [item for key, value in own if key == "<<" for item in _items(value)]
    return [*merged, *((key, value) for key, value in own if key != "<<")]


def _value(path: str, key: str, node: yaml.Node) -> Value:
    if isinstance(node, yaml.ScalarNode):
        value = text_of(node).strip()
        # Unlike PyYAML, etcd's parser also takes a plain `y` or `n` for a boolean.
        if node.tag.endswith(":bool") or (not node.style and value.lower() in ("y", "n")):
            value = "true" if value.lower() in ("true", "yes", "on", "y") else "false"
    else:
        value = ",".join(item.value for item in node.value if isinstance(item, yaml.ScalarNode))
    place = Char("", (Span(path, node.start_mark.index, node.end_mark.index),))
    return Value(traced.substitute((place,), traced.given(value)), spelling=key)
