"""What the operator has asked for on the command line, as one value."""

from __future__ import annotations

from dataclasses import dataclass

from requorum.decisions import UNDECIDED, Decisions

OPTIONS = {
    "undelete": ("PREFIX", "bring back the deleted keys with this prefix"),
    "undelete-namespace": ("NAME", "bring back this Kubernetes namespace"),
    "from-revision": ("N", "take those keys from revision N"),
    "from-backup": ("BACKUP", "take those keys from this snapshot or backup"),
}


@dataclass(frozen=True, slots=True)
class UndeleteRequest:
    """Which keys to bring back, and from where."""

    prefixes: tuple[str, ...] = ()
    namespaces: tuple[str, ...] = ()
    revision: int = 0
    backup: str = ""

    @property
    def arguments(self) -> list[str]:
        """The words of the command line."""
        values = self.prefixes, self.namespaces, [str(self.revision or "")], [self.backup]
        pairs = ((f"--{name}", one) for name, given in zip(OPTIONS, values, strict=True) for one in given if one)
        return [word for pair in pairs for word in (["=".join(pair)] if pair[1].startswith("-") else pair)]

    @property
    def subject(self) -> str:
        """The prefixes and namespaces, for a sentence."""
        prefixes = (f"the prefix {quote_key(one.encode(errors='surrogateescape'))}" for one in self.prefixes)
        return ", ".join((*prefixes, *(f"the namespace {one}" for one in self.namespaces)))

    @property
    def origin(self) -> str:
        """The revision and the backup, for a sentence."""
        return " of ".join(filter(None, (f"revision {self.revision}" if self.revision else "", self.backup)))


@dataclass(frozen=True, slots=True)
class Request:
    """The values of a run's options. They have been checked, and they never change."""

    decisions: Decisions = UNDECIDED
    """The flags as they were given. `inventory.decisions` also has those that a resumed run remembers."""
    restore: str = ""
    """The snapshot to restore. An abort has none, so that it works without the file."""
    to_revision: str = ""
    """The revision to replay to: a number, `LATEST`, or `RESCUE` for --rescue."""
    undelete: UndeleteRequest | None = None


def quote_key(key: bytes, limit: int = 200) -> str:
    """Return up to `limit` bytes of a key on one line and in quotes, with escapes for whatever cannot be printed."""
    text = key[:limit].replace(b"\\", b"\\\\").replace(b'"', b'\\"').decode(errors="backslashreplace")
    if not text.isprintable():
        text = "".join(one if one.isprintable() else ascii(one)[1:-1] for one in text)
    return f'"{text}"{"..." if len(key) > limit else ""}'
