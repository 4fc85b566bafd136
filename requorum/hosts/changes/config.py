"""Enable `--force-new-cluster` through etcd.conf, which is how OpenShift's container and static pod are forced."""

from dataclasses import dataclass, replace

from requorum.etcd.config.env_file import FORCE_LINES, OWN_FORCE_LINE, PATH, SUSPENDED
from requorum.hosts.changes.base import ScriptChange
from requorum.hosts.changes.files import atomic_write
from requorum.hosts.facts.host import HostFacts
from requorum.hosts.launchers.facts.runtime import FORCE_SHELL


def force_only_once(host: str) -> str:
    """Return the shell snippet that ends a start by removing Requorum's `--force-new-cluster` from the settings.

    It runs in the same command as the start, so a lost connection cannot leave the flag behind. A second forced start would
    remove the members that have joined and discard uncommitted writes.
    """
    return f"""
{FORCE_SHELL}
if forced_by_us; then
{SetForce(host, present=False).act()}
fi"""


@dataclass(frozen=True)
class SetForce(ScriptChange):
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
