"""Decide whether unknown settings have to be asked for. Those of an emptied host do not. Changes nothing."""

from collections.abc import Collection, Sequence
from dataclasses import replace

from requorum.common.shell import sh
from requorum.etcd.config.compose.project import Project
from requorum.etcd.config.model import EtcdConfig
from requorum.etcd.config.observation import DIRECTORY
from requorum.hosts.facts.without_member import EmptiedHost
from requorum.hosts.launchers.facts.discovery_errors import DiscoveryError, Traces
from requorum.hosts.launchers.facts.process import IS_RUNNING
from requorum.hosts.launchers.facts.resolve import Deployment
from requorum.hosts.survey.discovery.discover import Hints, discover
from requorum.hosts.survey.discovery.emptied_facts import search_data
from requorum.inventory.model import Launching
from requorum.remote import Remote, harmless

_OF_THE_DATA_DIR = ("data-dir", DIRECTORY)


class EmptiedError(DiscoveryError):
    """The settings of a host without data are unknown. A recovery can go on without them."""

    def __init__(self, question: DiscoveryError, facts: EmptiedHost) -> None:
        super().__init__(question.problem, is_blank=True, stop_command=question.stop_command)
        self.unknown = question.unknown
        self.companions = question.companions
        self.facts = facts


def _has_lasting_etcd(remote: Remote, neighbours: Collection[str]) -> bool:
    variables = sh(t"etcd_neighbours={' '.join(neighbours)}")
    script = f"#: look for an etcd that keeps running\n{IS_RUNNING}{variables}\netcd_lives 10"
    return remote.run(harmless(script), seconds=15).exit != 1


def discover_unless_emptied(
    name: str,
    remote: Remote,
    hints: Hints,
    projects: Collection[Project],
    observed: Sequence[EtcdConfig],
    *,
    is_lost: bool,
) -> Deployment:
    """Return how a host runs its member. Raises DiscoveryError, which may be an EmptiedError, or RemoteError."""
    try:
        return discover(name, remote, hints.unit, projects, given=hints.launching, observed=observed)
    except DiscoveryError as error:
        question = error
    unknown = question.unknown
    if unknown is None or unknown.launcher is None or (is_lost and question.is_blank):
        raise question
    # Requorum's guard could kill an etcd that it has not identified, and that may have the only copy of deleted files.
    if _has_lasting_etcd(remote, question.other_clusters):
        raise question

    search = search_data(remote, unknown.data_dir, unknown.wal_dir, question.other_clusters.values())
    if not search.doubt:
        facts = EmptiedHost(
            name,
            question.problem.summary,
            question.host_remedy,
            stop_command=unknown.launcher.stop,
            neighbours=tuple(question.other_clusters),
            start_command=unknown.launcher.start,
            directory=unknown.directory,
            may_be_restarting=search.has_blank_member,
        )
        raise EmptiedError(question, facts)

    suggestions = unknown.suggestions
    is_data_dir_open = "data-dir" in suggestions and suggestions["data-dir"] is None
    if not search.data and suggestions.get("data-dir"):  # The next search is short, and a trial can show the rest.
        suggestions = {key: value for key, value in suggestions.items() if key in _OF_THE_DATA_DIR}
    elif search.data_dir and is_data_dir_open and not (observed or unknown.launcher.engine):
        # With that directory, the data answers some of the questions.
        answer = Launching(settings={"data-dir": search.data_dir})
        try:
            discover(name, remote, hints.unit, projects, given=hints.launching | answer, observed=observed)
            suggestions = answer.settings
        except DiscoveryError as error:
            if error.unknown:
                suggestions = {**answer.settings, **error.unknown.suggestions}
    unknown = replace(unknown, suggestions=suggestions, reason=search.doubt)
    shorter = unknown.as_error(name, is_blank=question.is_blank, stop_command=question.stop_command)
    shorter.traces = Traces((), search.data)
    shorter.companions = question.companions
    shorter.other_clusters = question.other_clusters
    raise shorter
