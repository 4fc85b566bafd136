"""The allow-list: which values from a configuration file, a unit or a process may be recorded.

A value is shown only if its name is in a table here. Every other value, and every comment, is redacted.
"""

import re
import shlex

from requorum.common.parsing.urls import HIDDEN, without_credentials

_INI_SECTION = re.compile(r"\s*\[[^:\]\s]+(:\w+)?\]")
_INI_HOST = re.compile(r"\s*[\w.:\[\]-]+(?!\S)")


HARMLESS_SETTINGS = frozenset({
    "name", "data-dir", "wal-dir", "config-file", "force-new-cluster", "strict-reconfig-check", "enable-v2", "proxy",
    "listen-peer-urls", "listen-client-urls", "listen-metrics-urls", "initial-advertise-peer-urls", "advertise-client-urls",
    "initial-cluster", "initial-cluster-state", "initial-election-tick-advance", "pre-vote",
    "heartbeat-interval", "election-timeout", "snapshot-count", "max-snapshots", "max-wals", "max-request-bytes",
    "max-txn-ops", "quota-backend-bytes", "auto-compaction-mode", "auto-compaction-retention",
    "ca-file", "cert-file", "key-file", "trusted-ca-file", "client-cert-auth", "auto-tls", "cipher-suites",
    "peer-ca-file", "peer-cert-file", "peer-key-file", "peer-trusted-ca-file", "peer-client-cert-auth", "peer-auto-tls",
    "debug", "logger", "log-level", "log-output", "log-outputs", "metrics", "enable-pprof",
})  # fmt: skip
"""etcd's settings whose values are recorded, as flags or as `ETCD_*` variables. Tokens and discovery URLs are left out."""

HARMLESS_VARIABLES = frozenset({
    *(f"ETCD_{name.upper().replace('-', '_')}" for name in HARMLESS_SETTINGS),
    "FLANNEL_ETCD", "FLANNEL_ETCD_ENDPOINTS", "FLANNEL_ETCD_KEY", "FLANNEL_ETCD_PREFIX",
})  # fmt: skip
"""The harmless variables: etcd's, and those that tell Flannel where etcd and its keys are."""

MEMBER_LIST = re.compile(r"(?:[\w.-]+=https?://[\w.:\[\]-]+:\d+\b,?)+")
"""A value of `initial-cluster`. It is recorded whatever the operator has named the variable that holds it."""

_STATUS_FIELDS = frozenset({
    "LoadState", "ActiveState", "SubState", "UnitFileState", "MainPID", "ExecMainStartTimestampMonotonic", "Result",
    "ETCDCTL_API", "CN",
    "pid", "code", "status", "level", "msg", "error", "err", "depth", "job-mode", "endpoints",
})  # fmt: skip
"""What systemd and the tools call their own state in a message."""

_PATH_CONDITION = re.compile(r"(Condition|Assert)(Path|File|Directory)[A-Za-z]+")
"""A unit's condition whose value is a path. systemd names it as the reason for not starting the unit."""

_LOG_FIELDS = HARMLESS_SETTINGS | _STATUS_FIELDS | {
    "ts", "caller", "stacktrace", "target", "path", "dir", "dir-type", "member-dir", "address", "remote-addr",
    "etcd-version", "cluster-version", "cluster-id", "local-member-id", "remote-peer-id", "member-id", "variable-name",
    "environment-variable",
}  # fmt: skip
"""The fields of etcd's JSON log whose text is recorded."""

_STRING = r'"(?:[^"\\]|\\.)*"?'  # the line may have been cut
_JSON_FIELD = re.compile(rf'"([\w.-]+)":\s*(?:{_STRING}|\[(?:{_STRING}|[^\]"])*\]?)')
_KEY_VALUE = re.compile(r'\b((?:Val|PrevValue|value):)\\*".*')
"""The value of an etcd key in the log line about a slow request."""
_WORD = r"(?:[\w.,:=/@%+*\[\]-]|, (?=\S+://))*"
_VALUE = re.compile(rf"""\s*(?:"{_WORD}"|'{_WORD}'|["']?{_WORD})""")
_ASSIGNMENT = re.compile(r"(\s*(?:export\s+)?)([A-Za-z_]\w*)(\s*=)(.*)", re.DOTALL)
_FLAG = re.compile(r"(--[a-z][a-z0-9-]*|-[a-z][a-z-]*)(=.*)?", re.DOTALL)
_NAMED = re.compile(r"(?<![\w-])(-{0,2})([A-Za-z_][\w-]*)=")
_PEER_URL = re.compile(r"https?://[\w.:\[\]-]+:\d+(?![\w/?@])")
"""What follows a member's name in etcd's messages: a URL with a port, and without a path."""
_FLAG_VALUE = re.compile(r"""'[^']*'?|"[^"]*"?|\S*""")
_REJECTED_VALUE = re.compile(r"""(invalid (?:boolean )?value )\\?".*?" for (?:flag )?(-*)([\w-]+).*""")
_QUOTES_A_LINE = re.compile(
    r"(^\s*#|^\++ |(?:[Ii]gnoring|environment assignment|Unknown (?:lvalue|key name|key))(?=:? ['\"]|: ):?).+"
)
"""A comment, a line of `set -x`, or systemd's complaint about a line of a unit or an environment file."""


def redact_value(value: str) -> str:
    """Return the value of a harmless setting without credentials, and without what follows it, such as a comment."""
    value = without_credentials(value)
    match = _VALUE.match(value)
    end = match.end() if match else 0
    rest = value[end:].strip()
    if not rest.strip("\"';\\"):  # a stray quote is no secret, and may be what an error is about
        return value
    return f"{value[:end]} {'# ' if rest[0] == '#' else ''}{HIDDEN}".lstrip()


def redact_assignment(line: str) -> str:
    """Return one line of an environment file. Of a variable that is not harmless, only the name is left."""
    if not line.strip():
        return line
    if line.lstrip()[0] in "#;":
        return f"{line.lstrip()[0]} {HIDDEN}"
    match = _ASSIGNMENT.fullmatch(line)
    if match is None:
        return HIDDEN
    start, name, equals, value = match.groups()
    if name in HARMLESS_VARIABLES:
        return f"{start}{name}{equals}{redact_value(value)}"
    # A line of base64 that ends in padding looks like an assignment, and its "name" is the secret.
    return f"{start}{name}{equals}{HIDDEN}" if value.strip("= \t\r") else HIDDEN


def redact_arguments(words: list[str]) -> str:
    """Return arguments as one line. Only the names of long flags and the values of harmless ones are left."""
    shown: list[str] = []
    takes_harmless_value = False
    for word in words:
        flag = _FLAG.fullmatch(word)
        is_harmless = flag is not None and flag[1].lstrip("-") in HARMLESS_SETTINGS
        if flag and is_harmless:
            shown.append(flag[1] + (f"={redact_value(flag[2][1:])}" if flag[2] else ""))
        elif flag and word.startswith("--"):
            shown.append(flag[1] + (f"={HIDDEN}" if flag[2] else ""))
        elif takes_harmless_value and not word.startswith("-"):
            shown.append(redact_value(word))
        elif shown[-1:] != [HIDDEN]:
            shown.append(HIDDEN)
        takes_harmless_value = is_harmless and "=" not in word
    return " ".join(shown)


def redact_log(text: str) -> str:
    """Return a service log or an error message without the settings that it repeats, unless they are harmless.

    The end of an unquoted value is unknown, so the rest of its line is redacted too.
    """
    return "\n".join(map(_redact_log_line, without_credentials(text).split("\n")))


def _is_harmless(dashes: str, name: str) -> bool:
    return name in _STATUS_FIELDS or name in (HARMLESS_SETTINGS if dashes else HARMLESS_VARIABLES)


def _redact_log_line(line: str) -> str:
    line = _JSON_FIELD.sub(lambda match: match[0] if match[1] in _LOG_FIELDS else f'"{match[1]}":"{HIDDEN}"', line)
    line = _KEY_VALUE.sub(lambda match: f"{match[1]}{HIDDEN}", line)
    line = _QUOTES_A_LINE.sub(lambda match: f"{match[1].rstrip()} {HIDDEN}", line)
    line = _REJECTED_VALUE.sub(lambda m: m[0] if _is_harmless(m[2], m[3]) else f"{m[1]}{HIDDEN} for {m[2]}{m[3]}", line)
    at = 0
    while "=" in line and (match := _NAMED.search(line, at)):
        at = match.end()
        if match[2] in HARMLESS_VARIABLES or (match[1] and match[2] in HARMLESS_SETTINGS):
            value = _VALUE.match(line, at)
            at = value.end() if value else at
            if line[at:].lstrip().startswith("#"):
                return f"{line[:at]} {HIDDEN}"
        elif match[2] in _STATUS_FIELDS or _PATH_CONDITION.fullmatch(match[2]) or _PEER_URL.match(line, at):
            continue
        elif match[1] and (value := _FLAG_VALUE.match(line, at)):
            line = f"{line[:at]}{HIDDEN}{line[value.end() :]}"
        else:
            return f"{line[:at]}{HIDDEN}"
    return line


def redact_ini_inventory(text: str) -> str:
    """Return an Ansible inventory in INI format, line for line, without its values and comments."""
    lines, has_variables = [], False
    for line in text.split("\n"):
        if section := _INI_SECTION.match(line):
            has_variables = section[1] == ":vars"
            lines.append(section[0] + (f" {HIDDEN}" if line[section.end() :].strip() else ""))
        else:
            lines.append(redact_assignment(line) if has_variables else redact_host_line(line))
    return "\n".join(lines)


def redact_host_line(line: str) -> str:
    """Return a host's line with its name and the names of its variables. The line may be malformed."""
    host = _INI_HOST.match(line)
    if host is None:
        return redact_assignment(line)
    try:
        words = shlex.split(line[host.end() :], comments=True)
    except ValueError:
        return f"{host[0]} {HIDDEN}"
    return " ".join([host[0], *(redact_assignment(word) for word in words)])
