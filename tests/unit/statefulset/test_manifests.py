"""Requorum's pods have a member's user and mounts, but nothing that would make them a member."""

from copy import deepcopy
from dataclasses import replace

import pytest

from requorum.statefulset.access.manifests import member_pod, own_pod, parked_pod, scheduled_reader
from tests.unit.statefulset.builders import (
    TARGET,
    serving,
    workload,
)


@pytest.fixture
def chart():
    chart = workload(
        pod_spec={
            "securityContext": {"runAsNonRoot": True, "fsGroup": 1001, "seccompProfile": {"type": "RuntimeDefault"}},
            "affinity": {"podAntiAffinity": {}},
            "initContainers": [{"name": "permissions", "image": "shell"}],
            "volumes": [
                {"name": "tls", "secret": {"secretName": "tls"}},
                {"name": "snapshots", "persistentVolumeClaim": {"claimName": "snapshots"}},
            ],
        },
        securityContext={"allowPrivilegeEscalation": False, "capabilities": {"drop": ["ALL"]}},
        volumeMounts=[{"name": name, "mountPath": f"/{name}"} for name in ("data", "tls", "snapshots")],
        livenessProbe={"tcpSocket": {"port": 2379}},
        lifecycle={"preStop": {"exec": {"command": ["prestop.sh"]}}},
    )
    chart.pod_spec["containers"].append({"name": "sidecar", "image": "exporter"})
    return chart


def claims_of(manifest):
    volumes = manifest["spec"]["volumes"]
    return [volume["persistentVolumeClaim"] for volume in volumes if "persistentVolumeClaim" in volume]


@pytest.mark.parametrize("purpose", ["client", "reader", "maintenance"])
def test_a_pod_has_the_members_identity_without_its_behaviour(chart, purpose):
    manifest = own_pod(chart, "etcd-1", "etcd-1-own", purpose, "node-1")
    spec = manifest["spec"]
    [container] = spec["containers"]
    assert container["env"] == [{"name": "POD", "value": "etcd-1"}]
    for key in ("image", "securityContext"):
        assert container[key] == chart.container[key]
    assert spec["securityContext"] == chart.pod_spec["securityContext"]
    assert spec["nodeName"] == "node-1"
    assert {"name": "tls", "mountPath": "/tls"} in container["volumeMounts"]
    assert {mount["name"] for mount in container["volumeMounts"]} == {volume["name"] for volume in spec["volumes"]}

    assert "app" not in manifest["metadata"]["labels"]
    assert not spec.keys() & {"initContainers", "affinity"}
    assert not container.keys() & {"args", "livenessProbe", "lifecycle"}


def test_a_client_mounts_no_claim(chart):
    assert claims_of(own_pod(chart, "etcd-1", "own", "client")) == []


def test_a_reader_cannot_write_and_ends_by_itself(chart):
    reader = own_pod(chart, "etcd-1", "own", "reader")
    assert claims_of(reader) == [{"claimName": "data-etcd-1", "readOnly": True}]
    assert reader["spec"]["containers"][0]["volumeMounts"][0]["readOnly"]
    assert reader["spec"]["activeDeadlineSeconds"]


def test_a_maintenance_pod_can_write_and_does_not_expire(chart):
    holder = own_pod(chart, "etcd-1", "etcd-1", "maintenance")
    assert claims_of(holder) == [{"claimName": "data-etcd-1", "readOnly": False}]
    assert "activeDeadlineSeconds" not in holder["spec"]


def test_the_tools_image_is_as_restricted_as_etcd(chart):
    chart = replace(chart, target=replace(TARGET, tools_image="busybox:musl"))
    spec = own_pod(chart, "etcd-1", "own", "reader")["spec"]
    [tools] = spec["initContainers"]
    [mount] = tools["volumeMounts"]
    assert tools["image"] == "busybox:musl"
    assert tools["securityContext"].pop("runAsUser") != 0
    assert tools["securityContext"] == chart.container["securityContext"]
    assert spec["containers"][0]["command"][0].startswith(mount["mountPath"])


def test_a_members_pod_has_what_the_controller_would_give_it(chart):
    manifest = member_pod(chart, "etcd-1")
    assert manifest["metadata"]["labels"] == {
        "app": "etcd",
        "controller-revision-hash": "etcd-abc",
        "statefulset.kubernetes.io/pod-name": "etcd-1",
        "apps.kubernetes.io/pod-index": "1",
    }
    assert manifest["spec"]["hostname"] == "etcd-1"
    assert manifest["spec"]["subdomain"] == "peers"
    assert manifest["spec"]["containers"] == chart.pod_spec["containers"]
    assert {"claimName": "data-etcd-1"} in claims_of(manifest)


def test_the_pod_that_binds_a_new_claim_is_placed_like_the_member_but_runs_no_etcd(chart):
    """Otherwise every new claim could be bound on one node."""
    spread = [
        {"maxSkew": 1, "topologyKey": "kubernetes.io/hostname", "labelSelector": {"matchLabels": {"app": "etcd"}}}
    ]
    chart.spec["template"]["spec"]["topologySpreadConstraints"] = spread
    parked = parked_pod(chart, "etcd-1")
    assert parked["metadata"]["labels"]["app"] == "etcd"
    assert parked["spec"]["topologySpreadConstraints"] == spread
    assert parked["spec"]["affinity"] == chart.pod_spec["affinity"]
    assert parked["spec"]["containers"][0]["image"] != chart.container["image"]


def test_the_template_is_left_unchanged(chart):
    before = deepcopy(chart.manifest)
    own_pod(chart, "etcd-1", "own", "reader")
    member_pod(chart, "etcd-1")
    assert chart.manifest == before


@pytest.mark.parametrize(
    ("urls", "names"),
    [
        ("http://$(POD).etcd:2380", ["etcd-1.etcd"]),
        ("https://$(POD).Example.com.:2380,http://$(POD):2381", ["etcd-1.example.com", "etcd-1"]),
        ("http://192.0.2.1:2380,http://[2001:db8::1]:2380,http://not_valid:2380", []),
    ],
)
def test_the_pod_that_holds_a_name_resolves_the_members_peer_urls(urls, names):
    """Without that, the `snapshot restore` of etcd 3.4.3 fails with `no such host`."""
    existing = {"ip": "192.0.2.9", "hostnames": ["other"]}
    chart = workload(
        pod_spec={"hostAliases": [existing]},
        args=["--data-dir=/data", f"--initial-advertise-peer-urls={urls}"],
    )
    added = [{"ip": "127.0.0.1", "hostnames": names}] if names else []
    assert own_pod(chart, "etcd-1", "etcd-1", "maintenance")["spec"]["hostAliases"] == [existing, *added]
    # A client has to reach the real member under that name.
    assert own_pod(chart, "etcd-1", "etcd-1-client", "client")["spec"]["hostAliases"] == [existing]


def test_a_trial_of_the_scheduler_evicts_no_other_pod():
    critical = workload(pod_spec={"priorityClassName": "system-cluster-critical"})
    assert "priorityClassName" not in scheduled_reader(critical, serving(0).pod, "trial")["spec"]
