"""An image's programs for a sandbox that runs before a recovery has extracted them. They are removed afterwards."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from dataclasses import replace

from requorum.engine.snapshot_file import SnapshotError
from requorum.facts import machine
from requorum.facts.host import HostFacts
from requorum.facts.runtime import TOOLS
from requorum.problems import Problem
from requorum.remote import Remote, RemoteError, harmless
from requorum.remote.recording import recorded_errors
from requorum.runtimes.image_tools import ExtractTools, RemoveTools

SANDBOX_TOOLS = f"{TOOLS}-sandbox"


def _relocate(script: str) -> str:
    """Return a script that finds in SANDBOX_TOOLS what it would otherwise find in TOOLS."""
    return script.replace(TOOLS, SANDBOX_TOOLS)


@contextmanager
def sandbox_programs(remote: Remote, facts: HostFacts) -> Iterator[tuple[HostFacts, Callable[[str], str]]]:
    """Yield the facts with the versions that a restore will use, and a function that makes a script use those programs.

    Raises SnapshotError and RemoteError.
    """
    extract = ExtractTools(facts.name, facts.image)
    if not facts.unit.runtime.uses_image or remote.run(harmless(extract.test())).exit == 0:
        yield facts, str
        return
    try:
        result = remote.run(_relocate(extract.script()), seconds=extract.seconds + 30, change=True)
        if result.exit == 0:
            result = remote.run(harmless(_relocate(machine.VERSIONS_COMMAND)))
        if result.exit != 0:
            error = recorded_errors(result.stderr).strip()[-500:]
            summary = f"The snapshot cannot be tested, because the image's etcd is not available: {error}"
            remedy = f"Make sure that the container runtime can pull the image {facts.image}, then rerun."
            raise SnapshotError(Problem("etcd-missing", facts.name, summary, remedy))
        yield replace(facts, machine=machine.parse_versions(result.stdout, facts.machine)), _relocate
    finally:
        with suppress(RemoteError):
            remote.run(harmless(_relocate(RemoveTools(facts.name).script())), seconds=60)
