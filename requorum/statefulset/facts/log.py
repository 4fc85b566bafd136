"""Read a member's container log. Only its errors are kept, because other lines may contain keys."""

import re
from collections.abc import Mapping
from dataclasses import dataclass

from requorum.common.environment_secrets import hide_environment
from requorum.common.parsing.etcd_messages import BOOTSTRAPPED, HAS_LEADER, NO_LEADER, REMOVED, any_of
from requorum.common.parsing.urls import HIDDEN
from requorum.offline.logs.causes import LoggedCause, find_logged_causes, name_situations
from requorum.offline.logs.errors import FATAL, list_last_messages, parse_crash, timed_lines

_ERROR = re.compile(rf"{FATAL}|^\S+ Error: |ERROR.{{0,8}} ==> ")
_WARNING = re.compile(r'"level":"(warn|error)"| [WE] \| ')
_ROUTINE = re.compile("took too long|request stats|simple token|single port|unrecognized environment|file permission")
_REJECTION = re.compile(any_of(*REMOVED, *BOOTSTRAPPED))
_SIGNAL = re.compile("received (terminated )?signal")
_ALARM = re.compile(r"alarm(?::|\":\"| )(NOSPACE|CORRUPT)")
_DISARMED = re.compile("alarm (\\S+ )?disarmed")
_NO_LEADER = re.compile(any_of(*NO_LEADER))
_HAS_LEADER = re.compile(any_of(*HAS_LEADER))
_ETCD_RECORD = re.compile(r'"level":"| [DINWEC] \| |\t(debug|info|warn|error)\t|^\S+ raft\d{4}/')
_TRACE = re.compile(r"\S+ \++ ")
"""Matches a command that `set -x` has printed, which may have a password."""
_AFTER_SECRET_WORD = re.compile(
    r"((?:password|passwd|passphrase|(?<![a-z])(?:pass|pwd?|secret|token|credentials?))[\s:=]+)"
    r"(?!(?:(?:environment )?variable |file )?(?:is )?(?:not set|not found|unset|missing|empty|required|must be)\b)[^\s:=].*",
    re.IGNORECASE,
)
_USER_AND_PASSWORD = re.compile(r"(?<![\w/:.-])(root:|[A-Za-z][\w.-]*:(?!//|\d{1,5}\b))\S+")
"""Does not match a URL, a time, or a host with its port."""


@dataclass(frozen=True)
class ContainerLog:
    errors: tuple[str, ...] = ()
    """Why etcd or its start script has exited or, failing that, etcd's last warnings."""
    crash: str = ""
    """The error with which etcd exits, if its data is the cause."""
    is_rejected: bool = False
    """The other members refuse this one."""
    is_out_of_space: bool = False
    was_signalled: bool = False
    alarms: frozenset[str] = frozenset()
    """Those that etcd has mentioned, and has not disarmed since."""
    lacked_leader: bool = False
    """etcd had no leader when a signal last stopped it."""
    script_output: tuple[str, ...] = ()
    """The last lines, if they are not etcd's and no line is recognized as an error."""
    causes: tuple[LoggedCause, ...] = ()

    @property
    def remedy(self) -> str:
        """What to do about its causes; empty if it names none."""
        return " ".join(cause.advise("the StatefulSet") for cause in self.causes)

    @property
    def exit_errors(self) -> tuple[str, ...]:
        """The lines to quote if the container has ended."""
        return (self.script_output or self.errors)[-2:]


def parse_container_log(text: str, variables: Mapping[str, str] | None = None) -> ContainerLog:
    """Parse the output of `kubectl logs --timestamps`. A start script may print secrets among the container's `variables`."""
    records = []
    for record in text.splitlines():
        records.append(record if _ETCD_RECORD.search(record) else hide_environment(record, variables or {}))
    errors = [_hide_passwords(record) for record in records if _ERROR.search(record)]
    script_output: tuple[str, ...] = ()
    if not errors:
        script_output = _find_script_output(records)
        errors = [record for record in records if _WARNING.search(record) and not _ROUTINE.search(record)]
    crash = parse_crash(f"0\n{text}")
    return ContainerLog(
        errors=list_last_messages("\n".join(errors)),
        crash=crash.message if crash else "",
        is_rejected=bool(_REJECTION.search(text)),
        is_out_of_space="disk-full" in name_situations(records),
        was_signalled=bool(_SIGNAL.search(text)),
        alarms=_find_alarms(records),
        lacked_leader=_lacked_leader(records),
        script_output=script_output,
        causes=_find_causes(records),
    )


def _find_causes(records: list[str]) -> tuple[LoggedCause, ...]:
    quotable = []
    for record in records:
        if not _TRACE.match(record) and not _ROUTINE.search(record):
            quotable.append(_hide_passwords(record))
    return find_logged_causes(message for _, message in timed_lines("\n".join(quotable)))


def _find_script_output(records: list[str]) -> tuple[str, ...]:
    output: list[str] = []
    for record in records:
        if _ETCD_RECORD.search(record):
            output.clear()
        elif not _TRACE.match(record):
            output.append(_hide_passwords(record))
    return list_last_messages("\n".join(output))


def _hide_passwords(record: str) -> str:
    """Unlike etcd, a script may print a password in a sentence, where the usual redaction does not see it."""
    if _ETCD_RECORD.search(record):
        return record
    for pattern in (_AFTER_SECRET_WORD, _USER_AND_PASSWORD):
        record = pattern.sub(rf"\g<1>{HIDDEN}", record)
    return record


def _find_alarms(records: list[str]) -> frozenset[str]:
    alarms: set[str] = set()
    for record in records:
        if _DISARMED.search(record):
            alarms.difference_update(_ALARM.findall(record))
        else:
            alarms.update(_ALARM.findall(record))
    return frozenset(alarms)


def _lacked_leader(records: list[str]) -> bool:
    is_leaderless = False
    was_leaderless_at_signal = False
    for record in records:
        if _SIGNAL.search(record):
            was_leaderless_at_signal = is_leaderless
        elif _HAS_LEADER.search(record):
            is_leaderless = False
        elif _NO_LEADER.search(record):
            is_leaderless = True
    # An etcd that still waits for its first leader does not log the signal.
    return was_leaderless_at_signal if any(map(_SIGNAL.search, records)) else is_leaderless
