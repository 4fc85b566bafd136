"""Kill a run within a step."""

from pathlib import Path

from lab import Lab
from tests.rehearsal.helpers.sabotage import sabotaged


def killed(lab: Lab, point: str, how: str, inventory: Path | None = None) -> None:
    done = sabotaged(lab, {"point": point, "how": how}, inventory=inventory, timeout=600)
    assert done.returncode == -9, done.stdout
