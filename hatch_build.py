"""Copy the runbook and what belongs to it into the wheel. The top level of the repository stays the only source."""

from typing import Any

from hatchling.builders.hooks.plugin.interface import BuildHookInterface

BUNDLED = ("runbook", "checks", "inventories", "docs", "conftest.py", "pytest.ini")


class Bundle(BuildHookInterface):
    """Add `requorum/_bundle/`. A plain `force-include` would also put a stale copy into an editable install."""

    def initialize(self, version: str, build_data: dict[str, Any]) -> None:
        """Name the files to copy."""
        if version != "editable":
            build_data["force_include"].update({name: f"requorum/_bundle/{name}" for name in BUNDLED})
