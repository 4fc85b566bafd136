"""Apply several changes to one host in one round trip."""

from __future__ import annotations

from dataclasses import dataclass

from requorum.changes.base import ClientChange
from requorum.facts.client_host import Facts


@dataclass(frozen=True)
class ChangeSequence(ClientChange):
    """Apply changes in order, each only after the previous one has taken effect. After an interruption, resume there.

    Use it for changes that take effect immediately and must not be separated. The journal records them as one change.
    """

    changes: tuple[ClientChange, ...]

    def describe(self) -> str:
        """Show the last change first, since the others only prepare for it."""
        *others, last = (change.describe() for change in self.changes)
        return "\n".join([last, *others])

    def test(self) -> str:
        return " &&\n".join(f"{{ {change.test()}\n}}" for change in self.changes)

    def act(self) -> str:
        parts = []
        for change in self.changes:
            parts.append(f"part_applied() {{\n{change.test()}\n}}\napply_part() {{\n{change.act()}\n}}")
            parts.append("part_applied || { apply_part && part_applied; } || return 1")
        return "\n".join(parts)

    def after(self, facts: Facts) -> Facts:
        for change in self.changes:
            facts = change.after(facts)
        return facts
