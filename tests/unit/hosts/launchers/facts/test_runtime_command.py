"""The command that detects the runtime, run in a temporary root directory."""

import json
import os
import subprocess
from pathlib import Path

import pytest
import yaml

from lab import pods
from lab.spec import Host
from requorum.etcd.config.env_file import FORCE_LINES
from requorum.etcd.config.env_file import PATH as CONF
from requorum.hosts.facts import marker
from requorum.hosts.launchers.containers import manifest
from requorum.hosts.launchers.containers.manifest import SAVED_MANIFEST
from requorum.hosts.launchers.containers.pod import Pod
from requorum.hosts.launchers.facts import service
from requorum.hosts.launchers.facts.runtime import ASIDE, MANIFEST, PARKED, PODS
from requorum.hosts.launchers.facts.service import FENCE, MANAGER, Unit
from requorum.hosts.runtimes.registry import parse_unit

pytestmark = pytest.mark.always

TEXT = pods.etcd_manifest(Host(0, "etcd-0.example.com", "etcd-0", "10.0.0.10", "m0"))
CONTAINER = "/etc/systemd/system/etcd_container.service"
SYSTEMCTL = r"""
cd %s
case "$*" in
  show-environment) printf 'LANG=C.UTF-8\n'; cat environment 2>/dev/null;;
  "show etcd.service "*"--no-pager -p ActiveState -p UnitFileState")
    printf '%%s\n' ActiveState=$(cat etcd 2>/dev/null || echo inactive) UnitFileState=disabled
    [[ $2$3 != *_container* ]] || printf '%%s\n' '' ActiveState=inactive UnitFileState=$(cat container 2>/dev/null);;
  *-master-api.service*) printf '%%s\n' LoadState=not-found '' LoadState=$(cat api 2>/dev/null || echo masked);;
  *node*) printf '%%s\n' ActiveState=$(cat node 2>/dev/null || echo active) UnitFileState=enabled;;
  *) cat <<EOF
LoadState=$(cat load 2>/dev/null || echo loaded)
ActiveState=$(cat active 2>/dev/null || echo active)
SubState=running
UnitFileState=$(cat enabled 2>/dev/null || echo enabled)
MainPID=7
FragmentPath=
DropInPaths=
ExecStart={ path=/x ; argv[]=/usr/bin/etcd ; ignore_errors=no ; }
$(cat environment-files 2>/dev/null)
User=etcd
EOF
;;
esac
"""


class FakeHost:
    """A fake host under `root`. `lives` is whether an etcd process is running."""

    def __init__(self, root: Path) -> None:
        self.root, self.lives = root, True
        (root / "bin").mkdir()
        (root / "bin/systemctl").write_text(f"#!/bin/bash\n{SYSTEMCTL % root}")
        (root / "bin/systemctl").chmod(0o755)
        self.put(CONF, "ETCD_NAME=m0\n")

    def put(self, path: str, text: str) -> Path:
        at = self.root / path.lstrip("/")
        at.parent.mkdir(parents=True, exist_ok=True)
        at.write_text(text)
        return at

    def set_state(self, what: str, word: str) -> None:
        (self.root / what).write_text(word)

    @property
    def unit(self) -> Unit:
        script = service.COMMAND.replace("$folder/systemd", f"{self.root}$folder/systemd")
        script = script.replace("{/etc,/run,/usr/lib}", f"{self.root}{{/etc,/run,/usr/lib}}")
        for path in ("/etc/etcd", "/etc/origin", "/etc/systemd/system/%s.d", "/var/lib/requorum"):
            script = script.replace(path, f"{self.root}{path}")
        script = script.replace("in /proc/[0-9]*/comm", f"in {self.root}/proc/[0-9]*/comm")
        script = script.replace(
            "\netcd_lives() {", f"\netcd_lives() {{ {'true' if self.lives else 'false'}; }}\n_lives() {{"
        )
        path = f"{self.root}/bin:{os.environ['PATH']}"
        done = subprocess.run(["bash"], input=script, capture_output=True, text=True, env={"PATH": path}, check=False)
        assert (done.returncode, done.stderr) == (0, "")
        return parse_unit(done.stdout.replace(str(self.root), ""))


@pytest.fixture
def host(tmp_path: Path) -> FakeHost:
    return FakeHost(tmp_path)


def test_service_is_the_default(host: FakeHost) -> None:
    assert (host.unit.runtime.kind, host.unit.runtime.unit) == ("service", "etcd.service")


def test_container_unit_is_detected(host: FakeHost) -> None:
    host.put(CONTAINER, "")
    assert (host.unit.runtime.kind, host.unit.runtime.unit) == ("container", "etcd_container.service")
    assert host.unit.runtime.other_units == ()
    host.set_state("etcd", "active")
    assert host.unit.runtime.other_units == ("etcd.service",)
    host.put(MANIFEST, TEXT)
    host.set_state("container", "enabled")
    assert host.unit.runtime.other_units == ("etcd.service", "etcd_container.service"), "a pod and both units"


def test_masked_container_unit_is_ignored(host: FakeHost) -> None:
    host.put(CONTAINER, "").unlink()
    (host.root / CONTAINER.lstrip("/")).symlink_to("/dev/null")
    assert host.unit.runtime.kind == "service"


@pytest.mark.parametrize("load", ["masked", "not-found"])
def test_manifest_moved_to_an_unknown_place_is_detected(host: FakeHost, load: str) -> None:
    """For example by `mv etcd.yaml .` on a master with static pods, where no unit runs etcd."""
    host.set_state("load", load)
    assert not host.unit.runtime.manifest_missing, "a dedicated etcd host"
    host.put("/etc/origin/master/master-config.yaml", "")
    assert not host.unit.runtime.manifest_missing, "a master of a release without static pods"
    host.put(f"{PODS}/apiserver.yaml", "kind: Pod\n")
    assert host.unit.runtime.manifest_missing
    host.set_state("load", "loaded")
    assert not host.unit.runtime.manifest_missing, "a service that can run"
    host.set_state("load", load)
    host.put(ASIDE, TEXT)
    assert (host.unit.runtime.kind, host.unit.runtime.manifest_missing) == ("static-pod", False)


@pytest.mark.parametrize("active", ["inactive", "failed"])
def test_unused_package_unit_does_not_hide_a_missing_manifest(host: FakeHost, active: str) -> None:
    """It was installed for etcdctl, and must not be enabled and started as the cluster's etcd."""
    host.put("/etc/origin/master/master-config.yaml", "")
    host.put(f"{PODS}/apiserver.yaml", "kind: Pod\n")
    host.set_state("enabled", "disabled")
    assert not host.unit.runtime.manifest_missing, "it runs etcd"
    host.set_state("active", active)
    assert host.unit.runtime.manifest_missing
    for ours in (FENCE, marker.PATH):
        there = host.put(ours, "")
        assert not host.unit.runtime.manifest_missing, "a recovery has stopped it and must be able to resume"
        there.unlink()
    host.set_state("api", "loaded")
    assert not host.unit.runtime.manifest_missing, (
        "an upgrade to static pods was interrupted, and etcd was disabled by hand"
    )
    host.set_state("api", "masked")
    host.set_state("enabled", "enabled")
    assert not host.unit.runtime.manifest_missing, "an enabled unit is meant to run etcd"


@pytest.mark.parametrize(
    ("lives", "node", "state", "running"),
    [
        (True, "active", "active (running)", True),
        (False, "active", "activating (no process yet: starting, or in back-off)", True),
        (False, "inactive", "inactive (node service not running)", False),
        (True, "inactive", "active (running)", True),
    ],
)
def test_state_of_a_pod_whose_manifest_is_in_place(
    host: FakeHost, lives: bool, node: str, state: str, running: bool
) -> None:
    host.put(MANIFEST, TEXT)
    host.set_state("node", node)
    host.lives = lives
    found = host.unit
    assert (found.runtime.kind, found.runtime.unit, found.runtime.node) == ("static-pod", "origin-node.service", node)
    assert (found.state, found.is_running, found.probed, found.file_state) == (state, running, True, "enabled")


@pytest.mark.parametrize(("at", "fenced"), [(PARKED, True), (ASIDE, False)])
@pytest.mark.parametrize("lives", [True, False])
def test_state_of_a_pod_whose_manifest_is_moved_out(host: FakeHost, at: str, fenced: bool, lives: bool) -> None:
    host.put(at, TEXT)
    host.lives = lives
    found = host.unit
    assert (found.runtime.manifest, found.fenced, found.is_running) == (at, fenced, lives)


def test_enterprise_node_service_is_detected(host: FakeHost) -> None:
    host.put(MANIFEST, TEXT)
    host.put("/usr/lib/systemd/system/atomic-openshift-node.service", "")
    assert host.unit.runtime.unit == "atomic-openshift-node.service"


def test_copy_in_the_manifest_directory_is_reported(host: FakeHost) -> None:
    host.put(MANIFEST, TEXT)
    host.put(f"{PODS}/etcd.yaml.bak", TEXT)
    host.put(f"{PODS}/.etcd.yaml.bak", TEXT)
    host.put(f"{PODS}/apiserver.yaml", "metadata:\n  name: master-api\n")
    assert host.unit.runtime.strays == (f"{PODS}/etcd.yaml.bak",)


@pytest.mark.parametrize(
    "text",
    [
        json.dumps(yaml.safe_load(TEXT)),
        json.dumps(yaml.safe_load(TEXT), indent=2),
        json.dumps(yaml.safe_load(TEXT), separators=(",", ":")),
        "metadata:\n  labels:\n    openshift.io/component: 'etcd'\n",
        'metadata:\n  labels:\n    "openshift.io/component": "etcd"\n',
        'metadata:\n  name: "master-etcd"\n',
        "metadata: {name: master-etcd, namespace: kube-system}\n",
        "metadata:\n  name:\n    master-etcd\n",
        "metadata: [\nname: master-etcd\n",
        "metadata: {name: master-etcd}\n---\nmetadata: {name: other}\n",
    ],
    ids=[
        "JSON",
        "JSON in lines",
        "JSON without blanks",
        "quotes",
        "key in quotes",
        "name in quotes",
        "braces",
        "lines",
        "unparsable",
        "the first of two documents",
    ],
)
def test_copy_is_reported_in_any_syntax(host: FakeHost, text: str) -> None:
    host.put(MANIFEST, TEXT)
    host.put(f"{PODS}/copy.json", text)
    assert host.unit.runtime.strays == (f"{PODS}/copy.json",)


@pytest.mark.parametrize(
    "text",
    [
        pods.master_manifest("api", 8443),
        json.dumps(yaml.safe_load(pods.master_manifest("controllers", 8444))),
        "# a copy of the pod whose\n#  name: master-etcd\nmetadata:\n  name: other\n",
        "metadata:\n  name: other\nspec:\n  volumes:\n  - name: of-master-etcd\n",
        "",
        "metadata:\n  name: master-etcd-exporter\n  labels: {openshift.io/component: etcd-metrics}\n",
        "metadata:\n  name: backup\nspec:\n  containers:\n  - name: master-etcd-backup\n  volumes:\n  - name: master-etcd\n",
        "metadata: {name: a}\nspec: {affinity: {podAntiAffinity: {matchLabels: {openshift.io/component: etcd}}}}\n",
        "- name: master-etcd\n",
        "metadata: master-etcd\nname: master-etcd\n",
    ],
    ids=[
        "API",
        "controllers in JSON",
        "a comment",
        "another name",
        "empty",
        "an exporter",
        "a backup's container and volume",
        "an affinity",
        "a list",
        "no metadata",
    ],
)
def test_other_pod_is_not_reported(host: FakeHost, text: str) -> None:
    host.put(MANIFEST, TEXT)
    host.put(f"{PODS}/other.yaml", text)
    assert host.unit.runtime.strays == ()


@pytest.mark.parametrize(
    ("there", "at", "further"),
    [
        ((MANIFEST, PARKED), MANIFEST, (PARKED,)),
        ((MANIFEST, ASIDE), MANIFEST, (ASIDE,)),
        ((PARKED, ASIDE), PARKED, (ASIDE,)),
        ((MANIFEST, PARKED, ASIDE), MANIFEST, (PARKED, ASIDE)),
    ],
)
def test_every_other_known_manifest_path_is_reported(
    host: FakeHost, there: tuple[str, ...], at: str, further: tuple[str, ...]
) -> None:
    for path in there:
        host.put(path, TEXT)
    found = host.unit.runtime
    assert (found.manifest, found.other_manifests, found.over_fence) == (
        at,
        further,
        at == MANIFEST and PARKED in further,
    )


@pytest.mark.parametrize(
    ("programs", "probing"),
    [
        ({"usr/bin": "3.4.23", "usr/local/bin": "3.2.26"}, "3.2.26"),
        ({"usr/bin": "3.4.23"}, "3.4.23"),
        ({}, ""),
    ],
    ids=["the first in PATH", "the only one", "none"],
)
def test_etcdctl_of_the_probe_is_found(host: FakeHost, programs: dict[str, str], probing: str) -> None:
    """It is neither the host's nor that of another process."""
    host.put(MANIFEST, TEXT)
    host.put("/proc/6/comm", "etcd-other\n")
    host.put("/proc/7/comm", "etcd\n")
    for folder, version in programs.items():
        says = f'[ "$ETCDCTL_API $*" = "2 --version" ] && printf "etcdctl version: {version}\\nAPI version: 2\\n"'
        host.put(f"/proc/7/root/{folder}/etcdctl", f"#!/bin/sh\n{says}\n").chmod(0o755)
    assert host.unit.pod == Pod(manifest.parse(TEXT, MANIFEST), etcdctl_version=probing)


def test_etcdctl_is_not_queried_without_a_cluster_health_probe(host: FakeHost) -> None:
    host.put(MANIFEST, TEXT.replace("- cluster-health\n", "- member\n        - list\n"))
    host.put("/proc/7/comm", "etcd\n")
    host.put("/proc/7/root/usr/bin/etcdctl", "#!/bin/sh\necho etcdctl version: 3.4.23\n").chmod(0o755)
    assert host.unit.pod is not None
    assert (host.unit.pod.etcdctl_version, host.unit.pod.manifest.probes_cluster) == ("", False)


def test_saved_manifest_means_that_the_probe_is_removed(host: FakeHost) -> None:
    host.put(MANIFEST, TEXT)
    host.put(SAVED_MANIFEST, TEXT)
    assert host.unit.probe_removed


@pytest.mark.parametrize("of", [MANIFEST, CONTAINER])
def test_requorums_force_is_told_apart_from_others(host: FakeHost, of: str) -> None:
    host.put(of, TEXT)
    conf = host.put(CONF, f"{FORCE_LINES}ETCD_NAME=m0\n")
    assert host.unit.forced
    if of == MANIFEST:  # for a unit, systemd would list the file, but this fake lists none
        assert host.unit.forces == ()
        conf.write_text(f"ETCD_NAME=m0\n{FORCE_LINES}")
        assert (host.unit.forced, host.unit.forces) == (False, (CONF,))


def test_force_in_the_manifest_is_not_requorums(host: FakeHost) -> None:
    host.put(MANIFEST, TEXT.replace("exec etcd\n", "exec etcd --force-new-cluster\n", 1))
    assert host.unit.forces == (MANIFEST,)


@pytest.mark.parametrize(
    ("environment", "forces"),
    [
        ("ETCD_FORCE_NEW_CLUSTER=true\n", (MANAGER,)),
        ("ETCD_FORCE_NEW_CLUSTER=1\nETCD_NAME=m0\n", (MANAGER,)),
        ("ETCD_FORCE_NEW_CLUSTER=false\n", ()),
        ("ETCD_FORCE_NEW_CLUSTER=\n", ()),
        ("NO_ETCD_FORCE_NEW_CLUSTER=true\n", ()),
        ("", ()),
    ],
)
def test_force_in_the_environment_of_systemd_is_reported(
    host: FakeHost, environment: str, forces: tuple[str, ...]
) -> None:
    host.set_state("environment", environment)
    assert host.unit.forces == forces


@pytest.mark.parametrize(
    "path", ["/etc/systemd/system.conf", "/etc/systemd/system.conf.d/x.conf", "/run/systemd/system.conf.d/x.conf"]
)
def test_force_in_the_configuration_of_systemd_is_reported(host: FakeHost, path: str) -> None:
    """The next daemon-reload loads it."""
    host.put(path, "[Manager]\nDefaultEnvironment=A=b ETCD_FORCE_NEW_CLUSTER=true\n")
    assert host.unit.forces == (path,)
    host.put(path, "[Manager]\n#DefaultEnvironment=ETCD_FORCE_NEW_CLUSTER=true\n")
    assert host.unit.forces == ()


@pytest.mark.parametrize(("value", "is_forced"), [("true", True), ("$FORCE", True), ("false", False)])
def test_force_in_yaml_that_a_unit_writes_is_reported(host: FakeHost, value: str, is_forced: bool) -> None:
    path = "/etc/systemd/system/etcd.service.d/write.conf"
    host.put(path, f"[Service]\nExecStartPre=/bin/sh -c 'echo force-new-cluster: {value} >> /etc/etcd/etcd.yaml'\n")
    assert host.unit.forces == ((path,) if is_forced else ())


@pytest.mark.parametrize("spelled", ["EnvironmentFiles", "EnvironmentFile"])
def test_environment_files_are_read_under_either_property_name(host: FakeHost, spelled: str) -> None:
    """systemd 219 (RHEL 7) prints EnvironmentFiles as `EnvironmentFile`, followed by an empty line."""
    later = host.put("/etc/site settings/etcd", "ETCD_DATA_DIR=/srv/etcd\nETCD_FORCE_NEW_CLUSTER=true\n")
    lines = [f"{spelled}={path} (ignore_errors=yes)" for path in (host.root / CONF.lstrip("/"), later)]
    host.set_state("environment-files", "\n".join([*lines, "\n"]))
    found = host.unit
    assert found.environment_files == (CONF, "/etc/site settings/etcd")
    assert found.overrides == ("ETCD_DATA_DIR in /etc/site settings/etcd",)
    assert found.forces == ("/etc/site settings/etcd",)
