"""Build the Kubernetes objects and the facts of a StatefulSet named `etcd`. None of its addresses is contacted."""

from copy import deepcopy
from dataclasses import replace
from typing import Any

from requorum.etcd.api.responses import Member, MemberList, Status
from requorum.etcd.storage.backend import DbMember
from requorum.inventory.statefulset import Target
from requorum.remote.probes.disk import Room
from requorum.statefulset.access.manifests import member_pod, own_pod
from requorum.statefulset.facts.marker import Marker, Rebuild, Stage
from requorum.statefulset.facts.objects import Claim, Pod, Workload
from requorum.statefulset.facts.settings import Json
from requorum.statefulset.facts.survey import Fingerprint, Replica, Survey
from requorum.statefulset.facts.volume import Listing, Volume

TARGET = Target("prod", "shop", "etcd")
PODS = ("etcd-0", "etcd-1", "etcd-2")
CLUSTER_ID = 0xC1
REVISION = 400
PLENTY = Room(10 << 30)
ARGUMENTS = ["--name=$(POD)", "--data-dir=/data/etcd", "--initial-advertise-peer-urls=http://$(POD).peers:2380"]


def environment(**values: str) -> list[Json]:
    """Return a container's variables. The first is POD, the pod's name."""
    pod_name = {"name": "POD", "valueFrom": {"fieldRef": {"fieldPath": "metadata.name"}}}
    return [pod_name, *({"name": name, "value": value} for name, value in values.items())]


def workload(
    *, metadata: Json | None = None, spec: Json | None = None, pod_spec: Json | None = None, **container: Any
) -> Workload:
    """Return a StatefulSet. The arguments replace fields of its parts."""
    etcd = {
        "name": "etcd",
        "image": "registry.invalid/etcd:3.5.16",
        "command": ["etcd"],
        "args": ARGUMENTS,
        "env": environment(),
        "volumeMounts": [{"name": "data", "mountPath": "/data"}],
    }
    template = {"metadata": {"labels": {"app": "etcd"}}, "spec": {"containers": [etcd | container], **(pod_spec or {})}}
    manifest = {
        "metadata": {"name": "etcd", "uid": "set", "resourceVersion": "1", "generation": 1, **(metadata or {})},
        "spec": {
            "replicas": 3,
            "serviceName": "peers",
            "template": template,
            "volumeClaimTemplates": [{"metadata": {"name": "data"}}],
            **(spec or {}),
        },
        "status": {"updateRevision": "etcd-abc", "observedGeneration": 1},
    }
    return Workload(deepcopy(manifest), TARGET)


PLAIN = workload()


def pod(number: int, of: Workload = PLAIN, *, waiting: str = "", last_exit: Json | None = None) -> Pod:
    """Return a member's pod. Its container runs, unless there is a reason for `waiting`."""
    container: Json = {"name": "etcd", "ready": True, "state": {"running": {}}}
    if waiting:
        container |= {"ready": False, "state": {"waiting": {"reason": waiting}}}
    if last_exit:
        container |= {"restartCount": 4, "lastState": {"terminated": last_exit}}
    manifest = member_pod(of, f"etcd-{number}")
    manifest["metadata"]["uid"] = f"pod-{number}"
    manifest["spec"]["nodeName"] = f"node-{number}"
    manifest["status"] = {"phase": "Running", "podIP": f"192.0.2.{number + 1}", "containerStatuses": [container]}
    return Pod(manifest)


def claims(number: int, phase: str = "Bound", mode: str = "ReadWriteOnce", **metadata: Any) -> dict[str, Claim]:
    name = f"data-etcd-{number}"
    manifest = {"metadata": {"name": name, **metadata}, "spec": {"accessModes": [mode]}, "status": {"phase": phase}}
    return {name: Claim(manifest)}


def member(number: int) -> Member:
    return Member(0xA0 + number, f"etcd-{number}", (f"http://etcd-{number}.peers:2380",), (), False)


def absent(number: int, of: Workload = PLAIN, **fields: Any) -> Replica:
    """Return a member that has a claim but no pod."""
    name = f"etcd-{number}"
    return replace(Replica(name, of.settings(name), claims=claims(number)), **fields)


def held(number: int, uid: str = "") -> Replica:
    """Return a member whose name a maintenance pod has."""
    manifest = own_pod(PLAIN, f"etcd-{number}", f"etcd-{number}", "maintenance")
    manifest["metadata"]["uid"] = uid or f"holder-{number}"
    return absent(number, holder=Pod(manifest))


def crashing(number: int, of: Workload = PLAIN, *, code: int = 1, reason: str = "Error", **fields: Any) -> Replica:
    last_exit = {"exitCode": code, "reason": reason}
    return absent(number, of, pod=pod(number, of, waiting="CrashLoopBackOff", last_exit=last_exit), **fields)


def serving(
    number: int,
    of: Workload = PLAIN,
    *,
    revision: int = REVISION,
    listed: tuple[int, ...] = (0, 1, 2),
    alarms: tuple[str, ...] = (),
) -> Replica:
    """Return a member with quorum. Members of the same revision have the same data."""
    status = Status(CLUSTER_ID, member(number).id, "3.5.16", 0xA0, revision, 2, revision + 10, 1 << 20, False, alarms)
    return absent(
        number,
        of,
        pod=pod(number, of),
        status=status,
        members=MemberList(CLUSTER_ID, tuple(map(member, listed))),
        revision=revision,
        fingerprint=Fingerprint(CLUSTER_ID, revision, hash=revision),
    )


def leaderless(number: int, of: Workload = PLAIN) -> Replica:
    return absent(number, of, pod=pod(number, of), status=replace(serving(number).status, leader=0))


def survey(*replicas: Replica, of: Workload = PLAIN, **fields: Any) -> Survey:
    return Survey(of, {replica.name: replica for replica in replicas}, **fields)


def listing(**fields: Any) -> Listing:
    return replace(Listing("/data/etcd/member", "/data/etcd/member/wal", PLENTY, PLENTY, "3.5.16"), **fields)


EMPTY = Volume(listing())


def volume(number: int, *, revision: int = REVISION, voters: int = 3, **fields: Any) -> Volume:
    """Return a member's intact data."""
    members = [DbMember(voter.id, voter.name, voter.peer_urls, (), False) for voter in map(member, range(voters))]
    intact = Volume(
        listing(),
        has_writes=revision > 1,
        member_id=member(number).id,
        cluster_id=CLUSTER_ID,
        revision=revision,
        last=(2, revision + 10),
        members=tuple(members),
        size=1 << 20,
        live_size=1 << 19,
    )
    return replace(intact, **fields)


def marker(**fields: Any) -> Marker:
    return Marker("r1", "ada@desk", size=3, replicas=3, **fields)


def rebuilding(stage: Stage, **fields: Any) -> Marker:
    holders = () if stage == "stopping" else ("holder-0", "holder-1", "holder-2")
    return marker(rebuild=Rebuild("r1", PODS, sources=("etcd-0",), stage=stage, holders=holders, **fields))
