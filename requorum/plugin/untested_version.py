"""Refuse to change hosts whose etcd version Requorum supports but has not rehearsed."""

from __future__ import annotations

from requorum.etcd.versions import capabilities
from requorum.plugin.cluster import cluster_of
from requorum.plugin.output.confirm import NotConfirmedError
from requorum.run.base_run import BaseRun

OPTION = "--allow-untested-version"
UNTESTED_ADVICE = (
    f"To continue at your own risk, add {OPTION}. Every check and backup still applies.\n"
    "To rehearse your own binaries first, run `tox -e own-etcd -- DIRECTORY` as root in a checkout of Requorum."
)


def untested_version_note(run: BaseRun) -> str:
    """Return a sentence that names the hosts with an untested etcd version; empty if there are none."""
    hosts = {version: names for version, names in cluster_of(run).versions().items() if capabilities(version).untested}
    versions = "; ".join(f"{version} on {', '.join(names)}" for version, names in hosts.items())
    return f"Requorum has not been rehearsed with this version of etcd: {versions}." if hosts else ""


def check_version(run: BaseRun, *, will_change: bool) -> str:
    """Return the note on an untested version of etcd. Raises NotConfirmedError if that version forbids a change."""
    note = untested_version_note(run)
    if note and will_change and not run.request.allow_untested_version:
        raise NotConfirmedError(note, UNTESTED_ADVICE)
    return note
