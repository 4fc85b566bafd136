"""The inventory's `groups:`."""

from pathlib import Path

import pytest

from requorum.inventory import Inventory, InventoryError, load

START = "cluster: prod\nssh: {user: ops}\netcd: {hosts: {e0.example.com: 192.0.2.1}}\nnodes: [n0.example.com]\n"


def read(groups: str) -> Inventory:
    return load(Path("prod.yaml"), f"{START}groups: {groups}\n".encode())


def test_a_host_may_be_an_etcd_host_or_in_several_groups() -> None:
    inventory = read("{app: ['web[1:2]', E0.example.com], lb: {hosts: {web1: {}, n0.example.com: {}}}, none: []}")
    assert inventory.groups == {"app": ("web1", "web2", "e0.example.com"), "lb": ("web1", "n0.example.com"), "none": ()}
    assert inventory.group_host_names == ("web1", "web2")
    assert inventory.all_names == ("e0.example.com", "n0.example.com")


def test_a_host_has_the_shared_ssh_settings_and_its_own() -> None:
    [host] = read("{app: [{name: web, address: 192.0.2.9, ssh: {port: 2222, sudo: true}}]}").group_hosts
    assert (host.address, host.ssh.user, host.ssh.port, host.ssh.sudo) == ("192.0.2.9", "ops", 2222, True)


@pytest.mark.parametrize(
    ("groups", "message"),
    [
        ("[web1, web2]", "a mapping from names to lists of hosts"),
        ("web1", "a mapping from names to lists of hosts"),
        ("{my app: [web1]}", "a name of ASCII letters"),
        ("{app: {web1: {lost: true}}}", "applies only to etcd.hosts"),
        ("{app: {web1: 192.0.2.1}}", "a unique address for every host"),
        ("{app: {e0.example.com: 192.0.2.7}}", "'192.0.2.1', as in line 3"),
        ("{app: [web1], lb: {web1: {ssh: {port: 23}}}}", "separate SSH settings"),
    ],
)
def test_mistakes(groups: str, message: str) -> None:
    with pytest.raises(InventoryError) as caught:
        read(groups)
    assert message in " ".join(str(caught.value).split())
