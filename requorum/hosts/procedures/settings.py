"""The repairs that edit etcd's settings, and restart one member at a time."""

from abc import abstractmethod
from collections.abc import Iterator, Mapping
from dataclasses import replace

from requorum.common.problems import Problem
from requorum.etcd.config.agreement import SHARED, Correction, compare_serving
from requorum.hosts.diagnosis.hazards.deleted_data import check_data_directory
from requorum.hosts.diagnosis.preflight.start_failures import start_obstacles
from requorum.hosts.diagnosis.shared_settings import read_member_settings
from requorum.hosts.diagnosis.verdict.result import HostDiagnosis
from requorum.hosts.facts.host import HostFacts
from requorum.hosts.operations.etcd import change_settings
from requorum.hosts.procedures.repair import Repair
from requorum.hosts.procedures.restart_order import PAUSE_NOTICE, Moment, can_spare_a_member
from requorum.hosts.recovery.roles import Role
from requorum.run.change import Change
from requorum.run.unknown import MissingFactError
from requorum.run.verdict import Verdict


class SettingRepair(Repair):
    """A repair that stops each of its members, edits its settings and starts it again."""

    is_maintenance = True

    @abstractmethod
    def edit(self, facts: HostFacts) -> list[Change]:
        """Write the values for etcd's next start. Raises MissingFactError if they cannot be written."""

    @abstractmethod
    def is_pending_on(self, facts: HostFacts) -> bool:
        """Return whether a member still has to restart with the new values."""

    def find_restarted(self) -> list[str]:
        return list(self.work.hosts)

    def check_can_restart(self, facts: HostFacts) -> list[Problem]:
        """Return why a member that is serving now would not start again."""
        is_serving = facts.api.is_healthy and facts.name in self.run.current_diagnosis.members
        return [*start_obstacles(facts), *check_data_directory(facts)] if is_serving else []

    def _find_edit_obstacle(self, facts: HostFacts, *, has_flag: bool, is_written: bool = False) -> str:
        """Return why `edit` would fail or have no effect. `has_flag` is about a command line that cannot be edited."""
        if not facts.advisor.edits_settings and not is_written:
            return f"Requorum does not change {facts.conf.place}."
        if has_flag and not is_written:
            return f"a flag on etcd's command line overrides {facts.conf.path}."
        try:
            self.edit(facts)
        except MissingFactError as error:
            return str(error)
        return ""

    def _describe_pause(self, moment: Moment) -> str:
        return "" if can_spare_a_member(self.run, moment) else f" {PAUSE_NOTICE}"

    def _describe_api_servers(self) -> str:
        if set(self.run.hosts(Role.KUBERNETES)) & set(self.run.hosts(Role.PODS)):
            return " An API server that uses only its own host's member will restart with it."
        return ""


class AlignSettings(SettingRepair):
    """Give a member the APIs and the request limits that another member has.

    Invariant: this is the only work of its run, and every member is healthy. Any other run leaves it out, even if it has begun.
    """

    name, title = "settings", "Correct the settings"
    no_return, no_return_steps = "editing the first setting", ("test_correct_settings",)

    def offer(self, diagnosis: HostDiagnosis) -> HostDiagnosis:
        """Add the repair to a healthy verdict. Only a run that has turned out to have no other work may call this."""
        if not self.may_begin or not self._is_whole(diagnosis):
            return diagnosis
        members = self.run.reached
        if len({read_member_settings(facts).version for facts in members.values()}) > 1:
            return diagnosis  # An older release may not start with the setting.
        hosts = [name for name, facts in members.items() if self.is_pending_on(facts) and self._can_correct(facts)]
        return self._with_work(diagnosis, self._work(hosts, self._read_written()))

    def diagnose(self, diagnosis: HostDiagnosis) -> HostDiagnosis:
        """Add what an earlier run has begun, unless the cluster has needed something else since."""
        may_continue = self.run.mode == "abort" or self._is_whole(diagnosis)
        return super().diagnose(diagnosis) if may_continue else diagnosis

    def _is_whole(self, diagnosis: HostDiagnosis) -> bool:
        if diagnosis.verdict not in (Verdict.HEALTHY, Verdict.UNFINISHED) or diagnosis.repairs:
            return False
        if diagnosis.missing or diagnosis.unknown_members or diagnosis.removals or diagnosis.joiners:
            return False
        return all(facts.api.is_healthy and name in diagnosis.members for name, facts in self.run.reached.items())

    def _can_correct(self, facts: HostFacts) -> bool:
        values = self.values_for(facts)
        if "enable-v2" in values and facts.conf.get("v2-deprecation", "not-yet") != "not-yet":
            return False  # etcd refuses to start with both.
        has_flag = facts.conf.launch is None and any(map(facts.has_flag, values))
        return not self._find_edit_obstacle(facts, has_flag=has_flag) and not self.check_can_restart(facts)

    def _find_corrections(self, facts: HostFacts) -> list[Correction]:
        """Compare these facts, which may be newer than the survey, with the other members."""
        members = {**self.run.reached, facts.name: facts}.values()
        settings = [replace(read_member_settings(member), is_serving=True) for member in members]
        corrections = compare_serving(settings).corrections
        return [correction for correction in corrections if correction.problem.host == facts.name]

    def values_for(self, facts: HostFacts) -> dict[str, str]:
        return {correction.setting: correction.wanted for correction in self._find_corrections(facts)}

    def edit(self, facts: HostFacts) -> list[Change]:
        return change_settings(facts, self.values_for(facts))

    def is_pending_on(self, facts: HostFacts) -> bool:
        return bool(self._find_corrections(facts))

    def _read_written(self) -> Mapping[str, str]:
        """Return, by host, the values in its files of all settings that this repair may edit."""
        settings = [name for name, shared in SHARED.items() if shared.can_be_raised]
        return {name: ",".join(map(facts.conf.get, settings)) for name, facts in self.run.reached.items()}

    def is_past_no_return(self) -> bool:
        """Return whether a setting has been edited. Clients may depend on it since."""
        original = dict(self.work.details)
        return any(original.get(name) != values for name, values in self._read_written().items())

    def _list_corrections(self) -> Iterator[Correction]:
        for name, facts in self.run.reached.items():
            if name in self.work.hosts:
                yield from self._find_corrections(facts)

    def findings(self) -> list[Problem]:
        return [correction.problem for correction in self._list_corrections()]

    def describe(self) -> str:
        edits = " ".join(dict.fromkeys(correction.describe() for correction in self._list_corrections()))
        if not edits:
            return "The settings have been corrected already. The members will be verified."
        pause = self._describe_pause(Moment.AT_ONCE) + self._describe_api_servers()
        return f"{edits} etcd will be restarted, on one host at a time.{pause}"
