"""Save the log of kubeadm's etcd pod. The kubelet deletes it within minutes once the pod is replaced."""

from __future__ import annotations

from dataclasses import dataclass

from requorum.changes.backup import SUMS
from requorum.changes.base import Change, quote
from requorum.facts.runtime import LOG

LINES = 20_000


@dataclass(frozen=True)
class SavePodLog(Change):
    """Write the end of the log to `etcd.log` in a new directory, with its checksum. A directory that is complete stays."""

    to: str

    def describe(self) -> str:
        return f"save the pod's log to {quote(self.to)}/etcd.log"

    def test(self) -> str:
        return f"[ -f {quote(self.to)}/{SUMS} ]"

    def act(self) -> str:
        to, part = quote(self.to), quote(f"{self.to}.part")
        return f"""{LOG}
rm -rf {part} && mkdir -p "$(dirname {to})" && mkdir -m 0700 {part} || return 1
pod_log {LINES} > {part}/etcd.log
(cd {part} && sha256sum ./etcd.log > {SUMS}) && mv -T {part} {to}"""
