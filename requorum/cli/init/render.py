"""Render a draft as commented YAML, and describe it on the terminal. No I/O."""

import textwrap
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import asdict
from pathlib import Path

import yaml

from requorum.cli.init.draft import Draft, DraftHost
from requorum.cli.init.probe import Probe
from requorum.common.parsing.utf8 import printable
from requorum.common.text import and_more
from requorum.inventory.model import Launching
from requorum.plugin.output.layout import LABEL_WIDTH, grouped, labelled, sentence, table
from requorum.remote import UnreachableError
from requorum.remote.errors import PortClosedError, UnresolvedError
from requorum.remote.sudo import uses_sudo

_MAX_ROWS = 12
_MAX_FAILURES = 5


_WIDTH = 110
_Settings = dict[str, object]

_SSH_EXAMPLES = {
    "user": ("root", "default: from your ssh_config, otherwise root"),
    "port": ("22", ""),
    "identity_file": ("~/.ssh/id_ed25519", "relative paths start at this file's directory"),
    "known_hosts": ("~/.ssh/known_hosts", "a host whose key is not listed is refused"),
    "jump_host": ("ops@gate.example.com", "default: ProxyJump in your ssh_config"),
    "sudo": ("true", "needed unless the user is root"),
}

_HOSTS = """\
etcd:
  # Every current, former and future member, including dead ones. Omitting a host does not declare it lost.
  # An unreachable host may still be running, with newer data. If you know that it is gone, recover with `--lost HOST`.
  hosts:"""

_SURVIVOR = """
  # survivor: auto    # whose data is kept: a host's name, or auto for the most up-to-date member"""

_UNIT = "  # unit: etcd        # etcd's systemd service; needed only if a host has several"

_BACKUP = """
# Where configuration and data are backed up before any change. Each etcd host needs room for twice its data.
# backup:
#   directory: /backup
#   fetch: true       # also copy the backup to the control node"""


def render(draft: Draft, cluster: str, commands: Sequence[str]) -> str:
    """Return the inventory's text. `commands` are the lines of comment that suggest commands at its top."""
    over_ssh = [host for host in draft.hosts if not host.is_local]
    shared = _shared_settings(over_ssh) if over_ssh else {}
    lines = [*_comment(f"Requorum inventory, written by `requorum init` {draft.origin}."), "#"]
    lines += commands
    for note in draft.notes:
        lines += ["#", *_comment(f"Review: {note}")]
    for comment in draft.comments:
        lines += ["#", *_comment(comment)]
    lines += ["", "# You type this name to confirm a recovery. It also names the directory under reports/."]
    lines += [f"cluster: {_flow(cluster)}", "", *([*_ssh_section(shared), ""] if over_ssh else []), _HOSTS]
    lines += [*_host_lines(draft.etcd, shared), _SURVIVOR]
    lines += [f"  runtime: {draft.runtime}"] if draft.runtime else []
    lines += [f"  unit: {_flow(draft.unit)}" if draft.unit else _UNIT]
    lines += [f"  {key}: {_flow(value)}" for key, value in _launching_fields(draft.launching).items()]
    if draft.masters:
        lines += ["", "# The hosts of Kubernetes's or OpenShift's API servers. A recovery restarts those servers."]
        lines += [
            "masters:",
            "  hosts:",
            *(f"    {_flow(h.name)}: {{}}" for h in draft.etcd if h.name in draft.masters),
        ]
        lines += _host_lines((host for host in draft.clients if host.name in draft.masters), shared)
    if nodes := [host for host in draft.clients if host.name not in draft.masters]:
        lines += ["", "# Other hosts that run Flannel.", "nodes:", "  hosts:", *_host_lines(nodes, shared)]
    if draft.ansible_inventory:
        lines += [
            "",
            "# Uncomment this to let a recovery edit that file, so that its group [etcd] follows the member list.",
        ]
        lines += [f"# ansible_inventory: {_flow(str(draft.ansible_inventory))}"]
    return "\n".join([*lines, _BACKUP, ""])


def _launching_fields(launching: Launching) -> _Settings:
    return {key: value for key, value in asdict(launching).items() if value}


def _settings(host: DraftHost) -> _Settings:
    values = {key: getattr(host.ssh, key) for key in _SSH_EXAMPLES}
    return {key: value if isinstance(value, int) else str(value) for key, value in values.items() if value is not None}


def _shared_settings(hosts: Sequence[DraftHost]) -> _Settings:
    """Return the most common value of each setting that every host has. A host can override one, but not unset it."""
    shared: _Settings = {}
    for key in _SSH_EXAMPLES:
        values = [_settings(host).get(key) for host in hosts]
        common = max(values, key=values.count)
        if None not in values and values.count(common) >= min(2, len(values)):
            shared[key] = common
    return {"sudo": False} | shared


def _ssh_section(shared: _Settings) -> list[str]:
    lines = [
        "# How to log in. A host can override these in its own `ssh:`. The rest comes from your ssh_config and ssh-agent.",
        "# Passwords do not belong here: use --ask-pass and --ask-become-pass.",
        "ssh:",
    ]
    for key, (example, remark) in _SSH_EXAMPLES.items():
        line = f"  {key}: {_flow(shared[key])}" if key in shared else f"  # {key}: {example}"
        lines.append(f"{line:38}  # {remark}" if remark and (key not in shared or key == "sudo") else line)
    return lines


def _host_lines(hosts: Iterable[DraftHost], shared: _Settings) -> list[str]:
    lines = []
    for host in hosts:
        fields: _Settings = {} if host.address == host.name else {"address": host.address}
        if host.is_local:
            fields["connection"] = "local"
        elif own := {key: value for key, value in _settings(host).items() if value != shared.get(key)}:
            fields["ssh"] = own
        fields.update(_launching_fields(host.launching))
        lines += [line for remark in host.remarks for line in _comment(remark, "    ")]
        lines.append(f"    {_flow(host.name)}: {_flow(fields)}")
    return lines


def _flow(value: object) -> str:
    """Return a value as YAML on one line, quoted where it would otherwise be read as something else."""
    text = yaml.safe_dump([value], default_flow_style=True, sort_keys=False, width=1 << 20)
    return text.strip()[1:-1]


def _comment(text: str, indent: str = "") -> list[str]:
    prefix = f"{indent}# "
    wrapper = textwrap.TextWrapper(_WIDTH, prefix, prefix, break_long_words=False, break_on_hyphens=False)
    return [line for part in text.split("\n") for line in wrapper.wrap(printable(part))]


def describe(draft: Draft, cluster: str, path: Path, probes: Mapping[str, Probe], next_step: str) -> str:
    """Return the screen: what was written, the logins that need attention, what to review, and the next step."""
    written = labelled("wrote", f"{printable(str(path))}, the inventory of the cluster {cluster}")
    blocks = [f"{written}\n{_host_table(draft, probes)}", *_warnings(probes)]
    if draft.notes:
        blocks.append(labelled("review", *map(printable, draft.notes)))
    blocks.append(labelled("next", next_step))
    return "\n" + "\n\n".join(blocks)


def _host_table(draft: Draft, probes: Mapping[str, Probe]) -> str:
    shown = draft.hosts[:_MAX_ROWS]
    has_own_names = any(host.is_local or host.name != host.address for host in shown)
    rows = []
    previous_role = ""
    for host in shown:
        role = "etcd" if host in draft.etcd else "master" if host.name in draft.masters else "node"
        label = "" if role == previous_role else role
        previous_role = role
        names = [host.name, host.login] if has_own_names else [host.login]
        rows.append([label.ljust(LABEL_WIDTH - 2), *names, _access(host, probes.get(host.name))])
    if hidden := len(draft.hosts) - len(shown):
        return f"{table(rows)}\n{'':{LABEL_WIDTH}}{and_more(hidden)}"
    return table(rows)


def _access(host: DraftHost, probe: Probe | None) -> str:
    if probe is None or probe.error is None:
        return "with sudo" if uses_sudo(host) else ""
    if isinstance(probe.error, UnresolvedError):
        return "the name does not resolve"
    if _is_unreachable(probe):
        return "unreachable"
    return "sudo failed" if probe.logged_in else "the login failed"


def _is_unreachable(probe: Probe) -> bool:
    """Return whether a host does not answer at all. That is normal in an outage, and the plan says what to do."""
    error = probe.error
    return error is not None and type(error) in (UnreachableError, PortClosedError) and not error.jump


def _warnings(probes: Mapping[str, Probe]) -> list[str]:
    """Return the logins that the operator has to repair. Advice that applies to several hosts is given once."""
    errors = {name: probe.error for name, probe in probes.items() if probe.error and not _is_unreachable(probe)}
    names = list(errors)
    warnings = []
    for advice, hosts in grouped((errors[name].advice, name) for name in names[:_MAX_FAILURES]).items():
        hosts_by_reason = grouped((errors[name].found, name) for name in hosts)
        reasons = [sentence(f"{', '.join(alike)}: {reason}") for reason, alike in hosts_by_reason.items()]
        warnings.append(labelled("warning", *reasons, advice))
    if rest := names[_MAX_FAILURES:]:
        warnings.append(labelled("warning", f"The login or sudo also failed on {', '.join(rest)}."))
    return warnings
