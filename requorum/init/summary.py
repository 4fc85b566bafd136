"""Describe a written inventory on the terminal. No I/O."""

from __future__ import annotations

from collections.abc import Mapping
from pathlib import Path

from requorum.init.draft import Draft, DraftHost
from requorum.init.probe import Probe
from requorum.inventory.problem import printable
from requorum.plugin.output.layout import LABEL_WIDTH, labelled

_MAX_ROWS = 12
_MAX_FAILURES = 5


def describe(draft: Draft, cluster: str, path: Path, probes: Mapping[str, Probe], next_command: str) -> str:
    """Return the hosts, what could not be detected, what to review, and the next command."""
    lines = ["", f"{'wrote':{LABEL_WIDTH}}{printable(str(path))}", f"{'cluster':{LABEL_WIDTH}}{cluster}"]
    shown = draft.hosts[:_MAX_ROWS]
    name_width, login_width = max(len(host.name) for host in shown), max(len(host.login) for host in shown)
    for host in shown:
        role = "etcd" if host in draft.etcd else "master" if host.name in draft.masters else "node"
        access = _access(host, probes.get(host.name))
        lines.append(f"{role:{LABEL_WIDTH}}{host.name:{name_width}}  {host.login:{login_width}}  {access}")
    if len(draft.hosts) > len(shown):
        lines.append(f"{'':{LABEL_WIDTH}}and {len(draft.hosts) - len(shown)} more")
    failures = [(name, found, found.error) for name, found in probes.items() if found.error is not None]
    for name, found, error in failures[:_MAX_FAILURES]:
        what = "sudo failed" if found.logged_in else "the login failed, so sudo could not be detected"
        lines += ["", labelled("warning", f"{name}: {what}. Found: {error.found.rstrip('.')}.", error.advice)]
    if rest := [name for name, _, _ in failures[_MAX_FAILURES:]]:
        lines += ["", labelled("warning", f"The login or sudo also failed on {', '.join(rest)}.")]
    for note in draft.notes:
        lines += ["", labelled("review", printable(note))]
    step = "Edit the file, then run:" if any(host.is_guess for host in draft.hosts) else "Run:"
    return "\n".join([*lines, "", labelled("next", step, f"  {printable(next_command)}")])


def _access(host: DraftHost, found: Probe | None) -> str:
    setting = "sudo" if host.ssh.sudo else "no sudo"
    return setting if found and found.error is None else f"{setting} (not verified)"
