"""How each launcher applies an edit of etcd's settings. The hosts are fakes."""

from dataclasses import replace

import pytest

from requorum.etcd.config.unit import UnitSource
from requorum.hosts.diagnosis.advice import advise_edit, advise_restart
from requorum.hosts.diagnosis.health import check_no_extra_initial_members, check_starts_at_boot
from requorum.hosts.diagnosis.preflight.identity import advise_own_peer_url
from requorum.hosts.facts.host import HostFacts
from requorum.hosts.runtimes.static_pod.problems import check_node_service
from tests.unit.builders import conf, emptied, healthy, leaderless, members, peer, process, stopped
from tests.unit.hosts.runtimes import compose_hosts
from tests.unit.hosts.runtimes.kubeadm_hosts import as_pod, configured

EDIT = {"initial-cluster": "m0=https://[2001:db8::1]:2380"}
ONE_AT_A_TIME = "one host at a time"


def commands(advice: str) -> list[str]:
    return [line.strip() for line in advice.splitlines() if line.startswith("  ")]


def under_compose(facts: HostFacts) -> HostFacts:
    service = compose_hosts.host("")
    return replace(facts, conf=service.conf, unit=service.unit)


def test_a_service_is_restarted_only_if_it_needs_the_value() -> None:
    advice = advise_edit(healthy(0), EDIT)
    assert "`ETCD_INITIAL_CLUSTER=m0=https://[2001:db8::1]:2380`" in advice
    assert commands(advice) == ["systemctl daemon-reload && systemctl restart etcd"]
    assert ONE_AT_A_TIME in advice
    assert not commands(advise_edit(healthy(0), EDIT, needs_restart=False))
    assert "--no-block" in advise_edit(leaderless(0), EDIT)


def test_an_edit_of_a_manifest_is_announced_as_a_restart() -> None:
    advice = advise_edit(configured(healthy(0)), EDIT, needs_restart=False)
    assert advice.index(ONE_AT_A_TIME) < advice.index("`--initial-cluster=m0=")
    assert "no restart" not in advice
    assert not commands(advice)


def test_compose_needs_a_new_container_for_any_edit() -> None:
    advice = advise_edit(under_compose(healthy(0)), EDIT, needs_restart=False)
    assert ONE_AT_A_TIME in advice
    assert " up -d --no-deps " in commands(advice)[0]


@pytest.mark.parametrize("facts", [stopped(0), emptied(0), replace(emptied(0), processes=(process(),))])
def test_a_member_that_is_stopped_or_empty_is_not_started(facts: HostFacts) -> None:
    assert not commands(advise_edit(facts, EDIT))
    assert " up --no-start " in commands(advise_edit(under_compose(facts), EDIT))[0]
    assert "systemctl" not in advise_restart(facts)


def test_a_value_from_another_variable_is_named_by_its_line() -> None:
    service = compose_hosts.host("")
    texts = {compose_hosts.FILE: "services:\n  etcd:\n    command: etcd --initial-cluster=${MEMBERS}\n"}
    env_file = compose_hosts.FILE.rpartition("/")[0] + "/.env"
    conf = service.conf.source.parse(texts | {env_file: "A=1\nMEMBERS=a=http://a:2380\n"})
    assert f"In {env_file}, change line 2 " in advise_edit(replace(service, conf=conf), EDIT)


def test_a_retired_member_in_a_manifest_is_removed_on_one_host_at_a_time() -> None:
    [problem] = check_no_extra_initial_members(configured(healthy(0)), members(1, 2), {})
    assert ONE_AT_A_TIME in problem.remedy
    assert f"`--initial-cluster=m1={peer(1)},m2={peer(2)}`" in problem.remedy


def test_a_serving_compose_service_is_not_stopped_for_a_later_recovery() -> None:
    facts = under_compose(healthy(0))
    state = replace(facts.unit.runtime.compose, attached=("kv.service",), is_engine_up=False)
    facts = replace(facts, unit=replace(facts.unit, runtime=replace(facts.unit.runtime, compose=state)))
    remedies = {problem.code: problem.remedy for problem in facts.advisor.obstacles(facts)}
    assert remedies["compose-started-by-unit"].startswith("Leave it")
    assert ONE_AT_A_TIME in remedies["docker-not-running"]


@pytest.mark.parametrize(("facts", "first"), [(stopped(0), "systemctl start"), (emptied(0), "mkdir")])
def test_the_node_service_does_not_start_an_emptied_pod(facts: HostFacts, first: str) -> None:
    [problem] = check_node_service(as_pod(facts, node="inactive"))
    assert commands(problem.remedy)[0].startswith(first)


def test_a_temporary_mask_needs_its_own_option() -> None:
    facts = stopped(0)
    [problem] = check_starts_at_boot(replace(facts, unit=replace(facts.unit, file_state="masked-runtime")))
    assert commands(problem.remedy) == ["systemctl unmask --runtime etcd && systemctl enable etcd"]


def test_the_definition_of_a_pod_is_its_manifest() -> None:
    facts = configured(healthy(0))
    assert facts.advisor.definition_command(facts) == "cat /etc/kubernetes/manifests/etcd.yaml"


def test_a_missing_peer_url_keeps_the_tls_of_the_listener() -> None:
    settings = conf(0, ETCD_INITIAL_ADVERTISE_PEER_URLS="", ETCD_LISTEN_PEER_URLS="https://0.0.0.0:2380")
    advice = advise_own_peer_url(replace(emptied(0), conf=settings))
    assert "ETCD_INITIAL_ADVERTISE_PEER_URLS=https://" in advice
    assert "http://" not in advice


@pytest.mark.parametrize(
    ("path", "text", "expected"),
    [
        ("/u/etcd.service", "[Service]\nExecStart=/usr/bin/etcd\n", "`Environment=ETCD_NAME=m0` under `[Service]`"),
        ("/u/etcd.service", "[Service]\nExecStart=/usr/bin/etcd --data-dir=/d\n", "append `--name=m0`"),
        (
            "/q/etcd.container",
            "[Container]\nImage=etcd\nNetwork=host\nVolume=/d:/d\nEnvironment=ETCD_DATA_DIR=/d\nExec=etcd\n",
            "`Environment=ETCD_NAME=m0` under `[Container]`",
        ),
    ],
)
def test_a_new_setting_in_a_unit_is_written_as_systemd_reads_it(path: str, text: str, expected: str) -> None:
    paths = ("/run/etcd.service", path) if path.endswith(".container") else (path,)
    config = UnitSource("etcd.service", paths, {"H": "m0"}, "3.5.16").parse({path: text})
    assert expected in advise_edit(replace(stopped(0), conf=config), {"name": "m0"})
