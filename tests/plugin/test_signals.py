"""A hang-up needs no /proc on the control node."""

import subprocess
import sys

HANG_UP = """
import os, sys
from requorum.plugin.signals import detach_from_terminals

def hide_proc(event, arguments):
    if event in ("open", "os.listdir", "os.scandir") and str(arguments[0]).startswith("/proc"):
        raise FileNotFoundError(arguments[0])

sys.addaudithook(hide_proc)
window, terminal = os.openpty()
os.close(window)
detach_from_terminals()
os.write(terminal, b"lost")
print("kept")
"""


def test_only_the_lost_terminal_is_detached() -> None:
    result = subprocess.run([sys.executable, "-c", HANG_UP], capture_output=True, text=True, check=False)
    assert (result.stdout, result.stderr) == ("kept\n", "")
