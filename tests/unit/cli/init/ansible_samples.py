"""Ansible inventories, and their conversion."""

from requorum.inventory import Inventory
from tests.unit.cli.init.conftest import Done, Init, write

VAULTED = "!vault |\n  $ANSIBLE_VAULT;1.1;AES256\n  CANARY\n"


def convert(init: Init, files: dict[str, str], *arguments: str) -> Done:
    write(files)
    return init("--from-ansible", next(iter(files)), "--no-connect", *arguments)


def logins(inventory: Inventory) -> dict[str, tuple[object, ...]]:
    hosts = (*inventory.etcd.hosts, *inventory.client_hosts)
    return {host.name: (host.address, host.ssh.user, host.ssh.port, host.ssh.sudo) for host in hosts}


INI = """\
[all:vars]
ansible_user = "ops"
[control]
e[1:2].example.com
[etcd:children]
control
[etcd]
a:2201 ansible_host=192.0.2.1 ansible_user=root  # comment
b ansible_ssh_host=2001:db8::2 ansible_ssh_port='2202' ansible_ssh_user=root ansible_become=yes
[web]
w
"""

CLUSTER = "[etcd]\ne1\ne2\n[masters]\ne1\nalias ansible_host=e2\nm\n[nodes]\ne1\nm\nn\n"
OPENSHIFT = CLUSTER + "[OSEv3:children]\nmasters\nnodes\netcd\n"
