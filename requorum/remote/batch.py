"""Combine several commands into one script, and split its output by command. No I/O.

Invariant: every command gets an output, and one that did not finish never appears to have succeeded.

A batch runs its commands concurrently, and prints one frame for each. `batch.sh` describes the frames.
A sequence runs quick commands one after another, and counts as one command of a batch.
"""

import base64
from collections.abc import Sequence
from dataclasses import dataclass
from typing import TypeVar

from requorum.common.shell import assign, sh, shell_script
from requorum.remote.result import Output, as_text
from requorum.remote.script import ARGUMENT_BYTES, format_seconds

Key = TypeVar("Key", bound=str)

STREAM_BYTES = 8 * 1024 * 1024  # the cap on each stream of a command in a batch
_TIMED_OUT = 124  # the exit code of `timeout`

# Run each script in a subshell. After it, print the mark on both streams, with the exit code on stdout.
_SEQUENCE = r"""
for rq_one; do
  (eval "$rq_one")
  printf '\n%(mark)s=%%d\n' $?; printf '\n%(mark)s=\n' >&2
done
"""


@dataclass(frozen=True, slots=True)
class _Frame:
    number: int
    """The position of the command in its batch."""
    output: Output


def batch_script(scripts: Sequence[str], *, mark: str, seconds: float, private: str = "") -> str:
    """Return one script that runs all `scripts` concurrently, each for at most `seconds`. It creates no files.

    `private` is a shell variable that is passed to the scripts that mention it, but not to their children.
    Raises ValueError if a script is too long for one command-line argument.
    """
    for script in scripts:
        if len(script.encode()) > ARGUMENT_BYTES:
            raise ValueError(f"a command in a batch may have at most {ARGUMENT_BYTES} bytes: {script[:60]!r}…")

    # One byte more than the cap shows that a stream was truncated.
    variables = assign(rq_batch_mark=mark, rq_batch_seconds=format_seconds(seconds), rq_batch_bytes=STREAM_BYTES + 1)
    head = shell_script("remote/batch.sh") + variables
    jobs = [_background_job(number, script, private) for number, script in enumerate(scripts)]
    return "\n".join((head.strip(), *jobs, "wait"))


def _background_job(number: int, script: str, private: str) -> str:
    if not private or private not in script:
        return sh(t"rq_job {number} {script} &")
    # The assignment exports the variable to this job. `export -n` then keeps it from the script's children.
    script = f"export -n {private}\n{script}"
    return sh(t"{private:raw}=${private:raw} rq_job {number} {script} &")


def split_batch(stdout: bytes, keys: Sequence[Key], *, mark: str, seconds: float) -> dict[Key, Output]:
    """Return the outputs of a batch, in the order of `keys`.

    A command without a frame could not even be killed, usually because a disk or network file system hangs. It gets
    exit code 124 and an explanation on stderr.
    """
    prefix = f"{mark}:".encode()
    outputs: dict[int, Output] = {}
    for line in stdout.split(b"\n"):
        if line.startswith(prefix) and (frame := _parse_frame(line.removeprefix(prefix))):
            outputs[frame.number] = frame.output
    explanation = f"no result in {seconds:g} s, and the command could not be killed; a disk may be hanging"
    stuck = Output(_TIMED_OUT, "", explanation)
    return {key: outputs.get(number, stuck) for number, key in enumerate(keys)}


def _parse_frame(line: bytes) -> _Frame | None:
    """Parse what follows the mark; None for an incomplete frame, which counts as missing."""
    try:
        number, encoded_stdout, exit_code, encoded_stderr, _ = line.split(b":")
        stdout = base64.b64decode(encoded_stdout, validate=True)
        stderr = base64.b64decode(encoded_stderr, validate=True)
        is_truncated = max(len(stdout), len(stderr)) > STREAM_BYTES
        stdout = stdout[:STREAM_BYTES]
        stderr = stderr[:STREAM_BYTES]
        return _Frame(int(number), Output(int(exit_code), as_text(stdout), as_text(stderr), is_truncated, stdout))
    except ValueError:
        return None


def sequence_script(scripts: Sequence[str], *, mark: str) -> str:
    """Return one batch command that runs `scripts` in sequence, with one process for each instead of seven."""
    return sh(t"set -- {scripts:words}") + _SEQUENCE % {"mark": mark}


def split_sequence(combined: Output, keys: Sequence[Key], *, mark: str) -> dict[Key, Output]:
    """Split the output of `sequence_script`. A script that did not finish gets the exit code of the sequence."""
    # Each mark is followed by the exit code of one script, a newline, and the output of the next script.
    first_stdout, *after_marks = combined.stdout_bytes.split(f"\n{mark}=".encode())
    stdouts = [first_stdout]
    exit_codes: dict[int, bytes] = {}
    for number, part in enumerate(after_marks):
        exit_code, newline, next_stdout = part.partition(b"\n")
        if newline:  # Otherwise the exit code may have been cut off.
            exit_codes[number] = exit_code
        stdouts.append(next_stdout)
    stderrs = combined.stderr.split(f"\n{mark}=\n")

    outputs: dict[Key, Output] = {}
    for number, key in enumerate(keys):
        stdout = stdouts[number] if number < len(stdouts) else b""
        stderr = stderrs[number] if number < len(stderrs) else combined.stderr
        if number in exit_codes:
            outputs[key] = Output(int(exit_codes[number]), as_text(stdout), stderr, False, stdout)
        else:
            outputs[key] = Output(combined.exit or _TIMED_OUT, as_text(stdout), stderr, combined.truncated, stdout)
    return outputs
