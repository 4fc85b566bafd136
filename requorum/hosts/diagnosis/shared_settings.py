"""The settings of the hosts' members, for their comparison with each other."""

from collections.abc import Mapping
from functools import partial

from requorum.etcd.config.agreement import SHARED, MemberSettings
from requorum.etcd.config.observation import Observation
from requorum.hosts.diagnosis.advice import advise_edit
from requorum.hosts.diagnosis.hazards.other_process import other_processes
from requorum.hosts.facts.host import HostFacts
from requorum.hosts.launchers.facts.observed import ObservedSource


def read_member_settings(facts: HostFacts) -> MemberSettings:
    version = facts.api.status.version if facts.api.status else facts.machine.etcd_version
    return MemberSettings(facts.name, version, _observe(facts), facts.api.is_healthy, partial(_advise, facts))


def _advise(facts: HostFacts, values: Mapping[str, str]) -> str:
    return advise_edit(facts, {name: value or None for name, value in values.items()})


def _observe(facts: HostFacts) -> Observation:
    """Return what the running process uses, or else what the next start would."""
    others = other_processes(facts)
    own = [process for process in facts.processes if process not in others]
    running = [process for process in own if process.has_arguments and not process.config_file]
    if len(running) == 1 and facts.machine.uid == 0:  # Only root can read the variables of a process.
        return Observation().adding({name: running[0].setting(name) for name in SHARED})
    conf = facts.conf
    values = {name: setting.value for name, setting in conf.settings.items()}
    if isinstance(conf.source, ObservedSource):
        return Observation(is_whole=conf.source.is_whole).adding(dict.fromkeys(conf.source.unset, "") | values)
    return Observation(is_whole=conf.launch is not None).adding(values)
