"""The allow-list for YAML files: etcd's own, master-config.yaml, a pod's manifest, a Compose file and an Ansible inventory."""

import re
from collections.abc import Callable, Iterator
from functools import lru_cache

import yaml

from requorum.common.parsing.bounded_yaml import without_tabs
from requorum.common.parsing.secrets import (
    HARMLESS_SETTINGS,
    HARMLESS_VARIABLES,
    MEMBER_LIST,
    redact_arguments,
    redact_value,
)
from requorum.common.parsing.urls import HIDDEN

_ENDPOINT_LISTS = (("etcdClientInfo", "urls"), ("apiServerArguments", "etcd-servers"))
"""The last keys of the paths whose values are recorded."""
_TLS_SECTIONS = (("client-transport-security",), ("peer-transport-security",))
_COMMENT = re.compile(r"#[^\r\n]*")
_URL_LINE = re.compile(r"""["']?(?:[\w.-]+=)?https?://|[>|][+-]?$""")
_LONG_FLAG = re.compile(r"""(["']?)(--[a-z][a-z0-9-]*(?:=\S*?)?)\1""")
_ETCD_SETTING = re.compile(
    r"""(?<!\S)(["']?(?:ETCD_|--?)(?i:initial.cluster(?:.state)?|quota.backend.bytes|force.new.cluster"""
    r"""|(?:listen|advertise|initial.advertise).(?:peer|client).urls)(?:[= ](?!-)["']?[\w.,:=/${}\[\]-]*)?["']?)(?!\S)"""
)
"""A setting that Requorum edits. In a Compose file, a flag such as `--name` may belong to any program."""
_TEXT_OF_LINE = re.compile(r"\S[^\r\n]*")


@lru_cache(maxsize=16)
def redact_yaml(text: str, *, shows_settings: bool = False) -> str:
    """Return YAML, line for line, with its keys, etcd's endpoints and a probe's timing. Invalid YAML is redacted whole.

    With `shows_settings`, the harmless settings of etcd's configuration file, or of its container, are left too.
    """
    parts = []
    at = 0
    try:
        for start, end, redact in _scalars(text, shows_settings=shows_settings):
            scalar = text[start:end]
            parts.append(_COMMENT.sub(f"# {HIDDEN}", text[at:start]))
            parts.append(redact(scalar))
            at = end
    except yaml.YAMLError:
        return _TEXT_OF_LINE.sub(HIDDEN, text)
    return "".join([*parts, _COMMENT.sub(f"# {HIDDEN}", text[at:])])


def _redact_all(scalar: str) -> str:
    return _TEXT_OF_LINE.sub(HIDDEN, scalar)


def _redact_argument(scalar: str) -> str:
    """Return an argument of a container if it is a long flag, with its value only if that is harmless."""
    match = _LONG_FLAG.fullmatch(scalar)
    return f"{match[1]}{redact_arguments([match[2]])}{match[1]}" if match else _redact_all(scalar)


def _redact_in_project(scalar: str) -> str:
    """Return a scalar of a Compose file with only the settings that Requorum edits."""
    if MEMBER_LIST.fullmatch(scalar.strip("\"'")):
        return scalar
    parts = _ETCD_SETTING.split(scalar)
    return "".join(part if at % 2 else re.sub(r"\S(?:[^\r\n]*\S)?", HIDDEN, part) for at, part in enumerate(parts))


def _redact_variable(scalar: str) -> str:
    """Return the value of one of etcd's harmless variables in a Compose file, where it may refer to others."""
    return scalar if re.fullmatch(r"""["']?[\w.,:=/${}\[\]-]*["']?""", scalar) else _redact_harmless(scalar)


def _redact_harmless(scalar: str) -> str:
    """Return a scalar that may be shown. If it has several lines, only those with URLs are left."""
    if "\n" not in scalar:
        return redact_value(scalar)
    return _TEXT_OF_LINE.sub(lambda line: redact_value(line[0]) if _URL_LINE.match(line[0]) else HIDDEN, scalar)


def is_yaml_mapping(text: str) -> bool:
    """Return whether a text begins like a YAML mapping, which an INI file does not."""
    first = next((line for line in map(str.strip, text.splitlines()) if line and line[0] not in "#;"), "")
    return bool(re.match(r"---|[%{]|[^\s\[=]+\s*:(\s|$)", first.removeprefix("\ufeff")))


def _choose_redaction(keys: tuple[str, ...], value: str, *, shows_settings: bool) -> Callable[[str], str]:
    """Return the function that redacts the value under these keys. Whatever is not recognized is hidden."""
    is_timing = keys[-2:-1] == ("livenessProbe",) and value.isdigit()
    if is_timing or keys[-2:] in _ENDPOINT_LISTS:
        return _redact_harmless
    if not shows_settings or not keys:
        return _redact_all
    if keys[-1] in HARMLESS_SETTINGS and keys[:-1] in ((), *_TLS_SECTIONS):  # etcd's own configuration file
        return _redact_harmless
    if keys[0] == "services" or keys[0].startswith("x-"):  # a Compose project
        return _redact_variable if keys[-1] in HARMLESS_VARIABLES else _redact_in_project
    if keys[:2] == ("spec", "containers") and keys[2:] in (("command",), ("args",)):  # a pod's manifest
        return _redact_argument
    return _redact_all


def _scalars(text: str, *, shows_settings: bool) -> Iterator[tuple[int, int, Callable[[str], str]]]:
    """Yield the start and end of each scalar or alias, and the function that redacts it."""
    # For each open mapping: its current key, or None if a key comes next. For a sequence: "".
    path: list[str | None] = []
    is_mapping: list[bool] = []
    # A byte that is not UTF-8 is allowed in a comment of these files, but not by the parser.
    for event in yaml.parse(re.sub("[\udc80-\udcff]", "?", without_tabs(text)), yaml.SafeLoader):
        if isinstance(event, yaml.CollectionStartEvent):
            is_mapping.append(isinstance(event, yaml.MappingStartEvent))
            path.append(None if is_mapping[-1] else "")
            continue
        value = str(getattr(event, "value", "?"))
        if isinstance(event, yaml.CollectionEndEvent):
            del path[-1], is_mapping[-1]
        elif isinstance(event, yaml.NodeEvent) and event.start_mark and event.end_mark:
            keys = tuple(key for key in path if key)
            is_key = path[-1:] == [None]
            redact = _redact_harmless if is_key else _choose_redaction(keys, value, shows_settings=shows_settings)
            yield event.start_mark.index, event.end_mark.index, redact
        if path and is_mapping[-1]:
            path[-1] = value if path[-1] is None else None
