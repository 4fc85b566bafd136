"""What Chromium prints of the page."""

import re
import shutil
from pathlib import Path

import pytest
from playwright.sync_api import sync_playwright

from requorum.audit.report.html import render_page
from tests.unit.audit import recoveries
from tests.unit.audit.recoveries import FIRST, SECOND, THIRD, forced, recovered, step, survey


@pytest.mark.always
def test_an_incident_of_three_runs_on_five_hosts_prints_on_two_pages(tmp_path: Path) -> None:
    lost = ("not-serving", "stopped", "stopped", "stopped", "unreachable")
    single = ("serving", "fenced", "fenced", "fenced", "fenced")
    recoveries.write_run(tmp_path, FIRST, survey(lost))
    recoveries.write_run(tmp_path, SECOND, survey(lost), forced(), step("test_join", 1, through=0, end="killed"))
    report = recoveries.write_run(tmp_path, THIRD, survey(single, "unfinished", past=True), recovered(5))
    file = tmp_path / "report.html"
    file.write_text(render_page(report))

    with sync_playwright() as playwright:
        browser = playwright.chromium.launch(executable_path=shutil.which("chromium"))
        page = browser.new_context(offline=True).new_page()
        page.goto(file.as_uri())
        page.emulate_media(media="print")
        printed = page.inner_text("body")
        papers = [page.pdf(format=size) for size in ("A4", "Letter")]
    for text in ("What broke", "Data loss", "Timeline", "Runs of this incident", "Digest of the seal", "Signature"):
        assert text in printed
    assert "Steps in detail" not in printed
    assert [len(re.findall(rb"/Type /Page\b", paper)) for paper in papers] == [2, 2]
