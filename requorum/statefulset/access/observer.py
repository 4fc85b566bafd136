"""Gather evidence of the members' settings. No start script is run for that, because it can change the cluster."""

import re
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import replace
from functools import partial

from requorum.common.threads import map_concurrently
from requorum.etcd.api.responses import Member
from requorum.etcd.config.model import variable_of
from requorum.etcd.config.start_log import parse_last_start
from requorum.etcd.storage.backend import DbMember
from requorum.remote import RemoteError
from requorum.statefulset.access.kubectl import Kubectl, run_in_member
from requorum.statefulset.access.pods import TemporaryPods
from requorum.statefulset.access.shell import load_script
from requorum.statefulset.facts.launch import (
    Inside,
    parse_inside,
    read_launch,
    read_logged,
    read_manifest,
    read_process,
)
from requorum.statefulset.facts.marker import parse_marker
from requorum.statefulset.facts.objects import Pod, Workload
from requorum.statefulset.facts.observations import PodObservation, Source, apply_patterns
from requorum.statefulset.facts.settings import DEFAULTS, POD_IP, Json, parse_settings
from requorum.statefulset.facts.volume import Volume

_ALWAYS_READ = (*map(variable_of, DEFAULTS), "ETCD_CONFIG_FILE", "ETCD_DISASTER_RECOVERY", "ETCDCTL_ENDPOINTS")
_SECRET_NAME = re.compile(r"\w*(PASS|SECRET|TOKEN|ACCESS_KEY|ETCDCTL_USER)", re.IGNORECASE)
_ADDRESS_IN_URL = re.compile(r"//(\[|[\d.]+:)")
_MAX_READS = 4
"""A command can name a script, which names a variable, which names a file."""


class Observer:
    """Remembers what it has seen, because a recovery deletes the pods and their logs."""

    def __init__(self, kubectl: Kubectl, temporary: TemporaryPods | None) -> None:
        self._kubectl = kubectl
        self._temporary = temporary
        self._seen: dict[tuple[str, str], PodObservation] = {}
        self._entered: set[tuple[str, int]] = set()
        self._inside_template: dict[str, Inside | None] = {}
        self.obstacle = ""
        """Why no temporary pod could read the template's variables and files."""

    def observe(self, workload: Workload, pods: Iterable[Pod]) -> None:
        """Read what these members' pods show."""
        scheduled = [pod for pod in pods if pod.node and not pod.is_ours]
        map_concurrently(partial(self._observe_pod, workload), scheduled)

    def observe_template(self, workload: Workload) -> None:
        """Read the variables and files that the next pod will get, if the template alone is not enough."""
        if self._temporary is None or workload.revision in self._inside_template or workload.shows_all_settings:
            return
        self._inside_template[workload.revision] = None
        [first] = workload.pod_names(1)
        try:
            run = partial(self._temporary.client(workload, None).run, "settings.sh")
            self._inside_template[workload.revision] = _read_inside(run, workload.container, workload.pod_fields(first))
        except RemoteError as error:
            self.obstacle = error.found
        self._temporary.close()  # A quota may have room for only the readers.

    def observe_members(self, name: str, own_id: int, members: Sequence[Member | DbMember]) -> None:
        """Take a member's name and peer URLs from a member list. A new pod would not have the old one's address."""
        for member in members:
            urls = ",".join(member.peer_urls)
            is_own = member.id == own_id and name in f"{member.name} {urls}"  # The volume may be a copy of another.
            if member.name and (is_own or len(members) == 1):
                self._add_data(name, {"name": member.name})
                if len(members) == 1 or not _ADDRESS_IN_URL.search(urls):
                    self._add_data(name, {"initial-advertise-peer-urls": urls})

    def observe_volume(self, name: str, volume: Volume) -> None:
        self.observe_members(name, volume.member_id, volume.members)
        listing = volume.listing
        if listing and volume.member_id and listing.wal_dir == f"{listing.member_dir}/wal":
            self._add_data(name, {"wal-dir": ""})

    def attach(self, workload: Workload, names: Iterable[str]) -> Workload:
        """Return the StatefulSet with everything that is known about these members."""
        observed = list(self._seen.values())
        marker = parse_marker(workload)
        saved = workload.target.observed
        inside = self._inside_template.get(workload.revision)
        for name in names:
            if inside:
                launch = read_launch(workload.container, workload.pod_fields(name), inside)
                observed.append(replace(launch, origin=Source.TEMPORARY_POD, member=name, revision=workload.revision))
            if marker and name in marker.settings:
                stored = parse_settings(marker.settings[name])
                observed.append(PodObservation(Source.MARKER, stored, member=name, revision=marker.template))
            # What was saved for another template is good enough to ask a member, but not to change its data.
            if saved and (saved.revision == workload.revision or self._temporary is None):
                observed.append(apply_patterns(Source.SAVED, saved.settings, name))
        return replace(workload, observed=tuple(observed))

    def _observe_pod(self, workload: Workload, pod: Pod) -> None:
        log = self._kubectl.read_log_start(pod)
        values = read_logged(parse_last_start(log.text))
        if log.status and pod.restarts and "data-dir" not in values:
            values = read_logged(parse_last_start(self._kubectl.read_log_start(pod, previous=True).text)) | values
        self._add(pod, PodObservation(Source.LOG, parse_settings(values)))

        is_new = (pod.uid, pod.restarts) not in self._entered
        if log.is_success and pod.is_running and is_new and not workload.shows_all_settings:
            self._entered.add((pod.uid, pod.restarts))
            fields = workload.pod_fields(pod.name, pod)
            if inside := _read_inside(partial(self._run_in_member, pod), pod.container, fields):
                self._add(pod, replace(read_launch(pod.container, fields, inside), origin=Source.CONTAINER))
                self._add(pod, read_process(inside))

    def _run_in_member(self, pod: Pod, *arguments: str) -> list[str]:
        script = ["sh", "-c", load_script("settings.sh"), "requorum", *arguments]
        return run_in_member(self._kubectl, pod, *script, purpose="read etcd's settings").stdout.split("\n")

    def _add(self, pod: Pod, seen: PodObservation) -> None:
        values = seen.values
        if pod.address:
            address = re.compile(rf"(?<![\w.]){re.escape(pod.address)}(?![\w.])")
            values = {flag: address.sub(POD_IP, value) for flag, value in values.items()}
        if values or seen.variables:
            written = read_manifest(pod.container, {"metadata.name": pod.name}).values
            own = frozenset(flag for flag, value in written.items() if value and value == values.get(flag))
            seen = replace(seen, settings=parse_settings(values), from_manifest=own)
            self._seen[seen.origin, pod.name] = replace(seen, member=pod.name, revision=pod.revision, pod_uid=pod.uid)

    def _add_data(self, name: str, values: Mapping[str, str]) -> None:
        earlier = self._seen.get((Source.DATA, name), PodObservation(Source.DATA, member=name))
        self._seen[Source.DATA, name] = replace(earlier, settings={**earlier.settings, **parse_settings(values)})


def _read_inside(run: Callable[..., list[str]], container: Json, fields: Mapping[str, str]) -> Inside | None:
    """Read the variables and files that the settings depend on. Return None if the container has no shell."""
    wanted = {*_ALWAYS_READ, *read_launch(container, fields).inputs}
    inside = None
    for _ in range(_MAX_READS):
        inside = parse_inside(run(*sorted(name for name in wanted if not _SECRET_NAME.match(name))))
        if inside is None:
            break
        inputs = read_launch(container, fields, inside).inputs | read_process(inside).inputs
        if inputs <= wanted:
            break
        wanted |= inputs
    return inside
