"""The small project with the real plugin, as a fixture."""

from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.plugin import small_project
from tests.plugin.small_project import Project


@pytest.fixture
def project(tmp_path: Path) -> Iterator[Project]:
    (tmp_path / "project").mkdir()
    project = small_project.make(tmp_path / "project", tmp_path / "reports")
    yield project
    project.end()


@pytest.fixture
def verbose(project: Project) -> None:
    """Give `-v` to every run, for tests that assert on failure blocks, planned changes or the whole confirmation."""
    project.is_verbose = True
