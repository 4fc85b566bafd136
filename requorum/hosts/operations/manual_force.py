"""Remove a `--force-new-cluster` that the operator has left enabled."""

from collections.abc import Mapping

from requorum.etcd.config.manual_force import unforced_files, without_manual_force
from requorum.etcd.config.model import ConfigError
from requorum.hosts.changes.settings import EditSettings, ReloadSettings, UnsetManagerVariable
from requorum.hosts.facts.host import HostFacts
from requorum.hosts.launchers.facts.service import MANAGER
from requorum.run.change import Change
from requorum.run.unknown import MissingFactError


def is_in_manifest(facts: HostFacts) -> bool:
    """Return whether the flag is in a pod's manifest, which is edited only while the pod is stopped."""
    return any(facts.advisor.restarts_on_edit or path == facts.unit.runtime.manifest for path in facts.unit.forces)


def remove_flag(facts: HostFacts, other_files: Mapping[str, str]) -> list[Change]:
    """Take the flag out of the settings, and out of `other_files`, which gives their content by path.

    systemd is reloaded even if no file has the flag any more: an earlier run may have been killed before that.
    Raises MissingFactError if the edit would change another setting.
    """
    try:
        edits = unforced_files(facts.conf) | {path: without_manual_force(text) for path, text in other_files.items()}
    except ConfigError as error:
        raise MissingFactError(facts.name, "settings that can be edited", str(error)) from None
    before = {**facts.conf.texts, **other_files}
    changes: list[Change] = [EditSettings(facts.name, path, text, before=before[path]) for path, text in edits.items()]
    if not facts.advisor.is_run_by_kubelet:
        changes.append(ReloadSettings(facts.name, facts.unit.runtime.unit))
    if MANAGER in facts.unit.forces:
        changes.append(UnsetManagerVariable(facts.name, "ETCD_FORCE_NEW_CLUSTER"))
    return changes
