"""Setup shared by all tests."""

from __future__ import annotations

import os
import signal

# No run that a test starts may sign with the developer's own key or agent.
os.environ["REQUORUM_SIGNING_KEY"] = "off"
# Nor may it spend seconds on allure.html just because Allure is installed.
os.environ["REQUORUM_ALLURE"] = "off"

# Some tests send SIGINT to runs that they start. A shell's background job ignores SIGINT, and its children would
# inherit that.
if signal.getsignal(signal.SIGINT) is signal.SIG_IGN:
    signal.signal(signal.SIGINT, signal.default_int_handler)
