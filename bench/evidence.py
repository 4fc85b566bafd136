"""Give every measured run the same evidence to write."""

import os
import subprocess
from pathlib import Path

from requorum.audit.integrity.sign import KEY_VARIABLE
from requorum.audit.report.allure_page import SWITCH


def prepare(folder: Path) -> None:
    """Make the runs that follow sign with a throwaway key, and leave out Allure's page even if Allure is installed."""
    key = folder / "signing-key"
    subprocess.run(["ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", str(key)], check=True)
    os.environ.update({KEY_VARIABLE: str(key), SWITCH: "off"})
