"""Fixtures for the tests of the report model."""

from collections.abc import Iterable
from pathlib import Path

import pytest

from requorum.audit.report.model import Report
from requorum.audit.report.render import read_report
from tests.unit.audit.journals import JournalWriter, ReportOf, Timed


@pytest.fixture
def report_of(tmp_path: Path) -> ReportOf:
    """Return a function that appends streams of events to a journal and returns its report."""

    def write_and_read(*streams: Iterable[Timed]) -> Report:
        writer = JournalWriter(tmp_path)
        for stream in streams:
            writer.write(stream)
        return read_report(tmp_path)

    return write_and_read
