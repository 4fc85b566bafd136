"""The output of a fleet: a line as each cluster ends, the failures, the reports, one table, and `--junit-xml`."""

from collections.abc import Iterable, Sequence
from pathlib import Path
from xml.etree import ElementTree

import pytest

from requorum.common.text import plural, size, visible
from requorum.common.times import age
from requorum.plugin.fleet.entries import Entry
from requorum.plugin.outcome import DONE, FAILED, INTERRUPTED, NONE_CHOSEN, REFUSED
from requorum.plugin.output.layout import labelled, table
from requorum.run.cluster_status import ClusterStatus
from requorum.run.verdict import Verdict

_UNKNOWN = "-"
_HEADER = ("cluster", "checks", "verdict", "tolerates", "database / quota", "certificates", "backup age")
_RESULTS: dict[int | None, str] = {
    None: "not started",
    DONE: "passed",
    FAILED: "FAILED",
    INTERRUPTED: "interrupted",
    pytest.ExitCode.USAGE_ERROR: "INVALID",
    NONE_CHOSEN: "skipped",
    REFUSED: "REFUSED",
}


def result_of(entry: Entry) -> str:
    if entry.exit is not None and entry.exit < 0:
        return "KILLED"
    if outcome := str(entry.findings.document.get("class", "")):
        return outcome if entry.exit in (DONE, NONE_CHOSEN) else outcome.upper()
    if entry.exit == FAILED and entry.findings.failed:
        return f"{entry.findings.failed} FAILED"
    return _RESULTS.get(entry.exit, "ERROR")


def progress_line(entry: Entry, ended: int, total: int) -> str:
    skipped = f", {entry.findings.skipped} skipped" if entry.findings.skipped else ""
    return labelled(f"{ended}/{total}", f"{entry.name}: {result_of(entry).lower()}{skipped}")


def reports(entries: Sequence[Entry]) -> str:
    """Return the path of each report; empty if there is none."""
    paths = [entry.findings.report for entry in entries if entry.findings.report]
    return "\n".join(f"{'' if number else 'reports':9} {path}" for number, path in enumerate(paths))


def summary(entries: Sequence[Entry]) -> str:
    return table([_HEADER, *((entry.name, result_of(entry), *_figures(entry.findings.status)) for entry in entries)])


def _figures(status: ClusterStatus) -> tuple[str, ...]:
    tolerates = "no quorum" if status.verdict in (Verdict.LOST.value, Verdict.RESTARTABLE.value) else _UNKNOWN
    if status.tolerated_failures is not None:
        tolerates = plural(status.tolerated_failures, "failure")
    database = certificates = _UNKNOWN
    if status.database_bytes is not None:
        database = f"{size(status.database_bytes)} / {size(status.quota_bytes) if status.quota_bytes else 'none'}"
    if (left := status.certificate_seconds) is not None:
        certificates = plural(int(left // 86400), "day") if left > 0 else "expired"
    backup = "none" if status.verdict else _UNKNOWN
    if status.backup_seconds is not None:
        backup = age(max(0, status.backup_seconds))
    return status.verdict or _UNKNOWN, tolerates, database, certificates, backup


def write_junit(parts: Iterable[tuple[Entry, Path]], to: Path) -> None:
    """Write the clusters' files as one. Checks that did not reach their end count as an error. Raises OSError."""
    root = ElementTree.Element("testsuites", name="requorum check")
    for entry, file in parts:
        name = visible(entry.name)
        try:
            suite = next(ElementTree.parse(file).iter("testsuite"))
        except OSError, ElementTree.ParseError, StopIteration:
            suite = ElementTree.Element("testsuite", tests="0", failures="0", errors="0", skipped="0")
        suite.set("name", name)
        for case in suite.iter("testcase"):
            case.set("classname", f"{name}.{case.get('classname', '')}")
        if entry.exit not in (DONE, FAILED, NONE_CHOSEN):
            case = ElementTree.SubElement(suite, "testcase", classname=name, name="checks")
            ElementTree.SubElement(case, "error", message=result_of(entry).lower()).text = visible(entry.output)
            for count in ("tests", "errors"):
                suite.set(count, str(int(suite.get(count, "0")) + 1))
        root.append(suite)
    ElementTree.ElementTree(root).write(to, encoding="utf-8", xml_declaration=True)
