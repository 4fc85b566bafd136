"""The output of a command never keeps it from ending."""

import signal
import subprocess
import sys

PROGRAM = """
import itertools, signal
from requorum.audit import stdout

signal.signal(signal.SIGTERM, signal.default_int_handler)
stdout.guard()
try:
    stdout.write_bytes(itertools.repeat(b"a line\\n"))
except KeyboardInterrupt:
    raise SystemExit(2)
"""


def test_a_signal_ends_a_command_whose_reader_has_paused():
    with subprocess.Popen([sys.executable, "-c", PROGRAM], stdout=subprocess.PIPE, pipesize=4096, bufsize=0) as process:
        process.stdout.read(1)
        process.send_signal(signal.SIGTERM)
        try:
            assert process.wait(20) == 2
        finally:
            process.kill()
