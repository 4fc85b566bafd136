"""The documentation refers only to files that exist."""

import re

from tests.unit.docs.sources import PROJECT, SOURCE, anchors

PATTERNS = ("*.md", "docs/**/*.md", "examples/*.md", "lab/README.md", "tests/README.md")
PAGES = sorted(page for pattern in PATTERNS for page in PROJECT.glob(pattern))


def test_links_between_pages_resolve() -> None:
    broken = []
    for page in PAGES:
        for file, anchor in re.findall(r"\]\((?!https?:)([^)# ]*)(?:#([^) ]+))?", page.read_text(encoding="utf-8")):
            target = page.parent / file if file else page
            if not target.exists() or (anchor and anchor not in anchors(target)):
                broken.append(f"{page.name}: {file}#{anchor}")
    assert broken == []


def test_the_pages_in_the_wheel_link_only_to_files_in_it() -> None:
    bundled = re.findall(r'"([^"]+)"', re.search(r"BUNDLED = .*", (PROJECT / "hatch_build.py").read_text())[0])
    for page in (*PROJECT.glob("docs/**/*.md"), PROJECT / "runbook/README.md"):
        for file in re.findall(r"\]\((?!https?:)([^)# ]+)", page.read_text(encoding="utf-8")):
            assert (page.parent / file).resolve().relative_to(PROJECT).parts[0] in bundled, f"{page.name}: {file}"


def test_the_problem_codes_of_each_section_are_in_order() -> None:
    for section in (PROJECT / "docs/reference/problems.md").read_text(encoding="utf-8").split("\n## "):
        codes = re.findall(r"(?m)^### (.+)", section)
        assert codes == sorted(codes)


def test_the_paths_in_the_guide_for_contributors_exist() -> None:
    paths = re.findall(r"`((?!reports/)\w+/[\w./-]*)`", (PROJECT / "CONTRIBUTING.md").read_text(encoding="utf-8"))
    assert "run/executor.py" in paths
    assert [
        path for path in paths if not (PROJECT / path).exists() and not (PROJECT / "requorum" / path).exists()
    ] == []


def test_pages_that_the_source_cites_exist() -> None:
    texts = [path.read_text(encoding="utf-8") for path in (*SOURCE, *PROJECT.glob("inventories/*"))]
    cited = {name for text in texts for name in re.findall(r"docs/[\w/-]+\.md", text)}
    assert [name for name in cited if not (PROJECT / name).exists()] == []
