"""Refuse to change hosts whose etcd version Requorum supports but has not rehearsed."""

from __future__ import annotations

from requorum import bundle
from requorum.engine.run import Run
from requorum.etcd.versions import capabilities

OPTION = "--allow-untested-version"
UNTESTED_ADVICE = (
    f"To continue at your own risk, add {OPTION}. Every check and backup still applies.\n"
    f"To rehearse your own binaries first, see {bundle.shown('docs/design/testing.md')}."
)


def untested_version_note(run: Run) -> str:
    """Return a sentence that names the hosts with an untested etcd version; empty if there are none."""
    hosts: dict[str, list[str]] = {}
    for name, facts in run.reached.items():
        serving = facts.api.status.version if facts.api.status else ""
        for version in dict.fromkeys((facts.machine.etcd_version, serving)):
            if capabilities(version).supported and capabilities(version).untested:
                hosts.setdefault(version, []).append(name)
    found = "; ".join(f"{version} on {', '.join(names)}" for version, names in hosts.items())
    return f"Requorum has not been rehearsed with this version of etcd: {found}." if hosts else ""
