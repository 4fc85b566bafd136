"""The plugin for `--collect-only` without an inventory. It lists every step, and contacts no host."""

from __future__ import annotations

import math
from pathlib import Path

import pytest

from requorum.plugin.steps.definition import ATTRIBUTE, Step


def pytest_collection_modifyitems(items: list[pytest.Item]) -> None:
    items.sort(key=_position_of)


def pytest_report_collectionfinish(config: pytest.Config) -> list[str]:
    if config.option.verbose < 0:
        return []
    return [
        "The steps are listed in order. Those for hosts come before those for a StatefulSet.",
        "Add `--inventory FILE` to survey a cluster and list only the steps that it needs.",
    ]


def _position_of(item: pytest.Item) -> tuple[Path, float]:
    """Return the sort key of a step. Each kind of deployment has its own folder and its own numbers."""
    step = getattr(getattr(item, "function", None), ATTRIBUTE, None)
    number = step.number if isinstance(step, Step) else math.inf
    return item.path.parent, number
