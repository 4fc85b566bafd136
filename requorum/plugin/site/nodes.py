"""The nodes of pytest's collection tree for site code.

They hang directly below the session. Given the directories as arguments, pytest would execute the conftest.py of every
parent directory, and would give equal ids to files with equal names.
"""

import re
from collections.abc import Iterator
from pathlib import Path
from types import ModuleType

import pytest
from _pytest.nodes import Node

from requorum.audit.journal.file import SITE_PREFIX
from requorum.plugin.site import fixtures
from requorum.plugin.site.directories import Site
from requorum.plugin.steps.definition import Step


def site_step_id(nodeid: str) -> str:
    """Return a site test's step id: its node id, with ``[parameters@host]`` written as ``(parameters)[host]``."""
    return re.sub(r"\[(.*)@(.*)\]$", r"(\1)[\2]", nodeid)


class SiteModule(pytest.Module):
    """A test file of a site, which is already imported."""

    site: Site

    def _getobj(self) -> ModuleType:
        return self.site.modules[self.path]


class SiteDirectory(pytest.Collector):
    """A directory of a site. The fixtures of its conftest.py apply to everything below it."""

    site: Site
    obj: ModuleType

    def collect(self) -> Iterator[pytest.Collector]:
        """Yield the test files, and the directories that contain some."""
        for holder in (fixtures if self.path == self.site.root else None, self.site.conftests.get(self.path)):
            if holder is not None:
                self.obj = ModuleType(holder.__name__)  # a copy, because pytest 9.0 reads each module only once
                vars(self.obj).update(vars(holder))
                self.session._fixturemanager.parsefactories(self)
        below = (file.relative_to(self.path) for file in self.site.modules if file.is_relative_to(self.path))
        for name in dict.fromkeys(path.parts[0] for path in below):
            yield site_node(self, self.site, self.path / name)


def site_node(parent: pytest.Collector, site: Site, path: Path) -> pytest.Collector:
    nodeid = SITE_PREFIX + site.name_of(path)
    kind = SiteModule if path in site.modules else SiteDirectory
    node: SiteModule | SiteDirectory = kind.from_parent(parent, name=path.name, path=path, nodeid=nodeid)
    node.site = site
    return node


def site_of(node: Node) -> Site | None:
    """Return the site that a node belongs to, or None for a shipped one."""
    directory = node.getparent(SiteDirectory)
    return directory.site if directory else None


def key_of(function: pytest.Function) -> tuple[Path, str]:
    """Return a test's key in `Site.steps`."""
    classes = [node.name for node in function.listchain() if isinstance(node, pytest.Class)]
    return function.path, "::".join([*classes, function.originalname])


def site_step_of(function: pytest.Function) -> Step | None:
    site = site_of(function)
    return site.steps.get(key_of(function)) if site else None
