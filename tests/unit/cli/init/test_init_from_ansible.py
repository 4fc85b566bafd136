"""`--from-ansible` without contacting a host. Groups and variables are compared with ansible-core's."""

import json
import os
import random
from pathlib import Path

import pytest
import yaml

from requorum.cli.init.ansible import login
from requorum.cli.init.ansible.source import Resolver, read_source
from tests.ansible_core import Ansible
from tests.unit.cli.init.ansible_samples import CLUSTER, INI, OPENSHIFT, VAULTED, convert, logins
from tests.unit.cli.init.conftest import Init, write
from tests.unit.remote.loopback_sshd import keygen

YAML = """\
all:
  vars: {ansible_user: ops, since: 2020-13-45, raw: !unsafe "{{"}
  children:
    web: {hosts: w}
    etcd:
      hosts:
        a:2201: &root {ansible_host: 192.0.2.1, ansible_user: root}
        b: {<<: *root, ansible_ssh_host: "2001:db8::2", ansible_port: "2202", ansible_become: true}
      children:
        control:
          hosts:
            e[1:2].example.com:
"""


@pytest.mark.parametrize(
    "files",
    [
        {"hosts.ini": INI},
        {"hosts": INI},
        {"hosts": "\ufeff" + INI.replace("\n", "\r\n")},
        {"h.yml": YAML},
        {"hosts": YAML},
    ],
)
def test_hosts_and_logins(init: Init, files: dict[str, str]) -> None:
    inventory = convert(init, files).inventory
    assert logins(inventory) == {
        "a": ("192.0.2.1", "root", 2201, False),
        "b": ("2001:db8::2", "root", 2202, True),
        "e1.example.com": ("e1.example.com", "ops", None, True),
        "e2.example.com": ("e2.example.com", "ops", None, True),
    }
    assert (inventory.masters, inventory.ansible_inventory) == ((), None)


@pytest.mark.parametrize("codec", ["utf-16", "latin-1"])
def test_a_source_is_read_rightly_or_refused(init: Init, codec: str) -> None:
    Path("hosts").write_bytes(f"# Zürich\n{INI}".encode(codec))
    done = init("--from-ansible", "hosts", "--no-connect")
    if codec == "utf-16":
        assert logins(done.inventory)["a"] == ("192.0.2.1", "root", 2201, False)
    else:
        assert "hosts cannot be read: line 1 has a byte that is not UTF-8; save the file as UTF-8." in done.output


def random_files(chance: random.Random) -> dict[str, str]:
    """Return an inventory with nested groups, in which every level of precedence competes for three variables."""

    def variables(origin: str) -> dict[str, object]:
        return {name: origin for name in ("x", "y", "z") if chance.random() < 0.25}

    groups, hosts = chance.sample(["etcd", "a", "b", "c", "d"], 5), ["h1", "h2", "h3:2222", "h3"]
    data = {"all": {"hosts": {"h1": {}, "alone": {}}, "children": {}, "vars": variables("all")}}
    for at, name in enumerate(groups):
        data[name] = {
            "hosts": {host: variables(f"line_{name}") for host in chance.sample(hosts, chance.randint(0, 2))},
            "children": {child: None for child in groups[at + 1 :] if chance.random() < 0.35},
            "vars": variables(name) | ({"ansible_group_priority": 5} if chance.random() < 0.2 else {}),
        }
    ini = ""
    for name, group in data.items():
        lines = [" ".join([host, *(f"{k}={v}" for k, v in own.items())]) for host, own in group["hosts"].items()]
        lines += [f"[{name}:children]", *group["children"], f"[{name}:vars]"]
        ini += "\n".join([f"[{name}]", *lines, *(f"{k}={v}" for k, v in group["vars"].items()), ""])
    formats = [{"hosts.ini": ini}, {"hosts.yml": yaml.safe_dump(data)}, {"hosts.json": json.dumps(data, indent="\t")}]
    files = {f"inventory/{name}": text for name, text in chance.choice(formats).items()}
    entities = [*(f"group_vars/{name}" for name in [*data, "ungrouped"]), "host_vars/h1", "host_vars/h3"]
    for entity in [*entities, *(f"inventory/{one}" for one in entities)]:
        endings = chance.choice(
            [[], [], [], [], [], [""], [".yaml", ".yml"], ["/2.yml", "/1", "/sub/3.json", "/x.bak", ".yml"]]
        )
        files |= {entity + end: json.dumps(variables(entity + end)) for end in endings}
    return files


@pytest.mark.parametrize("seed", range(40))
def test_groups_and_precedence_are_those_of_ansible(seed: int, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("ansible.parsing.dataloader.DataLoader.get_basedir", lambda _: os.getcwd())  # "." is cached
    files = random_files(random.Random(seed))
    write(files)
    path = Path(next(iter(files))).absolute()
    theirs, source = Ansible(path), read_source(path)
    assert source.hosts.keys() == theirs.variables.keys()
    assert sorted(source.hosts_of("etcd")) == sorted(theirs.groups["etcd"])
    for host, expected in theirs.variables.items():
        ours = Resolver(source).variables(host)
        for name in ("x", "y", "z", "ansible_port"):
            assert ours.get(name) == expected.get(name), (host, name)


def test_spellings_have_the_order_of_the_ssh_plugin() -> None:
    from ansible.plugins.connection import ssh

    options = yaml.safe_load(ssh.DOCUMENTATION)["options"]
    for option, ours in {
        "host": login.HOST,
        "remote_user": login.USER,
        "port": login.PORT,
        "private_key_file": login.KEY,
    }.items():
        assert tuple(one["name"] for one in options[option]["vars"] if one["name"].startswith("ansible_")) == ours


def test_passwords_are_neither_copied_nor_shown(init: Init) -> None:
    files = {
        "hosts": "[etcd]\na ansible_ssh_pass=CANARY ansible_ssh_common_args='-o ProxyCommand=\"sshpass -p CANARY\"'\n",
        "group_vars/etcd.yml": f"ansible_become_password: {VAULTED}",
        "group_vars/all/vault.yml": "$ANSIBLE_VAULT;1.1;AES256\nCANARY\n",
        "host_vars/a.yml": "ansible_password: *CANARY\n",
    }
    done = convert(init, files)
    assert "CANARY" not in done.output + done.inventory.path.read_text()
    for phrase in ("vault.yml is encrypted", "host_vars/a.yml:1", "ProxyJump"):
        assert phrase in done.output
    assert done.output.endswith("requorum plan -i requorum.yaml --ask-pass --ask-become-pass")


def test_templates_and_vault_values_are_reported_and_hide_lower_values(init: Init) -> None:
    files = {
        "hosts": "[etcd]\na ansible_host='{{ ip }}'\nb ansible_port=ssh\n[etcd:vars]\nansible_user=overridden\n",
        "group_vars/etcd": f"ansible_user: {VAULTED}",
    }
    done = convert(init, files)
    assert logins(done.inventory) == {"a": ("a", None, None, False), "b": ("b", None, None, False)}
    for phrase in (
        "a: ansible_host is a Jinja template",
        "ansible_user is encrypted",
        "b: ansible_port is not a number",
    ):
        assert phrase in done.output
        assert phrase in done.inventory.path.read_text()
    assert "Edit the file" in done.output


def test_key_files(init: Init) -> None:
    key = keygen(Path("key")).absolute()
    text = "[etcd]\na ansible_ssh_private_key_file=key\nb ansible_private_key_file=/missing/key\n"
    done = convert(init, {"inventory/hosts": text})
    assert [host.ssh.identity_file for host in done.inventory.etcd.hosts] == [key, None]
    assert "nothing at /missing/key" in done.output


def test_options_override_variables_which_override_ansible_cfg(init: Init) -> None:
    key, other = keygen(Path("key")).absolute(), keygen(Path("other")).absolute()
    files = {
        "hosts": "[etcd]\na\nb ansible_user=root ansible_become=false\n",
        "ansible.cfg": "[defaults]\nremote_user = ops\nprivate_key_file = key\n[privilege_escalation]\nbecome = True\n",
    }
    found = [(h.ssh.user, h.ssh.identity_file, h.ssh.sudo) for h in convert(init, files).inventory.etcd.hosts]
    assert found == [("ops", key, True), ("root", key, False)]
    os.remove("requorum.yaml")
    hosts = convert(init, files, "-u", "me", "--identity-file", "other").inventory.etcd.hosts
    assert {(host.ssh.user, host.ssh.identity_file) for host in hosts} == {("me", other)}


@pytest.mark.parametrize(
    ("text", "masters", "clients"),
    [
        (CLUSTER, (), ()),
        (OPENSHIFT, ("e1", "e2", "m"), ("m",)),
        (OPENSHIFT + "[OSEv3:vars]\nopenshift_use_flannel=true\n", ("e1", "e2", "m"), ("m", "n")),
    ],
)
def test_masters_and_nodes_come_only_from_openshift_ansible(init: Init, text: str, masters, clients) -> None:
    inventory = convert(init, {"hosts": text}).inventory
    assert (inventory.master_names, inventory.client_host_names) == (masters, clients)


def test_suggested_ansible_inventory_works_when_uncommented(init: Init) -> None:
    done = convert(init, {"hosts": CLUSTER})
    path = done.inventory.path
    path.write_text(path.read_text().replace("# ansible_inventory:", "ansible_inventory:"))
    assert done.inventory.ansible_inventory == Path("hosts").absolute()


def test_other_group_and_hosts_named_by_address(init: Init) -> None:
    done = convert(init, {"hosts": "[db]\n192.0.2.1\n[2001:db8::2]:2222\n2001:db8::3\n"}, "--group", "db")
    found = [(host.address, host.ssh.port) for host in done.inventory.etcd.hosts]
    assert found == [("192.0.2.1", None), ("2001:db8::2", 2222), ("2001:db8::3", None)]
    assert "ansible_inventory" not in done.inventory.path.read_text()


BOMB = "a0: &a0 {hosts: {h: }}\n" + "".join(
    f"a{n + 1}: &a{n + 1} {{children: {{x{n}: *a{n}, y{n}: *a{n}}}}}\n" for n in range(30)
)


@pytest.mark.parametrize(
    ("name", "text", "says"),
    [
        ("hosts", "[web]\nw\n[etcd_cluster]\na\n", "--group NAME. These have hosts: etcd_cluster, all, web"),
        ("hosts", "[etcd]\n[web]\nw\n", "is empty"),
        ("hosts", "", "lists no hosts"),
        ("hosts", "[etcd]\na ansible_password=two CANARY\n", "hosts:2: expected name=value"),
        ("hosts", "[etcd]\ne[3:1]\n", "runs backwards"),
        ("hosts", "[etcd]\ne[1:1001]\n", "limit of 1,000"),
        ("hosts", "[etcd:children]\na\n[a:children]\netcd\n", "contains itself"),
        ("hosts", "[etcd]\na ansible_host=192.0.2.1\nb ansible_host=192.0.2.1\n", "a unique address"),
        ("hosts", "$ANSIBLE_VAULT;1.1;AES256\n00\n", "ansible-inventory -i hosts"),
        ("hosts", "#!/bin/sh\ntouch ran\n", "dynamic inventory"),
        ("aws.yml", "plugin: aws_ec2\n", "dynamic inventory"),
        ("hosts.yml", "etcd:\n  hosts: [a, b]\n", "expects a mapping"),
        ("hosts.yml", "etcd:\n  hosts: {a\n", "expected YAML"),
        ("hosts", "etcd:\n  hosts: {a\n", "expected YAML"),
        ("prod.yml", "cluster: prod\netcd: {hosts: {a: {}}}\n", "already a Requorum inventory"),
        pytest.param("hosts.yml", BOMB, "limit of", id="aliases"),
        pytest.param("hosts", BOMB, "limit of", id="aliases-no-suffix"),
    ],
)
def test_unusable_source_writes_nothing(init: Init, name: str, text: str, says: str) -> None:
    done = convert(init, {name: text})
    assert (done.exit, os.listdir()) == (4, [name])
    assert says in done.output
    assert "CANARY" not in done.output


@pytest.mark.parametrize(("name", "says"), [("missing", "No such file"), (".", "is a directory")])
def test_source_that_is_no_file(init: Init, name: str, says: str) -> None:
    done = init("--from-ansible", name)
    assert done.exit == 4
    assert says in done.output


@pytest.mark.parametrize(
    ("bastion", "routes", "note"),
    [
        ("[bastion]\nbastion ansible_host=192.0.2.9 ansible_user=jump", ["jump@192.0.2.9"] * 2, "jump@192.0.2.9"),
        ("[all]\nbastion ansible_host=2001:db8::9 ansible_port=23", ["ops@[2001:db8::9]:23"] * 2, "the bastion"),
        ("[bastion]\ngate1\ngate2", ["ops@gate1"] * 2, "first of the 2"),
        ("[bastion]\na", [None, "ops@a"], "the bastion"),
        ("[bastion]\ngate ansible_host='{{ ip }}'", [None, None], "gate is unknown"),
        ("[bastion]", [None, None], "requorum plan"),
    ],
)
def test_the_bastion_becomes_the_jump_host(init: Init, bastion: str, routes: list[str | None], note: str) -> None:
    done = convert(init, {"hosts": f"[etcd]\na\nb\n{bastion}\n"}, "--user", "ops")
    assert [host.ssh.jump_host for host in done.inventory.etcd.hosts] == routes
    assert note in done.output


@pytest.mark.parametrize("group", ["kube_control_plane", "kube-master"])
def test_kubesprays_control_plane_is_listed_as_masters(init: Init, group: str) -> None:
    text = f"[etcd]\ne1\ne2\n[{group}]\ne1\ncp ansible_host=192.0.2.9\n[kube_node]\nworker\n"
    inventory = convert(init, {"hosts.ini": text}).inventory
    assert inventory.master_names == ("e1", "cp")
    assert [(host.name, host.address) for host in inventory.client_hosts] == [("cp", "192.0.2.9")]
