"""Build the command lines that are sent to a host, and parse the output of a batch. No I/O.

Every script runs in bash without a terminal, with LC_ALL=C and root's usual PATH. etcdctl and proxy variables from
root's shell are unset. The umask is 022, because a stricter one would hide new files from the etcd user; a script that
creates secrets sets its own. The host enforces the deadline with `timeout` and kills all children too, because closing
an SSH channel leaves a command running.

The login shell parses the command line, which `for_any_shell` encodes for fish and csh. What a profile prints is discarded.
"""

import base64
import secrets
import shlex
from collections.abc import Mapping, Sequence
from typing import TypeVar

from requorum.common.shell import assign, sh, shell_script
from requorum.remote import lock as hostlock
from requorum.remote import watch
from requorum.remote.result import Output, as_text
from requorum.remote.sudo_log import Route
from requorum.remote.sync import with_sync

Key = TypeVar("Key", bound=str)

LOCK = hostlock.PATH
LOCK_SECONDS = hostlock.WAIT_SECONDS
KILL_SECONDS = 5  # between SIGTERM and SIGKILL
ARGUMENT_BYTES = 96 * 1024  # Linux refuses a single argument of 128 KiB
LINE_BYTES = 90 * 1024  # the longest command line, which stays below that limit in base64
WORD_BYTES = 1000  # csh refuses longer words
STREAM_BYTES = 8 * 1024 * 1024  # the cap on each stream of a command in a batch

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
_GUARD = (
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

# Run each script in a subshell. After it, print the mark on both streams, with the exit code on stdout.
_TOGETHER = r"""
for rq_one; do
  (eval "$rq_one")
  printf '\n%(mark)s=%%d\n' $?; printf '\n%(mark)s=\n' >&2
done
"""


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
    # sudo prints %% as %, so a message that quotes this command line does not contain the prompt.
    return ["sudo", "-S", "-p", f"{mark}-%%-password:", "--"] if ask else ["sudo", "-n", "--"]


def _command_line(argv: Sequence[str]) -> str:
    """Quote a command for a POSIX shell, in which the last word expands to nothing.

    For fish and tcsh that word is a syntax error. fish would otherwise run the script with some backslashes removed.
    """
    return shlex.join(argv) + " ${rq_posix+}"


def for_any_shell(command_line: str) -> str:
    """Return a command line that fish and csh read as a POSIX shell does, and that hands the given one to /bin/sh."""
    encoded = base64.b64encode(command_line.encode()).decode()
    words = [encoded[start : start + WORD_BYTES] for start in range(0, len(encoded), WORD_BYTES)]
    decoder = 'eval "exec $(printf %s "$@" | base64 -d)"'
    return shlex.join(["exec", "/bin/sh", "-c", decoder, "requorum", *words])


def hold(script: str, *, mark: str, sudo: bool, ask: bool = False) -> str:
    """Return the command line for a script that runs until its standard input closes, or for `lock.HOURS` at most."""
    argv = _sudo(mark, ask) if sudo else []
    limited = ["timeout", "-k", str(KILL_SECONDS), f"{hostlock.HOURS}h", "bash", "--norc", "-c"]
    return _command_line([*argv, *limited, f"{_STOP_CSH}{_prologue(mark)}\n{script}"])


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
) -> tuple[str, bytes]:
    """Return the command line that runs `script`, and the data to send to its standard input.

    When the script starts, `mark` is printed on a line of its own on both streams. If it is missing, nothing ran and
    the output says why. With `locked`, the script waits for any other change on the host, and does not start unless
    `owner` has the host lock. A long script is sent through standard input, ahead of `stdin`. With `ask`, sudo may
    print `sudo_prompt` and read a password, so the data must not be sent before the mark. With `streams`, more
    input follows that data. For a script that reports its progress, `seconds` is the longest time without any.
    A `route` names the streams that must stay out of sudo's I/O log.
    """
    prologue = _prologue(mark)
    script = with_sync(script)
    if route:
        prologue = route.enclose(prologue, mark)
    if watch.is_watched(script):
        prologue = f"{prologue}; {watch.STALL_GUARD % _seconds(seconds)}"
        script, seconds = watch.with_watch(script), max(seconds, watch.LONGEST_SECONDS)
    if locked and owner:
        prologue = f"{hostlock.guard(owner, LOCK)}; {prologue}"
    argv = _sudo(mark, ask) if sudo else []
    if locked:
        argv += ["flock", "-w", str(LOCK_SECONDS), LOCK]
    # Without --norc, bash detects sshd and reads ~/.bashrc again, which takes 150 ms if that runs pyenv.
    limited = ["timeout", "-k", str(KILL_SECONDS), _seconds(seconds), "bash", "--norc", "-c"]

    def line(body: str) -> str:
        command = shlex.join([*limited, _STOP_CSH + body, "requorum"])
        if route:  # the front shell's PID arrives as $0
            return _command_line([*route.front(ask=ask), *argv, "/bin/sh", "-c", _GUARD % f'{command} "$0"'])
        return _command_line([*argv, "/bin/sh", "-c", _GUARD % command])

    quiet = "" if stdin or streams else "exec </dev/null; "
    short = line(f"{quiet}{prologue}\n{script}")
    if len(short.encode()) <= LINE_BYTES and UNLISTED not in script:
        return short, stdin or b""
    data = script.rstrip("\n").encode()  # The shell would drop those newlines before it counts.
    return line(f"{prologue}; {_READ_SCRIPT % {'size': len(data)}}"), data + (stdin or b"")


def _seconds(seconds: float) -> str:
    return f"{seconds:.3f}".rstrip("0").rstrip(".")


def batch(scripts: Sequence[str], *, mark: str, seconds: float, private: str = "") -> str:
    """Return one script that runs all `scripts` concurrently, each for at most `seconds`. It creates no files.

    `private` is a shell variable that is passed to the scripts that mention it, but not to their children.
    Raises ValueError if a script is too long for one command-line argument.
    """
    for script in scripts:
        if len(script.encode()) > ARGUMENT_BYTES:
            raise ValueError(f"a command in a batch may have at most {ARGUMENT_BYTES} bytes: {script[:60]!r}…")

    def job(number: int, script: str) -> str:
        if private and private in script:
            return f"{private}=${private} " + shlex.join(["rq_job", str(number), f"export -n {private}\n{script}"])
        return sh(t"rq_job {number:raw} {script}")

    jobs = (f"{job(number, script)} &" for number, script in enumerate(scripts))
    # One byte more than the cap shows that a stream was truncated.
    variables = assign(rq_batch_mark=mark, rq_batch_seconds=_seconds(seconds), rq_batch_bytes=STREAM_BYTES + 1)
    head = shell_script("remote/batch.sh") + variables
    return "\n".join((head.strip(), *jobs, "wait"))


def together(scripts: Sequence[str], *, mark: str) -> str:
    """Return one batch command that runs `scripts` in sequence, with one process for each instead of seven."""
    return shlex.join(["set", "--", *scripts]) + _TOGETHER % {"mark": mark}


def split_sequence(combined: Output, keys: Sequence[Key], *, mark: str) -> dict[Key, Output]:
    """Split the output of `together` by script. A script that did not finish gets the exit code of the sequence."""
    out = combined.stdout_bytes.split(f"\n{mark}=".encode())
    err = combined.stderr.split(f"\n{mark}=\n")
    outputs: dict[Key, Output] = {}
    offset = 0
    for number, key in enumerate(keys):
        code, newline, _ = out[number + 1].partition(b"\n") if number + 1 < len(out) else (b"", b"", b"")
        stdout = out[number][offset:] if number < len(out) else b""
        stderr = err[number] if number < len(err) else combined.stderr
        exit_code = int(code) if newline else combined.exit or 124
        outputs[key] = Output(exit_code, as_text(stdout), stderr, combined.truncated and not newline, stdout)
        offset = len(code) + 1
    return outputs


def _frame(line: bytes) -> tuple[int, Output] | None:
    try:
        number, stdout, exit_code, stderr, _ = line.split(b":")
        out, err = base64.b64decode(stdout, validate=True), base64.b64decode(stderr, validate=True)
        truncated = max(len(out), len(err)) > STREAM_BYTES
        out, err = out[:STREAM_BYTES], err[:STREAM_BYTES]
        return int(number), Output(int(exit_code), as_text(out), as_text(err), truncated, out)
    except ValueError:
        return None  # a truncated frame counts as missing


def frames(stdout: bytes, keys: Sequence[Key], *, mark: str, seconds: float) -> dict[Key, Output]:
    """Return the outputs of a batch, in the order of `keys`.

    A command without a frame could not even be killed, usually because a disk or network file system hangs. It gets
    exit code 124 and an explanation on stderr.
    """
    prefix = f"{mark}:".encode()
    outputs = dict(
        frame
        for line in stdout.split(b"\n")
        if line.startswith(prefix) and (frame := _frame(line.removeprefix(prefix))) is not None
    )
    stuck = Output(124, "", f"no result in {seconds:g} s, and the command could not be killed; a disk may be hanging")
    return {key: outputs.get(number, stuck) for number, key in enumerate(keys)}
