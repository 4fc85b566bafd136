"""Settings are read from the kinds of templates that people deploy. What a template does not show is never guessed."""

from dataclasses import replace

import pytest

from tests.unit.statefulset.builders import PLAIN, PODS, TARGET, environment, workload


def from_script(script):
    return workload(command=["/bin/sh", "-ec", script], args=[]).settings("etcd-1")


def test_a_template_like_bitnamis():
    domain = "etcd-headless.shop.svc.cluster.local"
    variables = environment(
        ETCD_NAME="$(POD)",
        ETCD_LISTEN_CLIENT_URLS="https://0.0.0.0:2379",
        ETCD_INITIAL_ADVERTISE_PEER_URLS=f"http://$(POD).{domain}:2380",
        ETCD_INITIAL_CLUSTER=",".join(f"{name}=http://{name}.{domain}:2380" for name in PODS),
        ETCD_QUOTA_BACKEND_BYTES="4294967296",
    )
    password = {"name": "ETCD_ROOT_PASSWORD", "valueFrom": {"secretKeyRef": {"name": "etcd", "key": "password"}}}
    mounts = [{"name": "data", "mountPath": "/bitnami/etcd"}]
    chart = workload(command=[], args=[], env=[*variables, password], volumeMounts=mounts)

    settings = chart.settings("etcd-1")
    assert settings.name == "etcd-1"
    assert settings.data_dir == "/bitnami/etcd/data"
    assert settings.peer_urls == (f"http://etcd-1.{domain}:2380",)
    assert settings.client_url() == "https://127.0.0.1:2379"
    assert settings.quota == 4 << 30
    assert settings.has_root_password
    assert chart.initial_size == 3
    assert chart.claim_names("etcd-1") == ["data-etcd-1"]


def test_a_template_like_the_example_in_etcds_documentation():
    arguments = [
        "--name=$(POD)",
        "--data-dir=/data",
        "--wal-dir=/data/wal",
        "--listen-client-urls=$(SCHEME)://0.0.0.0:2379",
        "--initial-cluster-state=new",
        "--initial-cluster=" + ",".join(f"{name}=$(SCHEME)://{name}.$(SERVICE):2380" for name in PODS),
    ]
    example = workload(command=["/usr/local/bin/etcd"], args=arguments, env=environment(SCHEME="http", SERVICE="peers"))

    settings = example.settings("etcd-2")
    assert settings.data_dir == "/data"
    assert settings.wal_dir == "/data/wal"
    assert settings.peer_urls == ("http://etcd-2.peers:2380",)
    assert settings.bin_dir == "/usr/local/bin"
    assert not settings.has_root_password


def test_a_script_with_variables():
    settings = from_script(r"""
        ME=$(hostname)
        PEERS="etcd-0=http://etcd-0.peers:2380,etcd-1=http://etcd-1.peers:2380"
        export ETCD_QUOTA_BACKEND_BYTES=1000000
        exec etcd --name ${ME} \
          --data-dir /var/lib/etcd \
          --client-cert-auth \
          --initial-cluster "$PEERS"
    """)
    assert settings.name == "etcd-1"
    assert settings.data_dir == "/var/lib/etcd"
    assert settings.peer_urls == ("http://etcd-1.peers:2380",)
    assert settings.quota == 1_000_000
    assert settings.is_on("client-cert-auth")
    assert settings.bin_dir == ""


def test_a_comment_in_a_script_sets_nothing():
    assert from_script("exec etcd --data-dir /data/etcd\n# --data-dir /data/old\n").data_dir == "/data/etcd"


@pytest.mark.parametrize(
    "script",
    [
        "etcd --data-dir /data/$UNSET",
        "etcd --data-dir /data/${HOSTNAME##*-}",
        "etcd --data-dir /data/$(cat /etc/id)",
        "etcd --data-dir /data/`whoami`",
        "if [ -d /data/a ]; then exec etcd --data-dir /data/a; else exec etcd --data-dir /data/b; fi",
        "etcd --data-dir /data/ignored --config-file /etc/etcd.yaml",
    ],
)
def test_a_directory_that_only_the_running_pod_knows_is_unknown(script):
    """A wrong directory would look like an emptied volume."""
    assert from_script(script).data_dir == ""


def test_the_inventory_overrides_the_template():
    target = replace(TARGET, settings={"data-dir": "/data/$HOSTNAME"})
    assert replace(PLAIN, target=target).settings("etcd-1").data_dir == "/data/etcd-1"


def test_a_sidecar_is_not_taken_for_etcd():
    containers = [{"name": "metrics", "image": "etcd-exporter"}, PLAIN.container | {"name": "store"}]
    assert workload(pod_spec={"containers": containers}).container["name"] == "store"


def test_the_first_ordinal_need_not_be_zero():
    assert workload(spec={"ordinals": {"start": 4}}).pod_names(2) == ("etcd-4", "etcd-5")


def test_quoted_flags():
    settings = from_script('exec "etcd" "--name=$(POD)" "--data-dir=/data"')
    assert (settings.name, settings.data_dir) == ("etcd-1", "/data")


def test_a_variable_from_an_annotation():
    service = {"name": "SERVICE", "valueFrom": {"fieldRef": {"fieldPath": "metadata.annotations['service']"}}}
    chart = workload(
        args=["--initial-advertise-peer-urls=http://$(POD).$(SERVICE):2380"], env=[*environment(), service]
    )
    chart.spec["template"]["metadata"]["annotations"] = {"service": "peers"}
    assert chart.settings("etcd-1").peer_urls == ("http://etcd-1.peers:2380",)


def test_unknown_options_leave_the_other_settings_unknown():
    settings = from_script("exec etcd --data-dir /data $OPTIONS")
    assert settings.data_dir == "/data"
    assert not settings.is_known("wal-dir")
