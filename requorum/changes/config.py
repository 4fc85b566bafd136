"""Enable `--force-new-cluster` through etcd.conf or kubeadm's manifest, which is how a container or a static pod is forced."""

from __future__ import annotations

from dataclasses import dataclass, replace

from requorum.changes.base import Change, quote
from requorum.changes.files import atomic_write
from requorum.changes.settings import with_manifest
from requorum.etcd.config.env_file import FORCE_LINES, FORCE_MARK, OWN_FORCE_LINE, PATH, SUSPENDED
from requorum.etcd.config.manifest import FORCE_ITEM, UNFORCE_SED, ManifestSource, with_force
from requorum.facts.config_files import beside, location
from requorum.facts.host import HostFacts
from requorum.facts.pod_profile import KUBEADM
from requorum.facts.runtime import FORCE_SHELL, KUBELET


def set_force(facts: HostFacts, *, present: bool) -> Change:
    """Return the change that adds or removes Requorum's `--force-new-cluster` in a host's settings. Raises ConfigError."""
    conf = facts.conf
    if not isinstance(conf.source, ManifestSource):
        return SetForce(facts.name, present)
    if not present:
        return SetManifestForce(facts.name, present)
    lines = with_force(conf.text, conf.path).split("\n")
    at = next(at for at, line in enumerate(lines) if FORCE_MARK in line and FORCE_ITEM in lines[at + 1])
    return SetManifestForce(facts.name, present, at, tuple(lines[at : at + 2]), conf.sha256)


def force_only_once(host: str) -> str:
    """Return the shell snippet that ends a start by removing Requorum's `--force-new-cluster` from the settings.

    It runs in the same command as the start, so a lost connection cannot leave the flag behind. A second forced start would
    remove the members that have joined and discard uncommitted writes.
    """
    return f"""
{FORCE_SHELL}
if forced_by_us && [ "$etcd_unit" = {KUBELET} ]; then
{SetManifestForce(host, present=False).act()}
elif forced_by_us; then
{SetForce(host, present=False).act()}
fi"""


@dataclass(frozen=True)
class SetForce(Change):
    """Add Requorum's `--force-new-cluster` lines at the top of etcd.conf, or remove them.

    The operator's own assignment of the variable is a comment meanwhile. Nothing else changes.

    The file is replaced atomically. Unlike a service's drop-in, the lines survive a reboot, so every survey reports them as
    Requorum's and treats their removal as pending.
    """

    present: bool

    def describe(self) -> str:
        sign = "+" if self.present else "-"
        return "\n".join([f"--- {PATH}", f"+++ {PATH}", *(f"{sign}{line}" for line in FORCE_LINES.splitlines())])

    def test(self) -> str:
        return f"{FORCE_SHELL}\n{'' if self.present else '! '}forced_by_us"

    def act(self) -> str:
        add = f"force_lines && sed -E 's/{OWN_FORCE_LINE}/{SUSPENDED}&/' \"$path\""
        remove = f"tail -c +{len(FORCE_LINES) + 1} \"$path\" | sed 's/^{SUSPENDED}//'"
        text = add if self.present else remove
        return f"path={PATH}\n{atomic_write(f'{{ {text}; }}')}"

    def after(self, facts: HostFacts) -> HostFacts:
        conf = replace(facts.conf, forced=self.present)
        return replace(facts, conf=conf, unit=replace(facts.unit, force_file=self.present))


@dataclass(frozen=True)
class SetManifestForce(SetForce):
    """Like SetForce, for kubeadm's manifest, wherever it is. In the manifest directory, the kubelet then replaces the pod."""

    after_line: int = 0
    lines: tuple[str, ...] = ()
    """The lines to add."""
    sha256: str = ""
    """The checksum of the manifest that `after_line` refers to."""

    def describe(self) -> str:
        sign, path = "+" if self.present else "-", KUBEADM.manifest
        return "\n".join([f"--- {path}", f"+++ {path}", f"{sign}{FORCE_MARK}", f"{sign}{FORCE_ITEM}"])

    def act(self) -> str:
        guard, text = "", f"sed '{UNFORCE_SED}' \"$path\""
        if self.present:
            guard = f"""[ "$(sha256sum < "$path")" = "{self.sha256}  -" ] || {{
  echo "$path has changed since it was read: it is being edited outside Requorum" >&2; return 1; }}
"""
            added = f"printf '%s\\n' {' '.join(map(quote, self.lines))}"
            text = f'{{ head -n {self.after_line} "$path" && {added} && tail -n +{self.after_line + 1} "$path"; }}'
        return f"path={location(KUBEADM.manifest)}\n{guard}{atomic_write(text, beside=beside(KUBEADM.manifest))}"

    def after(self, facts: HostFacts) -> HostFacts:
        text = facts.conf.text
        return with_manifest(super().after(facts), with_force(text) if self.present else text)
