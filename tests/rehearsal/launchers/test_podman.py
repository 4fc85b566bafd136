"""Recoveries under Podman. Two hosts of the lab use Quadlet, and the third has a unit of its own."""

import pytest

from lab import Lab, images
from lab.podman import QUADLETS
from tests.rehearsal.conftest import Labs
from tests.rehearsal.helpers.compose_advice import AS_YAML, advised
from tests.rehearsal.helpers.engines import assert_recovered, assert_survives_recreation, etcd_processes, lose_quorum
from tests.rehearsal.helpers.interruptions import At, kill
from tests.rehearsal.helpers.runbook_runs import run

QUADLET = f"{QUADLETS}/etcd.container"


@pytest.fixture
def lab(labs: Labs) -> Lab:
    return labs(topology="podman")


def test_fences_hold_against_a_reboot_and_a_restart_policy(lab: Lab) -> None:
    """podman-restart.service starts containers at boot, whatever the state of their units."""
    edit = f"sed -i 's/--rm/--restart=always/; /^ExecStopPost/d' {lab.host('etcd-2').layout.unit_file}"
    lab.run("etcd-2", f"{edit} && systemctl daemon-reload && systemctl restart container-etcd")
    lab.wait_healthy()
    writes, _ = lose_quorum(lab, "etcd-2")
    kill(lab, before=At(step="force_new_cluster"))
    lab.reboot(*lab.hosts)
    lab.run("etcd-2", "systemctl restart podman-restart")
    assert [etcd_processes(lab, host) for host in lab.hosts] == ["", "", ""]
    assert_recovered(lab, run(lab), writes, verdict="lost")
    assert lab.run("etcd-2", "podman inspect -f '{{.HostConfig.RestartPolicy.Name}}' etcd").stdout == "always\n"


def test_survivor_that_waits_for_readiness_and_host_without_its_volume(lab: Lab) -> None:
    """With Notify=true, `podman run` does not return while there is no quorum."""
    writes, _ = lose_quorum(lab, "etcd-1")
    notify = (
        f"mkdir {QUADLET}.d && printf '[Container]\\nNotify=true\\n' > {QUADLET}.d/a.conf && systemctl daemon-reload"
    )
    lab.run("etcd-1", f"systemctl stop etcd && {notify} && systemctl start --no-block etcd")
    lab.run("etcd-0", f"systemctl stop etcd etcd-data-volume && podman volume rm -f systemd-etcd-data && {notify}")
    assert_recovered(lab, run(lab), writes, verdict="lost")
    assert_survives_recreation(lab, writes)


@pytest.mark.bump_revision(False)
def test_pull_policies_a_moved_volume_and_a_mounted_file(lab: Lab) -> None:
    """Each host would pull in another way, from a loopback port on which no registry listens.

    Without a bump, the forced start needs a copy of the survivor's mounted YAML file.
    """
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
