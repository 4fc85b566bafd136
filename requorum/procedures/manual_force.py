"""The repair that removes a `--force-new-cluster` which the operator has left enabled."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator, Mapping

from requorum.diagnosis.preflight.hosts import manual_force_flags
from requorum.diagnosis.verdict.diagnose import Diagnosis
from requorum.engine.joins.survivor_restart import can_restart_last
from requorum.engine.roles import Role
from requorum.etcd.config.manual_force import unforced_files, without_manual_force
from requorum.etcd.config.model import ConfigError
from requorum.facts import config_files
from requorum.facts.host import HostFacts
from requorum.facts.marker import UNFORCE_REPAIR
from requorum.facts.service import MANAGER
from requorum.problems import Problem
from requorum.procedures.repair import Repair


class ManualForceRepair(Repair):
    """Its hosts have the flag in a file or in the running process. The details list each one's files."""

    name = UNFORCE_REPAIR
    title = "Remove --force-new-cluster"
    steps_file = "test_manual_attempts.py"
    no_return = "removing the manual --force-new-cluster"
    no_return_step = "test_remove_manual_force"
    corrects = ("forced-by-hand",)

    def find(self) -> Collection[str]:
        """Return the hosts on which someone else has enabled the flag."""
        return [name for name, facts in self.run.reached.items() if manual_force_flags(facts)]

    def details(self) -> Mapping[str, str]:
        """Return where the flag is configured."""
        return {name: "\n".join(f.unit.forces) for name, f in self.run.reached.items() if f.unit.forces}

    def describe(self) -> str:
        """Say what is edited and restarted."""
        run, found = self.run, self.run.current_diagnosis
        text = "--force-new-cluster will be removed from the settings. A member that runs with it will be restarted."
        members = [facts for name, facts in run.reached.items() if name in run.hosts(Role.FINAL_MEMBERS)]
        interrupts = len({*found.members, *found.to_start}) < 3 and any(
            facts.forced and not can_restart_last(facts, members, list(run.all_reached.values()))
            for facts in members
            if facts.name in found.members and facts.api.is_healthy
        )
        return f"{text} Writes will pause during that restart." if interrupts else text

    def findings(self) -> Iterator[Problem]:
        """Yield where the flag is enabled."""
        for name, facts in self.run.reached.items():
            if places := manual_force_flags(facts):
                summary = (
                    f"--force-new-cluster is enabled: {', '.join(places)}. A start with it drops the other members."
                )
                yield Problem("forced-by-hand", name, summary)

    def obstacles(self, found: Diagnosis) -> Iterable[Problem]:
        """Return the places from which the flag cannot be removed safely."""
        remedy = "Remove it by hand, and do not restart etcd. If it is in a unit, run:\n  systemctl daemon-reload"
        hosts = [self.run.reached[name] for name in self.work.hosts]
        return [Problem("forced-by-hand", f.name, why, remedy) for f in hosts if (why := self._why_not_removable(f))]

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
        return config_files.parse(
            self.run.remotes[facts.name].run(config_files.command(paths), seconds=30).stdout
        ).texts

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
