"""The object behind the `client` fixture: a host seen as the place where clients of etcd run."""

from __future__ import annotations

from pathlib import PurePosixPath

from requorum.changes.base import Change
from requorum.diagnosis.client_hosts import check_not_edited_externally
from requorum.diagnosis.endpoints import advertised_urls, host_addresses
from requorum.diagnosis.preflight import not_root
from requorum.engine.run import Run
from requorum.facts.client_host import AnyFacts, ClientHostFacts
from requorum.facts.host import MissingFactError
from requorum.problems import Problem


class ClientHost:
    """A host with clients of etcd. It may also run a member."""

    def __init__(self, run: Run, name: str) -> None:
        self._run, self.name = run, name

    def __repr__(self) -> str:
        return self.name

    @property
    def surveyed(self) -> AnyFacts:
        """The facts from the survey at the start of this run. Raises MissingFactError if the host was unreachable."""
        facts = self._run.all_reached.get(self.name)
        if facts is None:
            raise MissingFactError(self.name, "the facts of a host", "a host that was unreachable during the survey")
        return facts

    @property
    def problems(self) -> list[Problem]:
        """What prevents changes on a client-only host. Empty for an etcd host, which has its own preflight checks."""
        facts = self.surveyed
        if not isinstance(facts, ClientHostFacts):
            return []
        if facts.machine.uid != 0:
            return [not_root(self.name)]
        return [
            Problem("client-read-only", self.name, f"{path} is not writable.", "Mount its file system read-write.")
            for path in facts.machine.unwritable
        ]

    @property
    def was_unreachable(self) -> bool:
        """The host was unreachable when a recovery forced a new cluster, so its clients' watches may have missed events."""
        return any(self.name in facts.unreachable_at_force for facts in self._run.reached.values())

    def read_facts(self, *names: str) -> AnyFacts:
        """Return the host's facts with the named clients read again; `clients` names all that it has.

        Under `--plan`, return the simulated facts.
        """
        model, facts = self._run.model, self.surveyed
        if isinstance(facts, ClientHostFacts):
            return (
                self._run.client_host_surveyor.again(facts, *names) if model is None else model.client_hosts[self.name]
            )
        return self._run.surveyor.again(facts, *names) if model is None else model.facts[self.name]

    def external_edits(self) -> list[Problem]:
        """Return the client configurations that cannot be rolled back, because they were also edited outside Requorum."""
        run = self._run
        known = host_addresses(run.inventory, run.survey)
        return check_not_edited_externally(self.surveyed, advertised_urls(run.reached.values()), known)

    def after_join(self) -> list[Change]:
        """Return the changes that let the clients of this host's member start, now that it serves."""
        return [change for platform in self._run.platforms for change in platform.after_join(self._run, self.name)]

    def roll_back(self) -> list[Change]:
        """Return the changes that restore every client on this host to its state before the recovery."""
        facts, restarts = self.surveyed, self._run.rollback_plan.restarts
        return [change for platform in self._run.platforms for change in platform.roll_back(facts, restarts=restarts)]

    def snapshot_note(self) -> str:
        """Return why a platform's own snapshot method is not used here while there is no quorum; empty if none applies."""
        return next(filter(None, (platform.snapshot_note(self.surveyed) for platform in self._run.platforms)), "")

    def snapshot_fallback(self, directory: PurePosixPath) -> str:
        """Return why the snapshot in a directory was not saved with a platform's own method; empty unless that failed."""
        reasons = (platform.snapshot_fallback(self._run, self.surveyed, directory) for platform in self._run.platforms)
        return next(filter(None, reasons), "")
