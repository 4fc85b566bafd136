"""Hosts and StatefulSets have one model of observed settings. Most cases run for both, through their own code."""

from dataclasses import replace

import pytest

from requorum.etcd.config.command import Files, build_command
from requorum.etcd.config.model import Launch
from requorum.etcd.config.observation import Observation, agree, combine, read_command
from requorum.etcd.config.traced import UNKNOWN
from requorum.etcd.config.values import PEER_URLS, parse_flags
from requorum.hosts.launchers.facts.observation_peers import suggest
from requorum.hosts.launchers.facts.observed import Launcher, ObservedSource
from requorum.hosts.launchers.facts.process import Process
from requorum.statefulset.facts.observations import PodObservation, Source, find_patterns
from requorum.statefulset.facts.settings import parse_settings
from tests.unit.statefulset.builders import workload

OPAQUE = workload(command=["/entrypoint"], args=[])


def seen(values, origin="", *, is_whole=False):
    return Observation(origin, is_whole=is_whole).adding(values)


def identity(name):
    return {"name": name, PEER_URLS: f"http://{name}:2380"}


def on_hosts(setting, values):
    """Return what etcd-0 and so on suggest for etcd-2, or None."""
    peers = []
    for ordinal, value in enumerate(values):
        settings = seen(identity(f"etcd-{ordinal}") | {setting: value}).settings
        peers.append(ObservedSource(Launcher("commands", "", "", ""), Launch("etcd"), settings).parse({}))
    return suggest(setting, seen(identity("etcd-2")), peers)


def logged(setting, values):
    return tuple(
        PodObservation(Source.LOG, parse_settings({setting: value}), member=f"etcd-{ordinal}", revision=OPAQUE.revision)
        for ordinal, value in enumerate(values)
    )


def in_pods(setting, values):
    settings = replace(OPAQUE, observed=logged(setting, values)).settings("etcd-2")
    return settings.get(setting) if settings.is_known(setting) else None


@pytest.mark.parametrize("deployment", [on_hosts, in_pods])
@pytest.mark.parametrize(
    ("setting", "values", "expected"),
    [
        ("data-dir", ["/data", "/data"], "/data"),
        ("data-dir", ["/data/etcd-0", "/data/etcd-1"], "/data/etcd-2"),
        ("data-dir", ["/data/etcd-0_db"], "/data/etcd-2_db"),
        ("data-dir", ["/data/etcd-01", "/data/etcd-01"], "/data/etcd-01"),
        ("data-dir", ["/data/myetcd-0", "/data/myetcd-1"], None),
        ("data-dir", ["/data/a", "/data/b"], None),
        ("data-dir", [], None),
        ("wal-dir", ["", ""], ""),
        ("wal-dir", ["", "/wal"], None),
        (PEER_URLS, ["http://etcd-0:2380"], "http://etcd-2:2380"),
        (PEER_URLS, ["unix:///run/peer"], None),
        ("initial-cluster", ["etcd-0=http://etcd-0:2380"], "etcd-0=http://etcd-0:2380"),
    ],
)
def test_what_the_other_members_say(deployment, setting, values, expected):
    assert deployment(setting, values) == expected


def test_one_members_numbered_path_is_suggested_only_where_it_can_be_verified():
    assert in_pods("data-dir", ["/data/node0"]) is None
    assert in_pods("data-dir", ["/data/node0", "/data/node0"]) == "/data/node0"
    assert on_hosts("data-dir", ["/data/node0"]) == "/data/node0"


def test_the_stored_notation_is_kept():
    assert find_patterns(logged("data-dir", ["/data/etcd-0"])) == {"data-dir": "/data/$HOSTNAME"}
    listeners = "https://$POD_IP:2379,http://$?:2378"
    known = replace(OPAQUE, observed=logged("listen-client-urls", [listeners]))
    assert known.learned_settings("etcd-0") == {"listen-client-urls": listeners}


def test_a_setting_is_not_set_only_if_a_source_shows_that():
    assert combine([seen({"name": "a"})]).get("wal-dir", "default") == ""
    assert combine([seen({"name": "a"}, is_whole=True)]).get("wal-dir", "default") == "default"
    assert not seen({"wal-dir": f"/wal/{UNKNOWN}"}, is_whole=True).is_known("wal-dir")


def test_the_first_source_that_shows_a_setting_counts():
    ranked = [seen({"name": UNKNOWN, "wal-dir": ""}, "first"), seen({"name": "b", "wal-dir": "/wal"}, "second")]
    settings = combine(ranked).settings
    assert (settings["name"].value, settings["name"].path) == ("b", "second")
    assert (settings["wal-dir"].value, settings["wal-dir"].path) == ("", "first")


@pytest.mark.parametrize("value", ["true", "yes"])
def test_branches_must_agree_except_on_a_forced_start(value):
    first = seen({"name": "a", "data-dir": "/a", "cert-file": f"/a/{UNKNOWN}"}, is_whole=True)
    agreed = agree([first, first.adding({"data-dir": "/b", "cert-file": f"/b/{UNKNOWN}", "force-new-cluster": value})])
    assert agreed.values == {"name": "a", "data-dir": UNKNOWN, "cert-file": UNKNOWN, "force-new-cluster": value}
    assert agreed.is_forced


def test_a_pods_script_may_give_the_bootstrap_settings_to_one_branch():
    script = "if [ -e /data/member ]; then exec etcd; fi; exec etcd --initial-advertise-peer-urls http://a:2380/"
    assert workload(command=["sh", "-c", script], args=[]).settings("etcd-0").peer_urls == ("http://a:2380",)


def test_a_missing_configuration_file_hides_the_flags():
    files = Files({})
    observation = read_command(build_command(["etcd", "--name=a", "--config-file=/etcd.yml"], {}, "/"), files)
    assert not observation.is_known("name")
    assert files.absent == ["/etcd.yml"]


def test_the_last_value_of_a_flag_counts():
    words = ("etcd", "--data-dir=/old", "-data-dir", "/new", "--debug", "--quota-backend-bytes", "-1", "--auto-tls")
    assert parse_flags(words) == {"data-dir": "/new", "debug": "true", "quota-backend-bytes": "-1", "auto-tls": "true"}
    assert Process(1, 1, words, {}).data_dir == "/new"
