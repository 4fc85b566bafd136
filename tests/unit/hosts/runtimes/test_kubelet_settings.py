"""A kubelet that does not read etcd's manifest is named, and one that does is left alone."""

from dataclasses import replace
from pathlib import Path

import pytest

from requorum.common.shell import assign, shell_script
from requorum.hosts.diagnosis.preflight.start_failures import down_reasons
from requorum.hosts.launchers.containers.pod import PodPath
from requorum.hosts.plugin.survey import _etcd_state
from tests.unit.builders import stopped
from tests.unit.hosts.runtimes.kubeadm_hosts import configured
from tests.unit.local_shell import LocalShell, stand_in


@pytest.mark.parametrize(
    ("config", "flags", "expected"),
    [
        ("staticPodPath: {root}/manifests/", "", ""),
        ("staticPodPath: manifests  # relative", "", ""),
        ('{{"staticPodPath": "{root}/manifests/etcd.yaml"}}', "", ""),
        ("staticPodPath: {root}/linked", "", ""),
        ("staticPodPath: /etc/my-pods", "A=--pod-manifest-path={root}/manifests", ""),
        ("", "A=--pod-manifest-path=${{DIRECTORY}}", ""),
        (
            "staticPodPath: '/etc/my-pods'",
            "#A=--pod-manifest-path=/x",
            "PodPath=/etc/my-pods PodPathFile={root}/config",
        ),
        ("# staticPodPath: {root}/manifests", "", "PodPath= PodPathFile={root}/config"),
        ("", 'A="--pod-manifest-path /x"', "PodPathFlag=yes PodPath=/x PodPathFile={root}/flags"),
    ],
)
def test_the_kubelets_directory_is_read(tmp_path: Path, config: str, flags: str, expected: str) -> None:
    (tmp_path / "config").write_text(config.format(root=tmp_path))
    (tmp_path / "flags").write_text(flags.format(root=tmp_path))
    (tmp_path / "manifests").mkdir()
    (tmp_path / "linked").mkdir()
    (tmp_path / "linked/a.yaml").symlink_to(tmp_path / "manifests/etcd.yaml")
    shown = f"'Environment=B=--config={tmp_path}/config' 'EnvironmentFiles={tmp_path}/flags (ignore_errors=yes)'"
    stand_in(tmp_path / "bin", "systemctl", f"printf '%s\\n' {shown}")
    script = shell_script("hosts/launchers/containers/kubelet_settings.sh")
    script += assign(pod_dir=f"{tmp_path}/manifests", pod_manifest=f"{tmp_path}/manifests/etcd.yaml")
    result = LocalShell(tmp_path / "bin").run(f"{script}etcd_lives() {{ false; }}\nprint_other_pod_path", seconds=20)
    assert result.stdout.split() == expected.format(root=tmp_path).split()


def test_another_directory_is_the_cause_and_no_log_or_restart_is_claimed() -> None:
    facts = configured(stopped(0))
    pod = replace(facts.unit.pod, other_path=PodPath("/etc/my-pods", "/config.yaml", is_flag=False), has_log=False)
    unit = replace(facts.unit, pod=pod, active="activating", sub="no process yet")
    facts = replace(facts, unit=unit)
    [problem] = [problem for problem in down_reasons(facts) if problem.code == "node-service-inactive"]
    assert problem.summary == (
        "staticPodPath in /config.yaml tells the kubelet to read static pods from /etc/my-pods. "
        "etcd's manifest belongs in /etc/kubernetes/manifests."
    )
    assert facts.advisor.log_command(facts) == "journalctl -u kubelet -n 50"
    assert _etcd_state(facts) == "not running"
