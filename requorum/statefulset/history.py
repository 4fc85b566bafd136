"""Read what `requorum history` shows of a StatefulSet. Its pods mount the claims read-only, so it needs no lock."""

from collections.abc import Callable
from contextlib import ExitStack, closing

from requorum.common.problems import RefusalError, refuse_if
from requorum.common.request import Request
from requorum.inventory.statefulset import StatefulSetInventory
from requorum.offline.salvage.advice import RECOVERY
from requorum.offline.salvage.choice import Choice, choose_history
from requorum.offline.salvage.paths import PathProvider
from requorum.offline.salvage.sources import Sources
from requorum.remote import temp_directory
from requorum.run.history import History, explain_no_revision
from requorum.run.unknown import UnreachableHost
from requorum.statefulset.access.kubectl import Kubectl
from requorum.statefulset.access.permissions import TO_READ_DATA, require_access
from requorum.statefulset.access.session import Session
from requorum.statefulset.data.inspector import VolumeInspector
from requorum.statefulset.data.snapshot import refusing
from requorum.statefulset.facts.survey import Survey
from requorum.statefulset.rules.causes import find_pod_cause
from requorum.statefulset.rules.traps import check_settings, check_storage, find_unknown_settings


def read_history(inventory: StatefulSetInventory, snapshot: str, announce: Callable[[str], None]) -> History:
    """Copy the volumes and read their WALs. `snapshot` is the value of `--restore`, or empty. Raises RemoteError."""
    request = Request(restore=snapshot, identities=tuple(map(str, inventory.backup.identities)))
    with ExitStack() as cleanup:
        session = cleanup.enter_context(closing(Session(Kubectl(inventory.target), inventory.etcd.auth)))
        session.temporary.announce = announce
        require_access(session.kubectl, TO_READ_DATA)
        directory = cleanup.enter_context(temp_directory())
        inspector = cleanup.enter_context(closing(VolumeInspector(session, request, inventory.cluster, directory)))
        try:
            with refusing():
                return _read_volumes(session.surveyor.survey(), inspector)
        except RefusalError as refusal:
            return History((), problems=refusal.problems)


def _read_volumes(survey: Survey, inspector: VolumeInspector) -> History:
    given = inspector.given
    if "data-dir" in find_unknown_settings(survey):
        refuse_if(check_settings(survey))
    refuse_if(check_storage(survey, [replica for replica in survey.replicas.values() if not replica.claims]))

    # An undelete takes the revisions of the serving members.
    replicas = survey.serving
    obstacles = []
    if not replicas:
        for replica in survey.failed:
            if replica.name in survey.fenced:  # Its data is of a cluster that has been replaced.
                continue
            if replica.node_error and (cause := find_pod_cause(survey, replica)):
                obstacles.append(cause)
            else:
                replicas.append(replica)
    inspector.use(survey)
    inputs = inspector.inputs(replicas)
    obstacles += [volume.obstacle for volume in inspector.read.values() if volume.obstacle]
    unread = [UnreachableHost(problem.host, problem.summary, "") for problem in obstacles]

    choice = choose_history(inputs, "", None) if inputs else Choice(inputs)
    with closing(Sources(PathProvider(choice.inputs, RECOVERY, inspector.version), given)) as sources:
        reaches = sources.reachable()
        skipped = [*choice.left_out, *choice.notes, *sources.describe_damage()]
    if survey.serving:
        skipped += [f"{replica.name} does not serve, so its volume was not read." for replica in survey.failed]
    return History(unread, reaches, () if reaches else [explain_no_revision(RECOVERY)], skipped=skipped)
