"""Read how etcd last ended, from its service log and from whatever supervises it.

A supervisor forgets the last end when it starts etcd again, so its log or its events come first. Its present state only
adds what they lack. Both are reduced to one list of timed lines, which is then split into runs.
"""

import posixpath
import re
from collections.abc import Iterator, Mapping
from contextlib import suppress
from dataclasses import dataclass, field, replace
from datetime import datetime
from itertools import takewhile

from requorum.common.parsing.etcd_messages import READY
from requorum.common.shell import assign, shell_script
from requorum.hosts.launchers.facts.preamble import TLS_FILES, variable_of
from requorum.hosts.launchers.facts.process import IS_RUNNING
from requorum.hosts.launchers.facts.runtime import LOG
from requorum.offline.logs.causes import MEASURED_ON_HOSTS, LoggedCause, find_logged_causes
from requorum.offline.logs.errors import FATAL
lazy from requorum.offline.logs.scan import quote_error

RECENT_SECONDS = 600
"""Once a process has run this long, the end of the one before it is of no interest."""
NO_FILES = "too many open files|file descriptor limit"
_LOADED = rf"serving peer traffic|starting server\.\.\.|{READY}|is starting a new election"
_TOLD_TO_STOP = "received terminated signal|received signal; shutting down.*terminated"
_RELOADED = "/run/systemd/generator"
"""systemd creates this directory again at each reload and each boot."""

COMMAND = (
    "#: read how etcd last ended\n"
    + LOG
    + IS_RUNNING
    + shell_script("hosts/launchers/facts/starter.sh")
    + shell_script("hosts/facts/state/ending.sh")
    + assign(recent_seconds=RECENT_SECONDS, reload_sign=_RELOADED)
    + assign(telling_lines=f"{FATAL}|{_LOADED}|{NO_FILES}|{_TOLD_TO_STOP}")
    + assign(tls_variables=" ".join(map(variable_of, TLS_FILES)))
    + "print_ending\n"
)
"""Its output is not recorded, because etcd may log keys."""

_TIME = r"(\d{4}-\d\d-\d\d)[T ]([\d:]{8})(\.\d+)? ?(Z|UTC|[+-][\d:]{4,5})"
_LINE = re.compile(_TIME + r" (?:\S+ (\S+\[\d+\]|engine|kernel): )?(.*)")
_EXIT = re.compile(r"(?i)(main|control) process exited, code=(\w+),? status=(\d+)|^die exitCode=(\d+)")
_RESULT = re.compile(r"Failed with result '([a-z-]+)'")
_NOT_EXECUTED = re.compile("Failed to load environment files|Dependency failed for ")
_NOT_AN_ERROR = re.compile(r'^\s|^$|"level":"(info|debug)"| [IDN] \| | m=\+[\d.]+ container ')
"""Matches usage text, etcd's routine records and Podman's events."""
_OF_STARTER = re.compile(r"(?m)^(?:\S+ \S+ )?((?:systemd\[1\]|engine|kubelet): (?!.*: Consumed ).+)")


@dataclass(frozen=True, slots=True)
class Ending:
    """The last end of etcd, unless that was a deliberate stop."""

    at: float
    """Unix time, by the host's clock."""
    seconds: float = 0
    """How long that run lasted."""
    status: int | None = None
    signal: str = ""
    """Such as `KILL`. A container's status above 128 is given as a signal."""
    result: str = ""
    """As systemd names it, such as `oom-kill` or `timeout`. `control` means that another command of the unit failed."""
    times: int = 1
    """How many runs in a row are known to have ended like this."""
    errors: tuple[str, ...] = ()
    """The fatal errors of that run or, if it failed without one, its last lines."""
    has_loaded: bool = False
    """That run got past loading its data."""
    is_restarted: bool = False
    """A newer process is running."""
    changed: tuple[str, ...] = ()
    """What has changed since that run began, of the files that define and configure etcd and those in `denied`."""
    memory_limit: int = 0
    """The bytes that the unit or the container may use; 0 if there is no limit."""
    start_timeout: str = ""
    open_files: int = 0
    denied: tuple[str, ...] = ()
    """The paths to which etcd was denied access, each with its owner and mode. It is empty if one has changed."""
    logged_causes: tuple[LoggedCause, ...] = ()
    """What the lines of that run point to."""
    was_told_to_stop: bool = False
    """etcd has logged that it shut down because of SIGTERM."""
    has_served: bool = False
    """That run was part of a quorum."""
    restarts: int = 0
    """How often the kubelet has restarted etcd's container, for any reason."""


class NotStarted(str):
    """The report of a start in which etcd was never seen to run."""


@dataclass(slots=True)
class _Run:
    began: float = 0
    end: Ending | None = None
    is_stopped: bool = False
    is_ready: bool = False
    lines: list[str] = field(default_factory=list)

    @property
    def has_loaded(self) -> bool:
        return any(re.search(_LOADED, line) for line in self.lines)

    @property
    def errors(self) -> tuple[str, ...]:
        said = [line for line in self.lines if re.search(FATAL, f"time {line}") or _NOT_EXECUTED.search(line)]
        if not said and self.end and self.end.status:
            before_usage = takewhile(lambda line: not line.lower().startswith("usage"), self.lines)
            said = [line for line in before_usage if not _NOT_AN_ERROR.search(line)][-2:]
        said += [line for line in self.lines if re.search(NO_FILES, line)][-1:]
        return tuple(dict.fromkeys(map(quote_error, said)))[-3:]

    @property
    def manner(self) -> object:
        """A value that is equal for runs that have ended alike."""
        errors = [re.sub(r"\d+", "", error) for error in self.errors]
        return self.end and not self.is_stopped and (self.end.status, self.end.signal, errors)

    def note(self, at: float, source: str, text: str) -> None:
        """Take in what the supervisor says of this run. The first statement about each detail counts."""
        end = self.end or Ending(at, at - self.began if self.began else 0)
        if (exited := _EXIT.search(text)) and end.status is None and not end.signal:
            number = int(exited[3] or exited[4])
            is_signal = exited[2] in ("killed", "dumped") or 128 < number < 160
            name = _SIGNALS.get(number % 128, str(number % 128)) if is_signal else ""
            result = end.result or ("control" if (exited[1] or "").lower() == "control" else "")
            self.end = replace(end, status=None if name else number, signal=name, result=result)
        elif "OOM killer" in text or (source, text.strip()) == ("engine", "oom"):
            self.end = replace(end, result="oom-kill")
        elif re.search("(?i)start(-pre)? operation timed out", text):
            self.end = replace(end, result="timeout")
        elif (match := _RESULT.search(text)) and not end.result and "start-limit" not in match[1]:
            self.end = replace(end, result=match[1])
        elif text.startswith(("Stopping ", "kill")) and not self.end:
            self.is_stopped = True


_SIGNALS = {1: "HUP", 2: "INT", 4: "ILL", 6: "ABRT", 7: "BUS", 9: "KILL", 11: "SEGV", 15: "TERM", 25: "XFSZ", 31: "SYS"}
"""Linux's numbers, which may differ from the control node's."""


def parse(output: str) -> Ending | None:
    """Return the ending in the output of COMMAND; None if there is none, or if etcd has got further since."""
    lines = output.splitlines()
    values = dict(line.partition("=")[::2] for line in lines if re.match(r"\w+=", line))
    if not values.get("now", "").isdecimal():
        return None
    events = [(_time(line), match[5] or "", match[6]) for line in lines if (match := _LINE.match(line))]
    if not any(source == "engine" for _, source, _ in events):
        logged = max((at for at, _, text in events if _EXIT.search(text)), default=0)
        events += [event for event in _events_in_states(lines, values) if event[0] >= logged + 1]
    # If the clock has been set back, older events would otherwise count as the latest.
    events = [event for event in events if event[0] <= int(values["now"]) + 2]
    runs, is_restarted = _split(sorted(events, key=lambda event: event[0])), "lives" in values
    present = runs.pop() if is_restarted and runs and not runs[-1].end else None
    runs = [run for run in runs if run.has_loaded or (run.end and not run.is_stopped)]
    if not runs or runs[-1].is_stopped or (end := runs[-1].end) is None:
        return None
    if present and int(values["now"]) - present.began > 2 * end.seconds + 30:
        return None
    kills = [at for at, source, _ in events if source == "kernel" and abs(at - end.at) <= 2]
    is_out_of_memory = end.signal == "KILL" and (bool(kills) or "OOMKilled:true" in lines)
    run = runs[-1]
    denied = _find_denied(run.errors, lines, values.get("User", ""))
    stamps = [(float(stamp[1]), stamp[2]) for line in lines if (stamp := re.match(r"file ([\d.]+) (.+)", line))]
    changed = [path for at, path in stamps if at > (run.began or end.at)]
    changed += [_RELOADED] * (values.get("NeedDaemonReload") == "yes")
    changed += (corrected := [path for path, (at, _) in denied.items() if at > end.at])
    limits = re.findall(r"(?m)^(?:MemoryMax=|MemoryLimit=|(?:state .*)?Memory:)([1-9]\d{0,17})\b", output)
    restarts = re.search(r"(?m)^restarts (\d{1,9})$", output)
    open_files = values.get("LimitNOFILESoft") or values.get("LimitNOFILE", "")
    return replace(
        end,
        result="oom-kill" if is_out_of_memory else end.result,
        times=len(list(takewhile(lambda earlier: earlier.manner == run.manner, reversed(runs)))),
        errors=run.errors,
        logged_causes=find_logged_causes(run.lines, without=MEASURED_ON_HOSTS),
        was_told_to_stop=any(re.search(_TOLD_TO_STOP, line) for line in run.lines),
        restarts=int(restarts[1]) if restarts else 0,
        has_served=any(READY in line for line in run.lines),
        has_loaded=run.has_loaded,
        is_restarted=is_restarted,
        changed=tuple(dict.fromkeys("systemd's configuration" if path == _RELOADED else path for path in changed)),
        memory_limit=min(map(int, limits), default=0),
        start_timeout=values.get("TimeoutStartUSec", ""),
        open_files=int(open_files) if open_files.isdecimal() else 0,
        denied=tuple(f"{path} ({access})" for path, (_, access) in denied.items() if access and not corrected),
    )


def describe_starter(output: str) -> str:
    """Return why etcd's starter has not started it, from the output of COMMAND. Failing that, quote its last lines."""
    if obstacles := re.findall(r"(?m)^obstacle (.+)", output):
        return quote_error(" ".join(obstacles))
    logged = [line.strip().replace("exitCode=", "with status ") for line in _OF_STARTER.findall(output)[-2:]]
    heading = " These are the last lines of what should start it:" if logged else ""
    return "\n  ".join([f"It is not known why etcd is down.{heading}", *map(quote_error, logged)])


def _time(text: str) -> float:
    """Return the Unix time in a timestamp, or in containerd's nanoseconds. It is not positive if there is none."""
    if match := re.search(_TIME, text):
        with suppress(ValueError):
            whole = datetime.strptime(f"{match[1]} {match[2]}{match[4].replace('UTC', 'Z')}", "%Y-%m-%d %H:%M:%S%z")
            return whole.timestamp() + float(match[3] or 0)
    return int(text) / 1e9 if text.isdecimal() else 0


def _events_in_states(lines: list[str], unit: Mapping[str, str]) -> Iterator[tuple[float, str, str]]:
    """Yield the present state of the unit or of the containers, as the lines that would have announced it."""
    if unit.get("ExecMainCode") == "1" or (unit.get("ExecMainCode") in ("2", "3") and unit.get("Result") != "success"):
        code, at = "exited" if unit["ExecMainCode"] == "1" else "killed", _time(unit.get("ExecMainExitTimestamp", ""))
        yield at + 0.999, "state", f"Main process exited, code={code}, status={unit.get('ExecMainStatus')}"
        yield at + 0.999, "state", f"Failed with result '{unit.get('Result')}'"
    for words in (line.split() for line in lines if line.startswith("state ")):
        state = {key.lower(): value for key, _, value in (word.partition(":") for word in reversed(words))}
        began, ended = _time(state.get("startedat", "")), _time(state.get("finishedat", ""))
        if state.get("reason") == "Unknown":  # containerd invents the status and the time of an end that it has missed
            continue
        if began > 0:
            yield began, "engine", "start"
        if ended > max(began, 0):
            if state.get("oomkilled") == "true" or state.get("reason") == "OOMKilled":
                yield ended, "engine", "oom"
            yield ended, "engine", f"die exitCode={state.get('exitcode', 0)}"


def _split(events: list[tuple[float, str, str]]) -> list[_Run]:
    """Return the runs. systemd may report an end before etcd's last lines, and an engine a start after its first ones."""
    runs = [_Run()]
    for at, source, text in events:
        if source not in ("systemd[1]", "engine", "state"):
            runs[-1].lines += [text] * (source != "kernel")
            continue
        run, is_ready, is_refused = runs[-1], text.startswith("Started "), bool(_NOT_EXECUTED.search(text))
        if (
            is_refused
            or text.startswith("Starting ")
            or text.strip() == "start"
            or (is_ready and (run.is_ready or run.end or not run.began))
        ):
            early = run.lines if source == "engine" and not run.began else []
            runs.append(_Run(at, Ending(at) if is_refused else None, lines=[*early, *[text] * is_refused]))
        runs[-1].is_ready |= is_ready
        runs[-1].note(at, source, text)
        if text.startswith("die "):
            runs.append(_Run())
    return [run for run in runs if run.began or run.end]


def _find_denied(errors: tuple[str, ...], lines: list[str], user: str) -> dict[str, tuple[float, str]]:
    """Return the paths that the errors name and their parents: when each changed, and its owner and mode.

    The latter are empty for a parent that `user` can enter. Paths are matched by their last part, because a container has
    others than its host.
    """
    denials = "\n".join(error for error in errors if "permission denied" in error.lower())
    named = re.findall(r"/[^\s:\",]+", denials)
    # systemd names the program for any step that fails before it runs, so only a mode can show that it was denied.
    programs = re.findall(r"(?:spawning|execute|executable) (/[^\s:\",]+)", denials)
    known = {match[4]: match for line in lines if (match := re.match(r"path ([\d.]+) (\S+) ([0-7]+) (.+)", line))}
    targets: list[str] = []
    for parts in (path.split("/")[:0:-1] for path in named):  # etcd may have failed to create the file
        matches = ([path for path in known if posixpath.basename(path) == part] for part in parts)
        found_paths = next(filter(None, matches), [])
        targets += [path for path in found_paths if path.endswith("/".join(parts[::-1]))] or found_paths[-1:]

    def is_closed(owner: str, mode: str) -> bool:
        return not int(mode, 8) & (0o100 if owner.startswith(f"{user or 'root'}:") else 0o001)

    denied = {}
    for path, match in known.items():
        if not any(f"{target}/".startswith(f"{path}/") for target in targets):
            continue
        changed_at, owner, mode = match.group(1, 2, 3)
        is_denied = is_closed(owner, mode) or (path in targets and path not in programs)
        denied[path] = (float(changed_at), f"owner {owner}, mode {mode}" if is_denied else "")
    return denied
