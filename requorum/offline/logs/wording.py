"""Put what a log shows into words."""

import posixpath
import textwrap
from collections.abc import Sequence

from requorum.common import bundle
from requorum.offline.logs.scan import Finding
from requorum.offline.logs.situations import HARMLESS, PLAN, Situation

NOTHING = "Requorum recognizes no current fault in this text. That does not show that etcd is healthy."
_INVENTORY = """\
If you have no inventory yet, first write one from a host that has its data:
  requorum init --from-host root@HOST -o prod.yaml
For a StatefulSet, give `--statefulset NAMESPACE/NAME` instead of `--from-host`."""
_OWN_LOG = """\
etcd's own log usually names the cause. Give `requorum explain` the output of
one of these commands, for each member:
  journalctl -u etcd -n 5000       # for k3s: -u k3s
  crictl logs CONTAINER 2>&1       # kubeadm, RKE2: crictl ps -a --name etcd
  kubectl logs -n NAMESPACE POD    # after a crash, add --previous
  docker logs CONTAINER 2>&1"""


def page_of(situation: Situation) -> str:
    return posixpath.normpath(f"{bundle.ROOT}/docs/guides/{situation.page}")


def describe_findings(findings: Sequence[Finding]) -> str:
    """Return the likeliest situation with its advice, and then the others in short."""
    current = [finding for finding in findings if not finding.has_ended]
    harmless = [finding for finding in findings if finding.has_ended and finding.situation.repeats == HARMLESS]
    past = [finding for finding in findings if finding.has_ended and finding not in harmless]
    blocks = _describe_current(current)
    if past:
        blocks.append("\n  ".join(["Past or only occasional, if this is the log of one member:", *map(_name, past)]))
    for finding in harmless:
        blocks.append(f"Also seen: {_describe(finding)}\n{textwrap.fill(finding.situation.advice, 80)}")
    return "\n\n".join(blocks)


def _describe_current(current: Sequence[Finding]) -> list[str]:
    if not current:
        return [f"{NOTHING}\nTo examine the cluster itself, run:\n  {PLAN}", _INVENTORY]
    likeliest = current[0].situation
    advice = textwrap.fill(likeliest.advice, 80, break_on_hyphens=False)
    blocks = [
        f"Likely situation: {_describe(current[0])}",
        f"{advice}\nSee {page_of(likeliest)}",
        f"Run next:\n  {likeliest.command}\n{_INVENTORY}",
    ]
    if likeliest.is_indirect:
        blocks.append(_OWN_LOG)
    if current[1:]:
        blocks.append("The log also shows these situations, with causes before consequences:")
    for finding in current[1:]:
        blocks.append(f"{_describe(finding)}\n  See {page_of(finding.situation)}")
    return blocks


def _describe(finding: Finding) -> str:
    return f"{_name(finding)}\n  > {finding.line}"


def _name(finding: Finding) -> str:
    lines = "1 line" if finding.count == 1 else f"{finding.count:,} lines"
    if finding.file:
        lines += f" in {finding.file}"
    return f"{finding.situation.title} ({lines})"
