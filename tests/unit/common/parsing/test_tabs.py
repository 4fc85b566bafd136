"""Tabs in YAML are accepted where libyaml accepts them, such as before a comment or at the end of a line."""

from pathlib import Path

import pytest
import yaml

from requorum.common.parsing.bounded_yaml import without_tabs
from requorum.hosts.clients.ansible.inventory import Inventory
from requorum.hosts.clients.openshift import config as master_config
from requorum.hosts.clients.openshift.config import MasterConfigError
from requorum.hosts.launchers.containers import manifest
from tests.unit.pods import POD

CONFIG = """etcdClientInfo:\t# ours
  urls:
  - https://a:2379\t # room 1
  - https://b:2379\t
kind:\tMasterConfig
"""


def test_a_master_config_is_read_and_edited_with_its_tabs() -> None:
    config = master_config.parse(CONFIG)
    assert (config.urls, config.uneditable) == (("https://a:2379", "https://b:2379"), "")
    assert config.edited(lambda url: "a" in url, lambda _: ()) == CONFIG.replace("  - https://b:2379\t\n", "")


def test_a_manifest_is_read_and_edited_with_its_tabs() -> None:
    """Removing the tabs in the manifest directory would restart a running pod."""
    text = POD.manifest.text.replace("hostNetwork: true", "hostNetwork: true\t# net")
    assert text != POD.manifest.text
    found = manifest.parse(text, "etcd.yaml")
    assert found.command == POD.manifest.command
    assert found.without_probe == POD.manifest.without_probe.replace("hostNetwork: true", "hostNetwork: true\t# net")
    assert not manifest.is_of_etcd("metadata:\t# another's\n  name: other\n")


def test_an_ansible_inventory_is_read_and_edited_with_its_tabs() -> None:
    text = "etcd:\n  hosts:\n    a:\t# room 1\n    b:\t\n"
    found = Inventory(Path("hosts.yml"), text)
    assert found.hosts == ("a", "b")
    assert found.without(["b"]) == text.replace("    b:\t\n", "")


@pytest.mark.parametrize("text", ["a:\n\tb: c\n", "-\ta\n", "a:\n  \tb: c\n", "\t\na: b\n"])
def test_tabs_that_yaml_forbids_are_kept(text: str) -> None:
    assert without_tabs(text) == text
    with pytest.raises(yaml.YAMLError):
        yaml.compose(without_tabs(text), Loader=yaml.SafeLoader)
    with pytest.raises(MasterConfigError, match=r"expected YAML, found character '\\t'"):
        master_config.parse(text)
