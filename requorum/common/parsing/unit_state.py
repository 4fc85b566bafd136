"""Interpret the properties that `systemctl show` prints, where systemd's versions differ."""

from __future__ import annotations

from collections.abc import Mapping


def read_file_state(properties: Mapping[str, str]) -> str:
    """Return a unit's `UnitFileState`. systemd 219 (RHEL 7) reports `bad` for a masked unit, so `LoadState` is needed too."""
    state = properties.get("UnitFileState", "")
    return "masked" if state == "bad" and properties.get("LoadState") == "masked" else state
