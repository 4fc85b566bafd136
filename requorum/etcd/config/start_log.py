"""Read the settings that etcd logs when it starts. etcd 3.4 logs fewer of them with its default logger."""

import json
import re
from collections.abc import Iterable
from contextlib import suppress
from dataclasses import dataclass, field
from typing import Any

from requorum.etcd.config.values import parse_flags

_TEXT_RECORD = re.compile(r"\d{4}-\d\d-\d\d [\d:.]+ [A-Z] \| [\w/]+: (.+)")
_VARIABLE = "recognized and used environment variable"
_JSON_FIELDS = ("name", "data-dir", "wal-dir", "listen-client-urls", "initial-advertise-peer-urls")
_TEXT_FIELDS = {
    "name": "name",
    "data dir": "data-dir",
    "dedicated WAL dir": "wal-dir",
    "initial advertise peer URLs": "initial-advertise-peer-urls",
}
_TLS_PREFIXES = {"starting with client TLS": "", "ClientTLS": "", "starting with peer TLS": "peer-", "peerTLS": "peer-"}
_TLS_FIELDS = ("cert", "key", "client-cert", "client-key", "trusted-ca")
_CLIENT_LISTENER = re.compile(r"serving (insecure )?client requests on (\S+:\d+)")
_FURTHER_JSON_FIELDS = ("listen-peer-urls", "advertise-client-urls")
_MILLISECONDS = ("heartbeat-interval", "election-timeout")
_TEXT_MESSAGES = r"([a-zA-Z ]+ = |force new|(Client|peer)TLS|listening for peers|serving .*client requests)"
LINES = (
    f'{_VARIABLE}|"Running: "|etcd Version: |[Ll]oad(ed|ing) server configuration|"starting (an etcd server|with .* TLS)'
    rf'|(\| embed: |"MESSAGE" ?: ?"){_TEXT_MESSAGES}'
)
"""For `grep -E`: the lines that `parse_last_start` reads, and the journal's entries with those messages."""
SERVICE_LOG_LINES = f"{LINES}|]: {_TEXT_MESSAGES}"
"""The same for a service log, in which the messages of etcd 3.4 follow the ID of its process."""


@dataclass
class LoggedStart:
    arguments: list[str] = field(default_factory=list)
    """Empty if etcd has not logged them."""
    variables: dict[str, str] = field(default_factory=dict)
    effective: dict[str, str] = field(default_factory=dict)
    """The settings that etcd has arrived at, by the name of their flag."""
    further: dict[str, str] = field(default_factory=dict)
    """More such settings, which only a member on a host needs."""
    has_config_file: bool = False
    config_file: str = ""
    version: str = ""
    exact: dict[str, str] = field(default_factory=dict)
    """Every value that etcd has logged in the form in which it is set. A name need not be that of a setting."""

    @property
    def flags(self) -> dict[str, str]:
        return parse_flags(self.arguments)


def parse_last_start(log: str) -> LoggedStart:
    """Return the last start in a log. A script may start a temporary etcd before the real one."""
    return _find_last_start(map(_parse_record, log.split("\n")))


def parse_messages(messages: Iterable[str]) -> LoggedStart:
    """Return the last start in the journal's messages. Those of etcd 3.4 may have no time, level or package."""
    return _find_last_start(_parse_record(message) or {"msg": message.strip()} for message in messages)


def _find_last_start(records: Iterable[dict[str, Any]]) -> LoggedStart:
    start = LoggedStart()
    for record in records:
        message = str(record.get("msg", ""))
        loads_file = message.lower().startswith(("loaded server configuration", "loading server configuration"))
        begins_start = loads_file or message.startswith((_VARIABLE, "Running: ", "etcd Version: "))
        if begins_start and (start.arguments or start.effective):
            start = LoggedStart()
        start.has_config_file |= loads_file
        if loads_file:
            start.config_file = str(record.get("path", "")) or "".join(message.split('"')[1:2])
        if "level" in record:
            with suppress(KeyError, TypeError):  # Another program may log to the same output.
                _add_json_record(start, message, record)
        else:
            _add_text_record(start, message)
    return start


def _parse_record(line: str) -> dict[str, Any]:
    if text := _TEXT_RECORD.match(line):
        return {"msg": text[1]}
    if line.startswith('{"level":'):
        with suppress(ValueError):
            return dict(json.loads(line))
    return {}


def _add_json_record(start: LoggedStart, message: str, record: dict[str, Any]) -> None:
    if message == _VARIABLE:
        start.variables[str(record["variable-name"])] = str(record["variable-value"])
    elif message == "Running: ":
        start.arguments = list(map(str, record["args"]))
    elif message in _TLS_PREFIXES:
        _add_tls(start, _TLS_PREFIXES[message], str(record["tls-info"]))
    elif message == "starting an etcd server":
        start.version = str(record.get("etcd-version", ""))
        start.exact |= _parse_exact_fields(record)
        for flag in _JSON_FIELDS:
            value = record[flag]
            start.effective[flag] = value if isinstance(value, str) else ",".join(value)
        for name in ("quota-size-bytes", "quota-backend-bytes"):
            if name in record:
                start.effective["quota-backend-bytes"] = str(record[name])
        for flag in _FURTHER_JSON_FIELDS:
            start.further[flag] = ",".join(record[flag])
        start.further["force-new-cluster"] = "true" if record["force-new-cluster"] else ""


def _add_text_record(start: LoggedStart, message: str) -> None:
    label, _, value = message.partition(" = ")
    heading, _, details = message.partition(": ")
    if message.startswith(_VARIABLE):
        name, _, value = message.removeprefix(f"{_VARIABLE} ").partition("=")
        start.variables[name] = value
    elif label in _TEXT_FIELDS:
        start.effective[_TEXT_FIELDS[label]] = value.strip()
        start.exact[_TEXT_FIELDS[label]] = value.strip()
    elif heading == "etcd Version":
        start.version = details.strip()
    elif label == "heartbeat" and "data-dir" in start.effective:  # A WAL directory would have been logged by now.
        start.effective.setdefault("wal-dir", "")
        start.exact.setdefault("wal-dir", "")
        start.further.setdefault("force-new-cluster", "")
    elif message == "force new cluster":
        start.further["force-new-cluster"] = "true"
    elif label == "advertise client URLs":
        start.further["advertise-client-urls"] = value.strip()
        start.exact["advertise-client-urls"] = value.strip()
    elif message.startswith("listening for peers on "):
        scheme = "https" if "peer-auto-tls" in start.effective else "http"
        start.further["listen-peer-urls"] = f"{scheme}://{message.split()[-1]}"
    elif heading in _TLS_PREFIXES:
        _add_tls(start, _TLS_PREFIXES[heading], details)
    elif listener := _CLIENT_LISTENER.match(message):
        url = f"{'http' if listener[1] else 'https'}://{listener[2]}"
        earlier = start.effective.get("listen-client-urls")
        start.effective["listen-client-urls"] = f"{earlier},{url}" if earlier else url


def _parse_exact_fields(record: dict[str, Any]) -> dict[str, str]:
    """Return the fields of etcd's record of its start, except for those that it logs in another form than they are set."""
    values = {}
    for name, value in record.items():
        if isinstance(value, list) and name.endswith("-urls"):
            values[name] = ",".join(map(str, value))
        elif isinstance(value, int):  # That includes a switch.
            values[name] = str(value).lower()
        elif name in ("name", "data-dir", "wal-dir"):
            values[name] = str(value)
        elif name in _MILLISECONDS and (duration := re.fullmatch(r"(\d+(?:\.\d+)?)(m?)s", str(value))):
            values[name] = str(round(float(duration[1]) * (1 if duration[2] else 1000)))
    return values


def _add_tls(start: LoggedStart, prefix: str, description: str) -> None:
    settings = _parse_tls(prefix, description)
    start.effective |= settings
    for name, value in settings.items():
        if not name.endswith("-file"):
            start.exact[name] = value or "false"
        elif value:  # Older releases do not log every kind of file.
            start.exact[name] = value


def _parse_tls(prefix: str, description: str) -> dict[str, str]:
    fields = dict(re.findall(r"([a-z-]+) ?= ?([^,]*)", description))
    is_automatic = bool(re.search(r"/fixtures/(peer|client)/cert\.pem$", fields.get("cert", "")))
    settings = {f"{prefix}auto-tls": "true" if is_automatic else ""}
    settings[f"{prefix}client-cert-auth"] = "true" if fields.get("client-cert-auth") == "true" else ""
    for name in _TLS_FIELDS:
        settings[f"{prefix}{name}-file"] = "" if is_automatic else fields.get(name, "").strip()
    return settings
