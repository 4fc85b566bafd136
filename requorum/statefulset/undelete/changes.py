"""Note the snapshot of an unfinished undelete in the reports directory."""

from dataclasses import dataclass
from pathlib import Path

from requorum.statefulset.access.session import Session
from requorum.statefulset.access.transfer import writing_locally
from requorum.statefulset.changes.base import ClusterChange


@dataclass(frozen=True)
class RememberSnapshot(ClusterChange):
    file: Path
    snapshot: Path | None
    """None if the revision is compacted. The change is still listed, so that an approved plan stays valid."""
    not_planned = ("snapshot",)

    def describe(self) -> str:
        return f"name the snapshot in {self.file.name} in the reports directory, if it has the old keys"

    def plan_values(self) -> dict[str, object]:
        return super().plan_values() | {"file": self.file.name}

    def apply(self, session: Session) -> bool:
        if self.snapshot is None:
            return False
        with writing_locally(self.file.parent):
            self.file.write_text(f"{self.snapshot}\n")
        return True


@dataclass(frozen=True)
class ForgetSnapshot(ClusterChange):
    file: Path

    def describe(self) -> str:
        return f"remove {self.file.name} from the reports directory"

    def plan_values(self) -> dict[str, object]:
        return super().plan_values() | {"file": self.file.name}

    def apply(self, session: Session) -> None:
        with writing_locally(self.file.parent):
            self.file.unlink(missing_ok=True)
