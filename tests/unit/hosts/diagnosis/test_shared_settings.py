"""The comparison of the settings that should be equal on all members."""

from dataclasses import replace

import pytest

from requorum.etcd.config.agreement import MemberSettings, compare_serving, describe_differences
from requorum.etcd.config.observation import Observation
from requorum.hosts.diagnosis.shared_settings import read_member_settings
from tests.unit.builders import healthy, name, stopped
from tests.unit.statefulset.builders import ARGUMENTS, pod, workload

TLS = {"advertise-client-urls": "https://a:2379"}
WITH_CA = {**TLS, "trusted-ca-file": "/ca.crt"}


def member(label, values, version="3.5.16", *, is_whole=True, is_serving=True):
    settings = Observation(is_whole=is_whole).adding(values)
    return MemberSettings(label, version, settings, is_serving, lambda edit: str(dict(edit)))


def compare(odd, usual):
    return compare_serving([member("a", odd), member("b", usual), member("c", usual)])


@pytest.mark.parametrize(
    ("odd", "usual", "summary"),
    [
        ({}, {"enable-v2": "1"}, "Its `enable-v2` is false, but true on b, c."),
        ({"max-txn-ops": "64"}, {}, "Its `max-txn-ops` is 64, but 128 on b, c."),
        ({}, TLS, "Its `advertise-client-urls` uses http, but https on b, c."),
        ({**TLS, "client-cert-auth": "true"}, TLS, "Its `client-cert-auth` is true, but false on b, c."),
        ({"auth-token": "jwt,priv-key=secret"}, {}, "Its `auth-token` uses jwt, but simple on b, c."),
    ],
)
def test_a_difference_that_refuses_clients_is_a_failure(odd, usual, summary):
    [problem] = compare(odd, usual).failures
    assert (problem.host, problem.summary.partition(" So ")[0]) == ("a", summary)
    assert problem.code == "settings-differ"
    assert "secret" not in str(problem)


@pytest.mark.parametrize(
    ("odd", "usual", "remedy"),
    [
        ({"election-timeout": "5000"}, {}, {"election-timeout": "1000"}),
        ({}, {"quota-backend-bytes": "8589934592"}, {"quota-backend-bytes": "8589934592"}),
        (WITH_CA, {**WITH_CA, "client-cert-auth": "true"}, {"client-cert-auth": "true"}),
    ],
)
def test_any_other_difference_is_a_warning(odd, usual, remedy):
    differences = compare(odd, usual)
    assert differences.failures == []
    assert [(problem.host, problem.remedy) for problem in differences.warnings] == [("a", str(remedy))]


def test_a_majority_does_not_take_away_what_clients_may_need():
    assert [problem.host for problem in compare({"enable-v2": "true"}, {}).failures] == ["b", "c"]


@pytest.mark.parametrize(
    ("first", "second"),
    [
        (member("a", {"heartbeat-interval": "100", "quota-backend-bytes": "0"}), member("b", {})),
        (member("a", {"enable-v2": "true"}), member("b", {}, is_whole=False)),
        (member("a", {"enable-v2": "true"}), member("b", {}, "3.3.27")),
        (member("a", {"enable-v2": "true"}), member("b", {}, "3.6.4")),
        (member("a", {"client-cert-auth": "true"}), member("b", {})),
        (member("a", {"enable-v2": "true"}), member("b", {}, is_serving=False)),
    ],
)
def test_only_known_and_effective_values_of_serving_members_count(first, second):
    differences = compare_serving([first, second])
    assert (differences.failures, differences.warnings) == ([], [])


def test_a_member_that_is_down_is_compared_with_the_serving_ones():
    down = member("a", {"initial-advertise-peer-urls": "https://a:2380"}, is_serving=False)
    expected = "Its `initial-advertise-peer-urls` uses https, but http on b."
    assert describe_differences(down, [down, member("b", {})]) == expected
    assert describe_differences(down, [down]) == ""


def test_hosts_are_compared_by_their_processes_and_get_their_launchers_advice():
    hosts = [healthy(0), healthy(1)]
    process = replace(hosts[0].processes[0], environ={"ETCD_MAX_TXN_OPS": "1024"})
    hosts[0] = replace(hosts[0], processes=(process,))
    [problem] = compare_serving([read_member_settings(facts) for facts in hosts]).failures
    assert problem.host == name(1)
    assert "set `ETCD_MAX_TXN_OPS=1024`. Then restart etcd, on one host at a time" in problem.remedy


def test_another_etcds_settings_are_not_taken_for_the_members():
    environ = {"ETCD_NAME": "test", "ETCD_DATA_DIR": "/srv/test", "ETCD_MAX_TXN_OPS": "1024"}
    stranger = replace(healthy(0).processes[0], pid=999, argv=("etcd",), environ=environ, group="/test.service")
    settings = read_member_settings(replace(stopped(0), processes=(stranger,))).settings
    assert settings.get("max-txn-ops") == ""


def test_pods_are_compared_by_the_templates_that_they_were_made_from():
    current = workload()
    members = []
    for number, template in enumerate([workload(args=[*ARGUMENTS, "--enable-v2=true"]), current]):
        settings = current.comparable_settings(f"etcd-{number}", pod(number, template))
        members.append(MemberSettings(f"etcd-{number}", "3.5.16", settings, True, str))
    assert [problem.host for problem in compare_serving(members).failures] == ["etcd-1"]
