"""Flannel as a `Platform`."""

from __future__ import annotations

from typing import ClassVar

from requorum.changes import Change
from requorum.engine.platform import Platform
from requorum.engine.run import Run
from requorum.facts.client_host import AnyFacts
from requorum.facts.clients import ClientState
from requorum.platforms.flannel import operations
from requorum.platforms.flannel.facts import COMMAND, Flannel, parse


class FlannelPlatform(Platform):
    """Flannel needs no entry in the inventory: every host is checked for it."""

    name: ClassVar[str] = Flannel.name
    is_quick: ClassVar[bool] = True

    def command(self, host: str, *, again: bool) -> str:
        """Return the same command for every host. It prints nothing if Flannel is not installed."""
        return COMMAND

    def parse(self, output: str, known: ClientState | None) -> Flannel | None:
        """Parse the command's output. It is always complete, so `known` is not needed."""
        return parse(output)

    def planned_changes(self, run: Run) -> list[tuple[str, str]]:
        """Return the hosts on which a recovery edits and restarts Flannel."""
        hosts = () if run.mode == "abort" else run.hosts(Flannel.role)
        text = (
            f"{', '.join(hosts)}: The endpoints will be edited, and flanneld restarted, one host at a time. "
            "Docker will be restarted only if its subnet changes."
        )
        return [("Flannel", text)] if hosts else []

    def roll_back(self, facts: AnyFacts, *, restarts: bool) -> list[Change]:
        """Return the changes that restore Flannel on a host."""
        return operations.roll_back(facts, restarts=restarts)
