"""`--junit-xml` for a fleet: one file with a test suite for each cluster."""

from __future__ import annotations

from collections.abc import Iterable
from pathlib import Path
from xml.etree import ElementTree

from requorum.audit.text import visible
from requorum.plugin.fleet.entries import Entry
from requorum.plugin.fleet.output import result_of
from requorum.plugin.outcome import DONE, FAILED, NONE_CHOSEN


def merge(parts: Iterable[tuple[Entry, Path]], to: Path) -> None:
    """Write the clusters' files as one. Checks that did not reach their end count as an error. Raises OSError."""
    root = ElementTree.Element("testsuites", name="requorum check")
    for entry, file in parts:
        name = visible(entry.name)
        try:
            suite = next(ElementTree.parse(file).iter("testsuite"))
        except (OSError, ElementTree.ParseError, StopIteration):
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
