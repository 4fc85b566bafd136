"""The story of events, as its journal tells it."""

from __future__ import annotations

from collections.abc import Iterable
from pathlib import Path

import pytest

from requorum.audit.model import Report
from requorum.audit.render import read_report
from tests.unit.audit.audit_journals import Scribe, Timed, Told


@pytest.fixture
def told(tmp_path: Path) -> Told:
    """Writes the events, one stream after the other."""

    def tell(*streams: Iterable[Timed]) -> Report:
        scribe = Scribe(tmp_path)
        for stream in streams:
            scribe.write(stream)
        return read_report(tmp_path)

    return tell
