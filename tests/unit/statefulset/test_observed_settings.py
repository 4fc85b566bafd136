"""What etcd and its container show comes before the template. tests/real_etcd/test_logged_settings.py reads real logs."""

import json
from dataclasses import replace
from types import SimpleNamespace

import pytest

from requorum.inventory.statefulset import Observed
from requorum.statefulset.access.observer import Observer
from requorum.statefulset.access.proxy import Response
from requorum.statefulset.facts.marker import MARKER
from requorum.statefulset.rules.traps import check_settings
from tests.unit.statefulset.builders import (
    ARGUMENTS,
    PODS,
    TARGET,
    absent,
    environment,
    marker,
    pod,
    survey,
    volume,
    workload,
)

OPAQUE = workload(command=["/entrypoint"], args=[])


def logged(of, *arguments, now=None):
    """Return the StatefulSet after the crashed etcd-0 has logged these arguments in its previous container."""
    record = json.dumps({"level": "info", "msg": "Running: ", "args": ["etcd", *arguments]})
    kubectl = SimpleNamespace(read_log_start=lambda pod, previous=False: Response(200, record if previous else ""))
    observer = Observer(kubectl, None)
    observer.observe(of, [pod(0, of, waiting="CrashLoopBackOff", last_exit={"exitCode": 1})])
    return observer.attach(now or of, PODS)


def seen_from(shell, of):
    observer = Observer(None, SimpleNamespace(client=lambda workload, beside: shell, close=lambda: None))
    observer.observe_template(of)
    return observer.attach(of, PODS)


def test_an_unknown_setting_is_not_its_default():
    settings = OPAQUE.settings("etcd-0")
    assert (settings.name, settings.peer_urls) == ("", ())
    assert not any(map(settings.is_known, ["listen-client-urls", "quota-backend-bytes", "wal-dir"]))


def test_one_members_log_shows_the_settings_of_all():
    known = logged(OPAQUE, "--name", "etcd-0", "--data-dir=/data/etcd-0", "--listen-client-urls=https://192.0.2.1:4001")
    assert "data-dir=/data/etcd-0, from etcd's log" in known.settings("etcd-0").describe()
    other = known.settings("etcd-2", pod(2, OPAQUE))
    assert (other.name, other.data_dir, other.client_url()) == ("etcd-2", "/data/etcd-2", "https://192.0.2.3:4001")
    assert "name=etcd-2, from the other members" in other.describe()


def test_what_belongs_to_one_pod_is_not_given_to_another():
    known = logged(OPAQUE, "--name=alpha", "--data-dir=/data/m0", "--initial-advertise-peer-urls=http://192.0.2.1:2380")
    assert (known.settings("etcd-1").name, known.settings("etcd-1").data_dir) == ("", "")
    assert known.settings("etcd-0").peer_urls == ()


def test_the_log_corrects_the_template_until_that_changes():
    suggested = workload(command=["/entrypoint"], args=[], env=environment(ETCD_DATA_DIR="/data"))
    assert logged(suggested, "--data-dir=/data/real").settings("etcd-1").data_dir == "/data/real"
    changed = workload()
    changed.manifest["status"]["updateRevision"] = "etcd-new"
    known = logged(suggested, "--data-dir=/data/real", now=changed)
    assert known.settings("etcd-0").data_dir == "/data/etcd"
    assert known.settings("etcd-0", pod(0, suggested)).data_dir == "/data/real"


def test_a_resumed_run_has_the_settings_from_the_marker():
    known = logged(OPAQUE, "--name=etcd-0", "--data-dir=/data/real")
    stored = marker(settings={"etcd-1": known.learned_settings("etcd-1")}, template=known.revision)
    resumed = workload(metadata={"annotations": {MARKER: stored.text()}}, command=["/entrypoint"], args=[])
    assert Observer(None, None).attach(resumed, PODS).settings("etcd-1").values == known.settings("etcd-1").values


def test_the_data_has_the_name_and_the_peer_url():
    observer = Observer(None, None)
    observer.observe_volume("etcd-1", volume(1))
    observer.observe_volume("etcd-2", volume(1))
    settings = observer.attach(OPAQUE, PODS).settings("etcd-2")
    assert (settings.name, settings.peer_urls) == ("etcd-2", ("http://etcd-2.peers:2380",))
    assert settings.is_known("wal-dir")


@pytest.mark.parametrize(("revision", "expected"), [(OPAQUE.revision, "/data/etcd-1"), ("etcd-old", "")])
def test_saved_settings_of_another_template_serve_only_a_check(revision, expected):
    saved = replace(OPAQUE, target=replace(TARGET, observed=Observed(revision, {"data-dir": "/data/$HOSTNAME"})))
    assert Observer(None, None).attach(saved, PODS).settings("etcd-1").data_dir == "/data/etcd-1"
    assert Observer(None, object()).attach(saved, PODS).settings("etcd-1").data_dir == expected


def test_a_mounted_script_is_followed_to_its_file_and_never_run(shell, tmp_path, monkeypatch, records):
    monkeypatch.setenv("FROM_CONFIG_MAP", str(tmp_path))
    monkeypatch.setenv("ETCD_ROOT_PASSWORD", "tr0ub4dor")
    script = tmp_path / "start.sh"
    script.write_text(f'#!/bin/sh\ntouch {tmp_path}/ran\nexec etcd --config-file "$FROM_CONFIG_MAP/etcd.yml"\n')
    (tmp_path / "etcd.yml").write_text("data-dir: /data/x\n\nclient-transport-security:\n  cert-file: /tls/a.crt\n")
    settings = seen_from(shell, workload(command=[str(script)], args=[])).settings("etcd-1")
    assert (settings.data_dir, settings.get("cert-file")) == ("/data/x", "/tls/a.crt")
    assert settings.has_root_password
    assert "tr0ub4dor" not in repr([records, settings.values, shell.run("settings.sh")])
    assert not (tmp_path / "ran").exists()


def test_variables_from_a_config_map_are_unknown_until_a_pod_shows_them(shell, monkeypatch):
    monkeypatch.setenv("ETCD_QUOTA_BACKEND_BYTES", "123456")
    hidden = workload(envFrom=[{"configMapRef": {"name": "etcd"}}])
    assert not hidden.settings("etcd-1").is_known("quota-backend-bytes")
    assert seen_from(shell, hidden).settings("etcd-1").quota == 123456


def test_a_config_map_that_moves_the_data_directory_is_refused(shell, monkeypatch):
    monkeypatch.setenv("ETCD_DATA_DIR", "/data/new")
    hidden = workload(args=ARGUMENTS[::2], envFrom=[{"configMapRef": {"name": "etcd"}}])

    def check(started_with):
        observed = logged(hidden, "--name=etcd-0", f"--data-dir={started_with}").observed
        known = replace(hidden, observed=(*observed, *seen_from(shell, hidden).observed))
        return [problem.summary for problem in check_settings(survey(absent(0, known), of=known))]

    assert check("/data/new/") == []
    assert "a new pod `data-dir=/data/new`" in check("/data/old")[0]


@pytest.mark.parametrize(
    "command",
    [
        ["sh", "-c", "if [ -e /data/member ]; then exec etcd --force-new-cluster; fi; exec etcd"],
        ["sh", "-c", "exec /entrypoint --force-new-cluster"],
        ["/entrypoint", "--force-new-cluster"],
        ["etcd", "--force-new-cluster=t"],
        ["etcd", "-force-new-cluster=T"],
        ["sh", "-c", "if [ -e /data/member ]; then exec etcd --force-new-cluster=1; fi; exec etcd"],
        ["sh", "-c", "if [ -e /data/member ]; then exec etcd --force-new-cluster=True; fi; exec etcd"],
        ["sh", "-c", "exec /entrypoint -force-new-cluster=t"],
        ["sh", "-c", "export ETCD_FORCE_NEW_CLUSTER=1; exec /entrypoint"],
        ["sh", "-c", "exec /entrypoint --name=etcd-${HOSTNAME##*-} --force-new-cluster"],
    ],
)
def test_any_forced_start_counts_whatever_the_log_says(command):
    assert logged(workload(command=command, args=[])).settings("etcd-0").is_forced


@pytest.mark.parametrize(
    ("line", "is_forced"),
    [
        ("force-new-cluster: true", True),
        ('{"force-new-cluster": true}', True),
        ("force-new-cluster: $FORCE", True),
        ("force-new-cluster: false", False),
        ('{"force-new-cluster":false}', False),
        ("# force-new-cluster: true", False),
    ],
)
@pytest.mark.parametrize(
    "program", ["etcd --config-file=/tmp/e.yaml", "/entrypoint --config-file=/tmp/e.yaml", "/run.sh"]
)
def test_a_force_counts_in_a_file_that_the_script_writes(program, line, is_forced):
    script = f"cat > /tmp/e.yaml <<EOF\n{line}\nEOF\nexec {program}"
    assert workload(command=["sh", "-c", script], args=[]).settings("etcd-0").is_forced == is_forced


@pytest.mark.parametrize("flag", ["--force-new-cluster=0", "--force-new-cluster=F", "# --force-new-cluster"])
@pytest.mark.parametrize("program", ["etcd", "/entrypoint"])
def test_a_force_that_is_turned_off_does_not_count(program, flag):
    assert not workload(command=["sh", "-c", f"exec {program} {flag}"], args=[]).settings("etcd-0").is_forced


def test_a_flag_that_was_removed_from_the_template_is_forgotten():
    flags = ["--force-new-cluster", "--wal-dir=/data/wal"]
    changed = workload(command=[], args=[])
    changed.manifest["status"]["updateRevision"] = "etcd-new"
    settings = logged(workload(command=[], args=flags), *flags, now=changed).settings("etcd-0")
    assert not settings.is_on("force-new-cluster")
    assert settings.wal_dir == ""


def test_only_a_login_by_certificate_prefers_the_tls_listener():
    both = workload(args=["--listen-client-urls=http://0.0.0.0:2379,https://0.0.0.0:2378"])
    assert both.settings("etcd-0").client_url() == "http://127.0.0.1:2379"
    assert both.settings("etcd-0").is_known("client-cert-auth")
    assert replace(both, has_login_certificate=True).settings("etcd-0").client_url() == "https://127.0.0.1:2378"
