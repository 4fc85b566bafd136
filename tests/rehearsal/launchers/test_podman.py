"""What is particular to Podman. `test_engines.py` rehearses the procedures."""

import pytest

from lab import Lab, images
from lab.podman import QUADLETS
from tests.rehearsal.conftest import Labs
from tests.rehearsal.helpers.compose_advice import AS_YAML, advised
from tests.rehearsal.helpers.engines import assert_recovered, etcd_processes, lose_quorum
from tests.rehearsal.helpers.restores import kill_after
from tests.rehearsal.helpers.runbook_runs import run, written

QUADLET = f"{QUADLETS}/etcd.container"


@pytest.fixture
def lab(labs: Labs) -> Lab:
    return labs(topology="podman")


@pytest.mark.bump_revision(False)
def test_fence_holds_against_a_restart_policy(lab: Lab) -> None:
    """podman-restart.service starts containers at boot, whatever the state of their units."""
    edit = f"sed -i 's/--rm/--restart=always/; /^ExecStopPost/d' {lab.host('etcd-2').layout.unit_file}"
    lab.run("etcd-2", f"{edit} && systemctl daemon-reload && systemctl restart container-etcd")
    lab.wait_healthy()
    writes, _ = lose_quorum(lab, "etcd-2")
    kill_after(lab, f"test_force_new_cluster[{lab.host('etcd-2').name}] change 1")
    lab.run("etcd-2", "systemctl restart podman-restart")
    assert etcd_processes(lab, "etcd-2") == ""
    assert_recovered(lab, run(lab), writes, verdict="lost")
    assert lab.run("etcd-2", "podman inspect -f '{{.HostConfig.RestartPolicy.Name}}' etcd").stdout == "always\n"


def test_force_flag_is_removed_from_the_quadlet_file(lab: Lab) -> None:
    writes, before = written(lab, 5), lab.run("etcd-0", f"cat {QUADLET}").stdout
    lab.run("etcd-0", f"sed -i '/^Image=/a Environment=ETCD_FORCE_NEW_CLUSTER=true' {QUADLET}; systemctl daemon-reload")
    done = run(lab)
    assert_recovered(lab, done, writes, verdict="unfinished")
    assert "/run/systemd/generator" not in done.output
    assert lab.run("etcd-0", f"cat {QUADLET}").stdout == before

    lab.run("etcd-1", f"sed -i '/^WantedBy=/d' {QUADLET} && systemctl daemon-reload")
    lines = run(lab, "checks/", "-v").output.splitlines()
    skipped = [line for line in lines if "skipped" in line.lower() and "boot" in line]
    assert ["etcd-1" in line for line in skipped] == [True], lines


def test_stopped_rootless_member_is_refused(lab: Lab) -> None:
    folder = "/home/kv/.config/containers/systemd"
    lab.run(
        "etcd-0",
        f"systemctl stop etcd && useradd kv && mkdir -p {folder} /var/lib/systemd/linger && mv {QUADLET} {folder} && "
        "touch /var/lib/systemd/linger/kv && systemctl daemon-reload",
    )
    done = run(lab)
    assert done.exit == 6, done.output
    assert f"rootless Podman ({folder}/etcd.container)" in " ".join(done.output.split())


def test_survivor_that_waits_for_readiness_and_host_without_its_volume(lab: Lab) -> None:
    """With Notify=true, `podman run` does not return while there is no quorum."""
    writes, _ = lose_quorum(lab, "etcd-1")
    notify = (
        f"mkdir {QUADLET}.d && printf '[Container]\\nNotify=true\\n' > {QUADLET}.d/a.conf && systemctl daemon-reload"
    )
    lab.run("etcd-1", f"systemctl stop etcd && {notify} && systemctl start --no-block etcd")
    lab.run("etcd-0", f"systemctl stop etcd etcd-data-volume && podman volume rm -f systemd-etcd-data && {notify}")
    assert_recovered(lab, run(lab), writes, verdict="lost")


def test_pull_policies_a_moved_volume_and_a_mounted_file(lab: Lab) -> None:
    """Each host would pull in another way, from a loopback port on which no registry listens."""
    image, unit = "127.0.0.1:1/etcd:lab", lab.host("etcd-2").layout.unit_file
    conf, storage = "/etc/containers/containers.conf", "/var/lib/containers"
    for host, path in zip(lab.hosts, (QUADLET, QUADLET, unit), strict=True):
        lab.run(host, f"podman tag {images.ETCD} {image} && sed -i 's,{images.ETCD},{image},' {path}")
    lab.run(
        "etcd-0",
        rf"""set -e
{{ {AS_YAML}; }} > /etc/etcd/etcd.yaml
systemctl stop etcd etcd-data-volume
mv {storage}/storage/volumes/systemd-etcd-data/_data {storage}/kept
podman save -q {image} > {storage}/image.tar; podman system reset -f
printf '[engine]\nvolume_path = "{storage}/elsewhere"\n' >> {conf}
podman load -q < {storage}/image.tar; systemctl start etcd-data-volume
mv {storage}/kept/member {storage}/elsewhere/systemd-etcd-data/_data/
sed -i -e '/^Environment=/d' -e '/^Image=/a Volume=/etc/etcd/etcd.yaml:/etcd.yaml:ro,Z' \
  -e '/^Image=/a Entrypoint=["{images.ETCD_PROGRAM}", "--config-file", "/etcd.yaml"]' {QUADLET}
systemctl daemon-reload; systemctl start etcd
podman commit -q systemd-etcd {image}""",
        timeout=120,
    )
    lab.wait_healthy()
    writes, _ = lose_quorum(lab, "etcd-0")
    lab.run("etcd-0", f"sed -i '/^Image=/a Pull=always' {QUADLET} && systemctl daemon-reload")
    lab.run("etcd-1", f"""printf '[engine]\\npull_policy = "always"\\n' >> {conf}""")
    lab.run("etcd-2", f"sed -i '/^Type=/a ExecStartPre=/usr/bin/podman pull {image}' {unit} && systemctl daemon-reload")
    lab.run("etcd-0", advised(run(lab), "podman tag "))
    lab.run("etcd-0", "systemctl stop etcd", timeout=60)

    assert_recovered(lab, run(lab), writes, verdict="lost")
    assert "--pull always" in lab.run("etcd-0", "systemctl show etcd -p ExecStart").stdout
