"""Run bash scripts on the control node as on any host, and report each one for the journal."""

import os
import signal
import subprocess
import time
from dataclasses import dataclass

from requorum.remote.errors import ConnectionLostError
from requorum.remote.recording import recorded_command, recorded_errors, recorded_output
from requorum.remote.result import CommandEnded, OnCommand, Result, as_text


@dataclass(frozen=True)
class LocalRunner:
    name: str
    on_command: OnCommand

    def run(self, script: str, *, seconds: float, change: bool = False) -> Result:
        """Run a script, shielded from Ctrl-C so that a change can finish. Raises ConnectionLostError on a timeout."""
        began = time.monotonic()
        process = subprocess.Popen(
            ["bash", "-c", 'eval "$(cat)"'],
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            stderr=subprocess.PIPE,
            env={**os.environ, "LC_ALL": "C"},
            start_new_session=True,
        )
        try:
            out, err = process.communicate(script.encode(), timeout=seconds)
        except subprocess.TimeoutExpired:
            os.killpg(process.pid, signal.SIGKILL)
            process.communicate()
            raise ConnectionLostError(
                self.name,
                expected=f"the command to end within {seconds:.0f} s on the control node",
                found="it timed out and was killed",
                advice="Check that the control node's disk responds, then run the same command again.\ndf -h\ndmesg",
            ) from None
        took = round((time.monotonic() - began) * 1000)
        result = Result(script, process.returncode, as_text(out), as_text(err), took, False, out, err)
        stdout, stderr = recorded_output(script, result.stdout), recorded_errors(result.stderr)
        self.on_command(CommandEnded(self.name, recorded_command(script), result.exit, took, stdout, stderr, change))
        return result
