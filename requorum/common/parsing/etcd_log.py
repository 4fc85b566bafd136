"""Turn etcd's log records into the messages that they carry."""

import json
import re

_JSON_RECORD = re.compile(r'\{"level":"\w+",')
_FIELD = re.compile(r'"(msg|error|path|dir|data-dir|environment-variable)":\s*"((?:[^"\\]|\\.)*)')
"""A record is not parsed as a whole, because redaction or a length limit may have cut off its end."""
_TEXT_RECORD = re.compile(r"\d{4}-\d\d-\d\d [\d:.]+ [A-Z] \| (?:[\w/]+: )?(.+)")
"""The default format before etcd 3.5."""
_UNKNOWN_VARIABLE = "unrecognized environment variable"
"""From 3.6 on, etcdctl always warns about ETCDCTL_API, which older ones need. Above an error, that looks like its cause."""


def readable_log(text: str) -> str:
    """Return the text with each of etcd's log records reduced to its message, which is shown only once."""
    lines, seen = [], set()
    for line in text.split("\n"):
        message = _message_of(line)
        if not message or message not in seen:
            lines.append(message or line)
            seen.add(message)
    if len(lines) > 1 and lines[0].startswith(_UNKNOWN_VARIABLE):
        del lines[0]
    return "\n".join(lines)


def _message_of(line: str) -> str:
    """Return the message of a log record; empty for any other line."""
    if _JSON_RECORD.match(line):
        return ": ".join(_unescape(value) for _, value in _FIELD.findall(line))
    if match := _TEXT_RECORD.match(line):
        return match[1]
    return line if line.startswith(("panic: ", "flag provided but not defined")) else ""


def _unescape(value: str) -> str:
    try:
        return " ".join(json.loads(f'"{value}"').split())
    except ValueError:
        return value
