"""etcd beside its application in a Compose project, without a published port. The container's own etcdctl judges."""

import re
import shlex
import shutil
import textwrap
from dataclasses import dataclass
from pathlib import Path

import pytest
import yaml

from lab import Lab, images, layouts, machine
from lab.statefulset import images as bitnami_images
from requorum.hosts.launchers.facts.compose_members import GUIDE
from tests.real_etcd import etcd_versions
from tests.rehearsal.conftest import Labs
from tests.rehearsal.helpers.consoles import Console
from tests.rehearsal.helpers.hazards import put
from tests.rehearsal.helpers.init_runs import requorum
from tests.rehearsal.helpers.runbook_runs import PROJECT

HOST = "etcd-0"
DIRECTORY = "/srv/shop"
PASSWORD = "a-password-of-root"
BITNAMI = "lab.invalid/bitnami/etcd:fake"
APPLICATION = {"image": images.IDLE, "container_name": "app", "stop_signal": "SIGKILL"}
PLAIN = {
    "image": images.ETCD,
    "command": "etcd -advertise-client-urls=http://etcd:2379 -listen-client-urls http://0.0.0.0:2379 --data-dir /kv",
    "environment": {"ETCD_QUOTA_BACKEND_BYTES": "4000000"},
    "volumes": ["./data:/kv"],
}


@dataclass
class Shop:
    """The project on the lab's host, and an operator's directory on the control node."""

    lab: Lab
    directory: Path
    etcdctl: str = "docker exec -i etcd1 etcdctl"
    keys: str = ""
    application_pid: str = ""

    def shell(self, script: str) -> str:
        return self.lab.run(HOST, f"set -e; cd {DIRECTORY}\n{script}", timeout=180).stdout

    def wait_for(self, condition: str) -> None:
        self.shell(f"until {condition}; do [ $SECONDS -lt 120 ]; sleep 0.2; done")

    def wait_until_serving(self) -> None:
        is_final = "grep -qx etcd /proc/$(docker inspect -f '{{.State.Pid}}' etcd1)/comm"
        self.wait_for(f"{is_final} && {self.etcdctl} get x")

    def start(self, **members: dict) -> None:
        services = {name: {"container_name": name, **service} for name, service in members.items()}
        project = {"services": {**services, "app": APPLICATION}, "volumes": {"data": None}}
        put(self.lab, HOST, f"{DIRECTORY}/compose.yaml", yaml.safe_dump(project))
        self.shell("docker compose up -d")
        self.wait_until_serving()
        self.shell(f"for i in 1 2 3; do {self.etcdctl} put /app/$i value-$i; done")
        self.keys = self.shell(f"{self.etcdctl} get --prefix /app/")
        self.application_pid = self.shell("docker inspect -f '{{.State.Pid}}' app")

    def run(self, arguments: str, exit: int = 0) -> str:
        done = requorum(self.directory, *shlex.split(arguments))
        assert done.returncode == exit, done.stdout
        return done.stdout

    def init(self, exit: int = 0) -> str:
        keys = f"--identity-file {self.lab.secrets}/id_ed25519 --known-hosts {self.lab.secrets}/known_hosts"
        return self.run(f"init --from-host root@{self.lab.host(HOST).address} {keys} -o shop.yaml", exit)

    def back_up(self) -> Path:
        self.run("backup -i shop.yaml --to backups")
        [manifest] = self.directory.glob("backups/*/manifest.json")
        return manifest.parent

    def recover(self, options: str = "") -> None:
        self.run(f"recover -i shop.yaml --confirm shop {options}")
        self.assert_whole()

    def assert_whole(self) -> None:
        assert self.shell(f"{self.etcdctl} get --prefix /app/") == self.keys
        assert self.shell(f"{self.etcdctl} put /after x") == "OK\n"
        assert self.shell("docker inspect -f '{{.State.Pid}}' app") == self.application_pid

    def lose_quorum(self) -> None:
        """Add a second member that never starts."""
        self.shell(f"{self.etcdctl} member add second --peer-urls http://127.0.0.1:9")
        self.wait_for(f"! {self.etcdctl} --command-timeout 1s get x")

    def damage_database(self, data_dir: str) -> None:
        zero = f"dd if=/dev/zero of={data_dir}/member/snap/db bs=4096 count=2 conv=notrunc"
        self.shell(f"docker kill etcd1; {zero}; docker start etcd1")


@pytest.fixture
def shop(labs: Labs, tmp_path: Path) -> Shop:
    lab = labs(topology="compose", members=1)
    lab.run(HOST, f"cd {layouts.PROJECT} && docker compose down -v && rm -r {layouts.PROJECT}", timeout=60)
    return Shop(lab, tmp_path)


def on_control_node(lab: Lab, path: str) -> Path:
    return Path(f"/proc/{machine.init_pid(lab.record, lab.host(HOST))}/root{path}")


def test_each_repair_works_without_a_published_port(shop: Shop) -> None:
    shop.start(etcd1=PLAIN)
    shop.init()
    shop.run("check -i shop.yaml")

    shop.shell(f"{shop.etcdctl} del --prefix /app/")
    shop.recover("--undelete /app/ --from-revision 4")

    shop.damage_database("data")
    shop.recover()

    shop.wait_for(f"! printf %0500000d 0 | {shop.etcdctl} put /large")
    shop.recover()

    shop.shell("sed -i 's/command: etcd/& --force-new-cluster/' compose.yaml; docker compose up -d etcd1")
    shop.wait_until_serving()
    shop.recover()
    assert "force-new-cluster" not in shop.shell("docker inspect etcd1")

    shop.lose_quorum()
    shop.recover()


def test_member_with_tls_is_restored_from_its_own_host(shop: Shop) -> None:
    """On the host, the certificate's name leads to an address at which etcd does not listen."""
    variables = {
        "ETCD_DATA_DIR": "/kv",
        "ETCD_LISTEN_CLIENT_URLS": "https://0.0.0.0:2379",
        "ETCD_ADVERTISE_CLIENT_URLS": f"https://{shop.lab.host(HOST).name}:2379",
        "ETCD_CERT_FILE": "/certs/peer.crt",
        "ETCD_KEY_FILE": "/certs/peer.key",
        "ETCD_TRUSTED_CA_FILE": "/certs/ca.crt",
    }
    shop.etcdctl += " --endpoints https://127.0.0.1:2379 --insecure-skip-tls-verify"
    shop.etcdctl += " --cert /certs/peer.crt --key /certs/peer.key"
    volumes = ["./data:/kv", f"{layouts.ENGINE_TLS}:/certs:ro"]
    shop.start(etcd1={"image": images.ETCD, "environment": variables, "volumes": volumes})

    console = Console(shop.lab, HOST)
    console.run("init --local -o shop.yaml")
    console.run("check -i shop.yaml")
    console.run("backup -i shop.yaml --to backups")
    restore = "recover -i shop.yaml --confirm shop --restore $(dirname backups/*/manifest.json)"

    console.run(f"{restore} --accept-loss", kill_after="StopService")
    console.run("abort -i shop.yaml --confirm shop")
    shop.wait_until_serving()
    shop.assert_whole()

    shop.shell("docker kill etcd1; rm -r data")
    console.run(restore)
    shop.assert_whole()


def test_single_member_of_a_fake_of_bitnamis_image(shop: Shop, monkeypatch: pytest.MonkeyPatch) -> None:
    archive = on_control_node(shop.lab, "/root/bitnami.tar")
    bitnami_images.write_archive(shop.lab, archive, BITNAMI, bitnami_images.fake_scripts("bitnami-old"))
    shop.lab.run(HOST, "docker load -i /root/bitnami.tar", timeout=120)
    variable = f"ETCD_ROOT_PASSWORD={PASSWORD}"
    shop.etcdctl += f" --user root:{PASSWORD}"
    shop.start(etcd1={"image": BITNAMI, "environment": [variable], "volumes": ["data:/bitnami/etcd"]})
    data_dir = "/var/lib/docker/volumes/shop_data/_data/data"

    shop.init()
    inventory = shop.directory / "shop.yaml"
    login = "\netcd:\n  auth: {user: root, password_env: ETCD_ROOT_PASSWORD}"
    inventory.write_text(inventory.read_text().replace("\netcd:", login))
    monkeypatch.setenv("ETCD_ROOT_PASSWORD", PASSWORD)
    backup = shop.back_up()

    shop.lose_quorum()
    shop.recover()

    shop.shell(f"docker kill etcd1; rm -r {data_dir}")
    shop.recover(f"--restore {backup}")

    shop.shell("docker compose up -d --force-recreate etcd1")
    shop.wait_until_serving()
    shop.assert_whole()
    assert not any(PASSWORD in journal.read_text() for journal in shop.directory.rglob("journal.jsonl"))


def test_printed_commands_and_the_guide_recover_three_members_in_one_project(shop: Shop) -> None:
    """As in Bitnami's image, etcd does not run as root. The data of the first member is only in its container."""
    shop.lab.run(
        HOST,
        "install -d -o 1001 /root/layer/etcd-data && "
        f"docker create --name base {images.ETCD} && docker cp -a /root/layer/etcd-data base:/ && "
        "docker commit -c 'USER 1001' base etcd:user && docker rm base && "
        f"install -d -o 1001 {DIRECTORY}/etcd2 {DIRECTORY}/etcd3",
        timeout=120,
    )
    names = ("etcd1", "etcd2", "etcd3")
    cluster = ",".join(f"{name}=http://{name}:2380" for name in names)
    members = {}
    for name in names:
        command = (
            f"etcd --name {name} --data-dir /etcd-data --initial-cluster {cluster} "
            f"--listen-peer-urls http://0.0.0.0:2380 --initial-advertise-peer-urls http://{name}:2380"
        )
        members[name] = {"image": "etcd:user", "command": command, "volumes": [f"./{name}:/etcd-data"]}
    members["etcd1"]["volumes"] = ["./unused:/unused"]
    shop.start(**members)
    shop.shell("docker rm -f etcd2 etcd3; rm -r etcd[23]/member")

    refusal = shop.init(exit=1)
    assert "several-members-on-host" in refusal
    *on_host, salvage = re.findall(r"^ +((?:docker|mkdir|cp|\S+ -m requorum|requorum) .*)", refusal, re.MULTILINE)
    shop.shell("\n".join(on_host))
    project = on_control_node(shop.lab, DIRECTORY)
    shutil.copytree(project / "etcd-copies", shop.directory / "etcd-copies")
    arguments = f"{salvage.partition('requorum ')[2]} --etcd {etcd_versions.get('trixie').folder}/etcd"
    # One WAL of three cannot show that the others had nothing newer.
    shop.run(f"{arguments} --accept-loss")
    shutil.copy(shop.directory / "snapshot.db", project)

    shop.shell("sed -i s,./unused:/unused,./etcd1:/etcd-data, compose.yaml")
    guide = (PROJECT / GUIDE).read_text()
    *_, variables, restore = re.findall(r"```sh\n(.*?)```", guide, re.DOTALL)
    variables = variables.replace("owner=0", "owner=1001")
    commands = re.findall(r"Run `(token=.*?)` once", guide)
    for name in names:
        commands.append(textwrap.dedent(variables.replace("etcd1", name, 4) + restore))
    shop.shell("\n".join(commands))
    shop.shell("docker compose up -d")
    for name in names:
        shop.etcdctl = f"docker exec {name} etcdctl"
        shop.wait_until_serving()
        shop.assert_whole()
