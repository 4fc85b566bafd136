"""Run a step whose action has no effect."""

from contextlib import nullcontext
from types import ModuleType, SimpleNamespace

import pytest


def without_action(monkeypatch: pytest.MonkeyPatch, module: ModuleType) -> None:
    """Run a module's steps outside the plugin, with an executor that applies nothing."""
    for phase in ("precondition", "action", "postcondition"):
        monkeypatch.setattr(module, phase, lambda *_, **__: nullcontext(SimpleNamespace(apply=lambda _: None)))
