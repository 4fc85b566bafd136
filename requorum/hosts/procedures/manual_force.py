"""The repair that removes a `--force-new-cluster` which the operator has left enabled."""

from collections.abc import Collection, Iterable, Iterator, Mapping

from requorum.common.problems import Problem
from requorum.etcd.config.manual_force import unforced_files, without_manual_force
from requorum.etcd.config.model import ConfigError
from requorum.hosts.diagnosis.advice import advise_edit
from requorum.hosts.diagnosis.preflight.hosts import manual_force_flags
from requorum.hosts.diagnosis.verdict.result import HostDiagnosis
from requorum.hosts.facts.host import HostFacts
from requorum.hosts.facts.marker import UNFORCE_REPAIR
from requorum.hosts.launchers.facts import config_files
from requorum.hosts.launchers.facts.process import FORCE_FLAG
from requorum.hosts.launchers.facts.service import MANAGER
from requorum.hosts.operations import manual_force
from requorum.hosts.procedures.certificates.procedure import unresponsive_members
from requorum.hosts.procedures.quota.procedure import FreeSpace
from requorum.hosts.procedures.repair import Repair
from requorum.hosts.procedures.restart_order import (
    PAUSE_NOTICE,
    Moment,
    can_spare_a_member,
    can_wait_for_joins,
    diagnosis_of,
)
from requorum.hosts.recovery.roles import Role, Roles
from requorum.hosts.recovery.run import Run
from requorum.remote.probes.files import parse_files


class ManualForceRepair(Repair):
    """Its hosts have the flag in a file or in the running process. The details list each one's files."""

    name = UNFORCE_REPAIR
    title = "Remove --force-new-cluster"
    no_return = "removing the manual --force-new-cluster"
    no_return_steps = ("test_remove_manual_force", "test_remove_manual_force_late", "test_remove_manual_force_last")
    corrects = ("forced-by-hand",)

    def find(self) -> Collection[str]:
        return [name for name, facts in self.run.reached.items() if manual_force_flags(facts)]

    def details(self) -> Mapping[str, str]:
        return {name: "\n".join(f.unit.forces) for name, f in self.run.reached.items() if f.unit.forces}

    @classmethod
    def restarts(cls, roles: Roles | Run) -> dict[str, Moment]:
        """Return when each serving member restarts, if it has to.

        A pod or a container keeps the flag until then, and any other restart would force it again. So it restarts as
        soon as the quorum can spare it, or without delay if waiting would not help.
        """
        diagnosis, moments = diagnosis_of(roles), dict[str, Moment]()
        for name in roles.hosts(cls.role()):
            if name not in diagnosis.members or not (facts := roles.reached[name]).api.is_healthy:
                continue
            if manual_force.is_in_manifest(facts):  # An exposed survivor is stopped, and starts with the others.
                possible = [Moment.AT_ONCE] if diagnosis.is_survivor_exposed else [Moment.AT_ONCE, Moment.AFTER_STARTS]
            elif facts.forced:
                is_early = name == diagnosis.survivor and not roles.hosts(Role.RESTARTED_LAST)
                possible = [Moment.AFTER_REMOVALS if is_early else Moment.AFTER_JOINS]
            else:
                continue
            if can_wait_for_joins(roles) and not FreeSpace.select(roles):  # A full member may restart for its quota.
                possible.append(Moment.AFTER_JOINS)
            moments[name] = next((moment for moment in possible if can_spare_a_member(roles, moment)), possible[0])
        return moments

    @classmethod
    def restarted_after_joins(cls, roles: Roles | Run) -> set[str]:
        """Return the members that this repair restarts after the joins, unless a recovery's own step does so."""
        waiting = {name for name, moment in cls.restarts(roles).items() if moment is Moment.AFTER_JOINS}
        return waiting - set(roles.hosts(Role.RESTARTED_LAST))

    def find_restarted(self) -> list[str]:
        return list(self.restarts(self.run))

    def describe(self) -> str:
        run = self.run
        text = "--force-new-cluster will be removed from the settings. A member that runs with it will be restarted."
        if not all(can_spare_a_member(run, moment) for moment in self.restarts(run).values()):
            return f"{text} {PAUSE_NOTICE}"
        unresponsive = unresponsive_members(run.current_diagnosis, run.reached)
        if any(manual_force.is_in_manifest(run.reached[name]) for name in unresponsive):
            text += " A pod that cannot be queried will be stopped first. Writes will pause if the quorum needs it."
        return text

    def findings(self) -> Iterator[Problem]:
        for name, facts in self.run.reached.items():
            if facts.advisor.edits_settings and (places := manual_force_flags(facts)):
                summary = (
                    f"--force-new-cluster is enabled: {', '.join(places)}. A start with it drops the other members."
                )
                yield Problem("forced-by-hand", name, summary)

    def obstacles(self, diagnosis: HostDiagnosis) -> Iterable[Problem]:
        """Return the places from which the flag cannot be removed safely."""
        problems = []
        for name in self.work.hosts:
            facts = self.run.reached[name]
            if facts.advisor.edits_settings:
                if reason := self._why_not_removable(facts):
                    # The repair restarts a forced process once the quorum can spare it.
                    place = " and ".join(facts.unit.forces)
                    remedy = advise_edit(facts, {FORCE_FLAG: None}, needs_restart=False, place=place)
                    problems.append(Problem("forced-by-hand", name, reason, remedy))
            elif places := manual_force_flags(facts):
                summary = (
                    f"--force-new-cluster is enabled: {', '.join(places)}. "
                    "A start with it drops the other members, and Requorum cannot remove it there."
                )
                problems.append(Problem("forced-by-hand", name, summary, advise_edit(facts, {FORCE_FLAG: None})))
        return problems

    def is_past_no_return(self) -> bool:
        """Return whether a flag is gone. An abort must not put it back, because it then starts etcd."""
        reached = self.run.reached
        return any(
            name in reached and len(reached[name].unit.forces) < len(places.splitlines())
            for work in self._recorded()
            for name, places in work.details
        )

    def read_other_files(self, facts: HostFacts) -> Mapping[str, str]:
        """Return the files with the flag that are not among the settings, such as a drop-in that is not loaded yet."""
        paths = [path for path in facts.unit.forces if path != MANAGER and path not in facts.conf.texts]
        if not paths or facts.advisor.restarts_on_edit:  # Its manifest is known under another path while it is parked.
            return {}
        return parse_files(self.run.remotes[facts.name].run(config_files.command(paths), seconds=30).stdout).texts

    def _why_not_removable(self, facts: HostFacts) -> str:
        try:
            unforced_files(facts.conf)
        except ConfigError as error:
            return str(error)
        texts = {**facts.conf.texts, **self.read_other_files(facts)}
        stuck = [
            path for path, text in texts.items() if path in facts.unit.forces and without_manual_force(text) == text
        ]
        return f"Requorum cannot remove --force-new-cluster from {', '.join(stuck)}." if stuck else ""
