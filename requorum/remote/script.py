"""Build the command lines that are sent to a host. No I/O.

Invariant: a script starts only if it has arrived whole, and the host ends it at its deadline.

Every script runs in bash without a terminal, with LC_ALL=C and root's usual PATH. etcdctl and proxy variables from
root's shell are unset. The umask is 022, because a stricter one would hide new files from the etcd user; a script that
creates secrets sets its own. The host enforces the deadline with `timeout` and kills all children too, because closing
an SSH channel leaves a command running.

The login shell parses the command line, which `for_any_shell` encodes for fish and csh. What a profile prints is discarded.

The command line of `wrap` has these layers, each of which starts the next:

    bash      only with a `Route`: keeps the session's streams out of sudo's I/O log
    sudo      only with `sudo`
    flock     only with `locked`: waits for any other change on the host
    /bin/sh   kills the children that outlive the deadline
    timeout   enforces the deadline
    bash      runs the prologue, which prints the mark and sets the environment, and then the script
"""

import base64
import secrets
from collections.abc import Mapping, Sequence
from typing import NamedTuple

from requorum.common.shell import sh
from requorum.remote import lock as hostlock
from requorum.remote import watch
from requorum.remote.sudo_log import Route
from requorum.remote.sync import with_sync

LOCK = hostlock.PATH
LOCK_SECONDS = hostlock.WAIT_SECONDS
KILL_SECONDS = 5  # between SIGTERM and SIGKILL
ARGUMENT_BYTES = 96 * 1024  # Linux refuses a single argument of 128 KiB
LINE_BYTES = 90 * 1024  # the longest command line, which stays below that limit in base64
WORD_BYTES = 1000  # csh refuses longer words

UNLISTED = "# This script stays out of the process list.\n"
"""Makes a script travel as standard input, where neither `ps` nor sudo's log shows it.

It is for a script with the content of an operator's file. It is also for one that runs an operator's command, which may
be a `pkill -f` that matches the script's own text.
"""

PATH = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"

# etcdctl 3.4 and later refuses an option that is set both as a variable and as a flag. A proxy cannot reach a member
# that accepts connections only from its peers.
_UNSET = 'unset GREP_OPTIONS "${!ETCDCTL_@}" {http,https,all}_proxy {HTTP,HTTPS,ALL}_PROXY'

# `timeout` returns once the script itself has ended. A child that ignores SIGTERM is killed here, through the process
# group that `timeout` created. This shell also provides an exit code for a script that had to be killed.
# Standard input goes through descriptor 3, because a shell gives /dev/null to a background command. With LC_ALL=C,
# `timeout` and bash load no locale, which saves a millisecond on each of about two hundred commands.
_KILL_LEFTOVERS = (
    "exec 3<&0; LC_ALL=C %s <&3 3<&- & p=$!; exec 3<&-; wait $p; r=$?; "
    "[ $r != 124 ] || kill -s KILL -- -$p 2>/dev/null; exit $r"
)

# csh cannot parse a command line of several lines, but goes on to the next one. For bash, this is only an argument of `:`.
_STOP_CSH = ': "\nexec false\n"; '

# A connection that drops leaves only the beginning of a script, which must not run. With LC_ALL=C, bash counts bytes.
_READ_SCRIPT = (
    "rq_script=$(head -c %(size)d); "
    '[ ${#rq_script} = %(size)d ] || { echo "requorum: the script did not arrive whole" >&2; exit 1; }; '
    'eval "$rq_script"'
)


class Invocation(NamedTuple):
    """What is sent to a host to run one script."""

    command_line: str
    stdin: bytes


def new_mark() -> str:
    """Return a random token that no output contains by chance."""
    return f"requorum-{secrets.token_hex(8)}"


def _prologue(mark: str) -> str:
    announce = f"printf '\\n%s\\n' {mark}; printf '\\n%s\\n' {mark} >&2"
    return f'{announce}; umask 022; {_UNSET}; export LC_ALL=C TZ=UTC0 PATH="$PATH:{PATH}"'


def exports(variables: Mapping[str, str]) -> str:
    """Return the line that exports these variables to a script and its children; empty if there are none."""
    words = [sh(t"{name:raw}={value}") for name, value in variables.items()]
    return f"export {' '.join(words)}\n" if words else ""


def sudo_prompt(mark: str) -> bytes:
    return f"{mark}-%-password:".encode()


def _sudo(mark: str, ask: bool) -> list[str]:
    if not ask:
        return ["sudo", "-n", "--"]
    # sudo prints %% as %, so a message that quotes this command line does not contain the prompt.
    return ["sudo", "-S", "-p", f"{mark}-%%-password:", "--"]


def _bash_with_deadline(duration: str, body: str) -> list[str]:
    # Without --norc, bash detects sshd and reads ~/.bashrc again, which takes 150 ms if that runs pyenv.
    return ["timeout", "-k", str(KILL_SECONDS), duration, "bash", "--norc", "-c", _STOP_CSH + body]


def _command_line(argv: Sequence[str]) -> str:
    """Quote a command for a POSIX shell, in which the last word expands to nothing.

    For fish and tcsh that word is a syntax error. fish would otherwise run the script with some backslashes removed.
    """
    return sh(t"{argv:words}") + " ${rq_posix+}"


def for_any_shell(command_line: str) -> str:
    """Return a command line that fish and csh read as a POSIX shell does, and that hands the given one to /bin/sh."""
    encoded = base64.b64encode(command_line.encode()).decode()
    words = [encoded[start : start + WORD_BYTES] for start in range(0, len(encoded), WORD_BYTES)]
    decoder = 'eval "exec $(printf %s "$@" | base64 -d)"'
    return sh(t"exec /bin/sh -c {decoder} requorum {words:words}")


def hold(script: str, *, mark: str, sudo: bool, ask: bool = False) -> str:
    """Return the command line for a script that runs until its standard input closes, or for `lock.HOURS` at most."""
    argv = _sudo(mark, ask) if sudo else []
    argv += _bash_with_deadline(f"{hostlock.HOURS}h", f"{_prologue(mark)}\n{script}")
    return _command_line(argv)


def wrap(
    script: str,
    *,
    mark: str,
    seconds: float,
    sudo: bool,
    stdin: bytes | None,
    locked: bool,
    owner: str = "",
    ask: bool = False,
    streams: bool = False,
    route: Route | None = None,
) -> Invocation:
    """Return the command line that runs `script`, and the data to send to its standard input.

    Args:
        mark: It is printed on a line of its own on both streams when the script starts. If it is missing, nothing ran
            and the output says why.
        seconds: The deadline. For a script that reports its progress, it is the longest time without any.
        stdin: The script's input. A long script is sent through standard input too, ahead of it.
        locked: The script waits for any other change on the host.
        owner: With `locked`, the script does not start unless this owner has the host lock.
        ask: sudo may print `sudo_prompt` and read a password, so the data must not be sent before the mark.
        streams: More input follows the returned data.
        route: The streams that must stay out of sudo's I/O log.
    """
    prologue = _prologue(mark)
    if route:
        prologue = route.enclose(prologue, mark)
    if locked and owner:
        # This comes before the mark, so that a lost lock is reported as a script that did not start.
        prologue = f"{hostlock.guard(owner, LOCK)}; {prologue}"

    script = with_sync(script)
    if watch.is_watched(script):
        # `seconds` now limits a stall, so the deadline of the whole script can be much later.
        prologue = f"{prologue}; {watch.STALL_GUARD % format_seconds(seconds)}"
        script = watch.with_watch(script)
        seconds = max(seconds, watch.LONGEST_SECONDS)

    outer_layers = _outer_layers(mark=mark, sudo=sudo, ask=ask, locked=locked, route=route)

    def command_line(body: str) -> str:
        command = sh(t"{_bash_with_deadline(format_seconds(seconds), body):words} requorum")
        if route:
            command += ' "$0"'  # /bin/sh gets the front shell's PID as $0, and hands it on to the prologue.
        return _command_line([*outer_layers, "/bin/sh", "-c", _KILL_LEFTOVERS % command])

    # The script is part of the command line, unless it must stay out of the process list or is too long.
    if UNLISTED not in script:
        close_input = "" if stdin or streams else "exec </dev/null; "
        inline = command_line(f"{close_input}{prologue}\n{script}")
        if len(inline.encode()) <= LINE_BYTES:
            return Invocation(inline, stdin or b"")

    script_bytes = script.rstrip("\n").encode()  # The shell would drop those newlines before it counts.
    read_script = _READ_SCRIPT % {"size": len(script_bytes)}
    return Invocation(command_line(f"{prologue}; {read_script}"), script_bytes + (stdin or b""))


def _outer_layers(*, mark: str, sudo: bool, ask: bool, locked: bool, route: Route | None) -> list[str]:
    """Return the words that go before /bin/sh."""
    argv: list[str] = []
    if route:
        argv += route.front(ask=ask)
    if sudo:
        argv += _sudo(mark, ask)
    if locked:
        argv += ["flock", "-w", str(LOCK_SECONDS), LOCK]
    return argv


def format_seconds(seconds: float) -> str:
    """Return a duration for `timeout` or `read -t`, to the millisecond and without trailing zeros."""
    return f"{seconds:.3f}".rstrip("0").rstrip(".")
