"""The operator's own --force-new-cluster is removed, and every other byte stays."""

import re

import pytest

from requorum.etcd.config.manual_force import unforced_files, without_manual_force
from requorum.etcd.config.model import ConfigError
from requorum.etcd.config.unit_force import FORCE
from tests.unit import kubeadm_manifest
from tests.unit.etcd.units import LAYOUTS, OWN, flags, parsed, unit


@pytest.mark.parametrize(
    "text",
    [
        "A=1\n<ETCD_FORCE_NEW_CLUSTER=true\n>B=2\n",
        'A=1\r\n<export ETCD_FORCE_NEW_CLUSTER="True" # for now\r\n>',
        "A=1\n<ETCD_FORCE_NEW_CLUSTER='1'>",
        '[Service]\n<Environment="ETCD_FORCE_NEW_CLUSTER=true"\n>',
        'Environment=<"ETCD_FORCE_NEW_CLUSTER=true" >"A=1"\n',
        "Environment=A=1< ETCD_FORCE_NEW_CLUSTER=true> B=2\n",
        "ExecStart=/bin/etcd< --force-new-cluster> --name a\n",
        "ExecStart=/bin/etcd \\\n<  --force-new-cluster=true \\\n>  --name a\n",
        "ExecStart=/bin/etcd \\\n  --name a< \\\n  -force-new-cluster>\nRestart=always\n",
        'ExecStart=/bin/bash -c "etcd --name=\\"a\\"< --force-new-cluster>"\n',
        "ExecStart=/bin/docker run< -e ETCD_FORCE_NEW_CLUSTER=true> image\n",
        'ARGS="<--force-new-cluster >--name a"\n',
        'ARGS=<"--force-new-cluster">\n',
        "name: a\n<force-new-cluster: yes  # for now\n>",
        '{"name": "a"<,\n "force-new-cluster": true>\n}',
        '{<"force-new-cluster": true, >"name": "a"}',
        'command: [etcd<, "--force-new-cluster">, --name=a]\n',
        'env:\n<- name: ETCD_FORCE_NEW_CLUSTER\n  value: "true"\n>- name: A\n',
        "# Try --force-new-cluster\n#ETCD_FORCE_NEW_CLUSTER=true\n",
        "etcd --force-new-cluster=false --force-new-cluster-bump-amount=1\nforce-new-cluster: false\n",
    ],
)
def test_only_the_part_in_angle_brackets_is_removed(text: str) -> None:
    assert without_manual_force(re.sub("[<>]", "", text)) == re.sub("<[^>]*>", "", text)


@pytest.mark.parametrize("layout", LAYOUTS)
def test_flag_is_removed_from_every_layout(layout: str) -> None:
    texts = LAYOUTS[layout][1]
    texts = texts | parsed(texts).edits({FORCE: "true"})
    assert parsed(texts).get(FORCE) == "true"
    assert FORCE not in parsed(texts | unforced_files(parsed(texts))).settings


def test_flag_is_removed_from_a_manifest() -> None:
    forced = kubeadm_manifest.parsed(kubeadm_manifest.parsed().edited({FORCE: "true"}))
    assert unforced_files(forced) == {kubeadm_manifest.HOME: kubeadm_manifest.MANIFEST}


def test_computed_value_is_refused() -> None:
    conf = parsed({OWN: unit("Environment=ON=true", "ExecStart=/usr/bin/etcd --force-new-cluster=${ON}" + flags())})
    with pytest.raises(ConfigError, match="cannot remove"):
        unforced_files(conf)
