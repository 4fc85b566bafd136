"""The options of an undelete, as a value."""

from __future__ import annotations

from dataclasses import dataclass

UNDELETE_OPTION = "undelete"
"""The key of the request in a run's local state."""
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


def quote_key(key: bytes, limit: int = 200) -> str:
    """Return up to `limit` bytes of a key on one line and in quotes, with escapes for whatever cannot be printed."""
    text = key[:limit].replace(b"\\", b"\\\\").replace(b'"', b'\\"').decode(errors="backslashreplace")
    if not text.isprintable():
        text = "".join(one if one.isprintable() else ascii(one)[1:-1] for one in text)
    return f'"{text}"{"..." if len(key) > limit else ""}'
