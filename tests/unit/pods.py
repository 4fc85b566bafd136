"""Builders for the facts of static pods and containers."""

from dataclasses import replace

from lab import pods
from lab.spec import Host
from requorum.hosts.launchers.containers import manifest
from requorum.hosts.launchers.containers.pod import Pod
from requorum.hosts.launchers.facts.runtime import MANIFEST, RuntimeFacts
from requorum.hosts.launchers.facts.service import Unit
from requorum.hosts.runtimes.container import Container
from tests.unit.builders import unit, with_advisor

HOST = Host(0, "etcd-0.example.com", "etcd-0", "10.0.0.10", "m0")
POD = Pod(manifest.parse(pods.etcd_manifest(HOST), MANIFEST))
BARE = Pod(manifest.parse(POD.manifest.without_probe, MANIFEST), POD.manifest)
"""A pod whose liveness probe a recovery has removed."""


def pod_unit(
    at: str = MANIFEST, *, state: str = "", node: str = "active", pod: Pod = POD, forced: bool = False, **more: object
) -> Unit:
    """Return a static pod whose manifest is at `at`."""
    runtime = RuntimeFacts("static-pod", manifest=at, node=node, **more)  # type: ignore[arg-type]
    runtime, runs = replace(runtime, unit=runtime.profile.node_units[-1]), runtime.runs_at_boot
    found = unit(state or ("active/running" if runs else "inactive/its manifest is moved out"))
    return with_advisor(replace(
        found, runtime=runtime, pod=pod, exec_start=pod.manifest.command, file_state="enabled" if runs else "disabled",
        user="", force_file=forced,
    ))  # fmt: skip


def container_unit(state: str = "active/running", *, forced: bool = False, fenced: bool = False) -> Unit:
    """Return a container that etcd_container.service runs."""
    runtime = RuntimeFacts("container", "etcd_container.service", container="etcd_container", image="IMAGE")
    line = "/usr/bin/docker run --name etcd_container --env-file=/etc/etcd/etcd.conf IMAGE"
    drop_ins = (runtime.fence,) if fenced else ()
    return replace(
        unit(state),
        runtime=runtime,
        exec_start=line,
        user="",
        force_file=forced,
        drop_ins=drop_ins,
        volumes=(("/var/lib/etcd", "/var/lib/etcd"),),
        advisor=Container(),
    )
