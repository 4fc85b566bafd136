"""A host whose files are those of this machine."""

import subprocess

from requorum.remote import Result


class LocalFiles:
    name = "local"

    def run(self, script: str, *, seconds: float, clients_data: bool) -> Result:
        done = subprocess.run(["bash", "-c", script], capture_output=True, text=True, timeout=seconds, check=False)
        return Result(script, done.returncode, done.stdout, done.stderr, 0)
