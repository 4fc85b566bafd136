"""Measure what sealing and the reports add to a recovery."""

from __future__ import annotations

import os
import subprocess
import time
from datetime import datetime
from pathlib import Path

from lab.errors import LabError
from requorum.audit.integrity.seal import JOURNAL
from requorum.audit.integrity.sign import KEY_VARIABLE, choose_signer
from requorum.audit.integrity.verify import Status, verify
from requorum.audit.journal.file import SEAL, Journal
from requorum.audit.report.allure_page import SWITCH

SHARE = 0.03
"""The limit, as a share of the recovery's time."""


def prepare(folder: Path) -> None:
    """Make the runs that follow sign with a throwaway key, and leave out Allure's page."""
    key = folder / "signing-key"
    subprocess.run(["ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", str(key)], check=True)
    os.environ.update({KEY_VARIABLE: str(key), SWITCH: "off"})


def seconds(reports: Path) -> float:
    """Return the time that the newest run in `reports` spent on its reports and its signed seal.

    That is the time from its last record to its seal, plus the choice of the key, which precedes that record and is
    repeated here. Raises LabError unless the run is intact and signed.
    """
    directory = max(reports.glob(f"*/*/{JOURNAL}")).parent
    verification = verify(directory)
    if verification.status is not Status.INTACT or not verification.signer:
        raise LabError(f"{directory} is not intact and signed")
    *_, last = Journal(directory / JOURNAL).entries()
    ended = datetime.fromisoformat(last.at.replace("Z", "+00:00")).timestamp()
    began = time.monotonic()
    choose_signer(os.environ[KEY_VARIABLE], directory)
    return time.monotonic() - began + (directory / SEAL).stat().st_ctime - ended
