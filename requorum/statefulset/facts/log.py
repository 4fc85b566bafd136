"""Read a member's container log. Only its errors are kept, because other lines may contain keys."""

from __future__ import annotations

import re
from dataclasses import dataclass

from requorum.facts.machine.disk import FULL_DISK_ERRORS
from requorum.facts.state.service_log import FATAL, parse_crash, parse_errors

_ERROR = re.compile(rf"{FATAL}|^\S+ Error: |ERROR.{{0,8}} ==> ")
_WARNING = re.compile(r'"level":"(warn|error)"| [WE] \| ')
_ROUTINE = re.compile("took too long|request stats|simple token|single port|unrecognized environment|file permission")
_REJECTION = re.compile("has been permanently removed|has already been bootstrapped")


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


def parse_container_log(text: str) -> ContainerLog:
    """Parse the output of `kubectl logs --timestamps`."""
    records = text.splitlines()
    errors = [record for record in records if _ERROR.search(record)]
    if not errors:
        errors = [record for record in records if _WARNING.search(record) and not _ROUTINE.search(record)]
    crash = parse_crash(f"0\n{text}")
    return ContainerLog(
        errors=parse_errors("\n".join(["", *errors])),
        crash=crash.message if crash else "",
        is_rejected=bool(_REJECTION.search(text)),
        is_out_of_space=any(message.lower() in text.lower() for message in FULL_DISK_ERRORS),
        was_signalled=bool(re.search("received (terminated )?signal", text)),
    )
