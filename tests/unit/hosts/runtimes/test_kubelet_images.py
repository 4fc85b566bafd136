"""The programs of kubeadm's image are reached while no container runs. ctr and crictl are strict fakes here."""

import json
import shutil
from dataclasses import replace

import pytest

from requorum.hosts.facts.machine import system as machine
from requorum.hosts.launchers.facts import preamble
from requorum.hosts.launchers.facts.image_files import IMAGE_FILES, MOUNT_STEM
from requorum.hosts.launchers.facts.runtime import KUBELET, TOOLS
from requorum.hosts.runtimes.image_tools import ExtractTools
from tests.unit import builders as b
from tests.unit.hosts.facts.fake_systemd_host import FakeSystemdHost
from tests.unit.kubeadm_manifest import IMAGE, parsed
from tests.unit.local_shell import stand_in

BOUND = preamble.variables(parsed(), KUBELET)
FAKES = {
    "ctr": f"""case $* in
  '--namespace k8s.io images mount --snapshotter overlayfs {IMAGE} '*) [ -e pulled ] && cp -a image/. "$8" && touch mounted;;
  '--namespace k8s.io images unmount --snapshotter overlayfs --rm '*) rm -rf "$8/usr" mounted;;
  '--namespace k8s.io images list --quiet name=="{IMAGE}"') [ ! -e pulled ] || echo {IMAGE};;
  '--namespace k8s.io images pull --snapshotter overlayfs --hosts-dir '*'/certs.d {IMAGE}') echo ctr > pulled;;
  *) exit 64;;
esac""",
    "crictl": f"[ \"$*\" = 'pull {IMAGE}' ] && echo crictl > pulled",
}


@pytest.fixture
def host(tmp_path_factory: pytest.TempPathFactory) -> FakeSystemdHost:
    """A host without etcd's programs. The image's are 3.5.21, although its tag says 3.5.16."""
    host = FakeSystemdHost(tmp_path_factory.mktemp("host"))
    (folder := host.root / "image/usr/local/bin").mkdir(parents=True)
    for name, line in {"etcd": "etcd Version", "etcdctl": "etcdctl version", "etcdutl": "etcdutl version"}.items():
        stand_in(folder, name, f"echo '{line}: 3.5.21'")
    install(host)
    return host


def install(host: FakeSystemdHost, *names: str, is_pulled: bool = False) -> None:
    for name, script in FAKES.items():
        stand_in(host.root / "fakes", name, f"cd {host.root}\n{script if name in names else 'exit 127'}")
    if is_pulled:
        (host.root / "pulled").touch()


def run(host: FakeSystemdHost, script: str, *absent: str) -> str:
    """Run a script to which these programs, and Docker, seem not to be installed."""
    hide = f'type() {{ [[ " docker {" ".join(absent)} " != *" $2 "* ]] && builtin type "$@"; }}\nsystemctl() {{ :; }}\n'
    result = host.run(hide + script, BOUND)
    assert result.exit == 0, result.stderr
    return result.stdout


def leftovers(host: FakeSystemdHost) -> list[str]:
    return [path.name for path in (*host.root.glob("run/*"), *host.root.glob("mounted"))]


def test_survey_reads_the_versions_from_the_image_and_leaves_nothing(host: FakeSystemdHost) -> None:
    install(host, "ctr", is_pulled=True)
    found = machine.parse_versions(run(host, machine.VERSIONS_COMMAND), b.machine(0))
    assert found == replace(b.machine(0), etcd_version="3.5.21", etcdctl_version="3.5.21", etcdutl_version="3.5.21")
    assert (leftovers(host), (host.root / "var").exists()) == ([], False)


@pytest.mark.parametrize(("version", "expected"), [("3.5.21", ""), ("3.6.5", "3.6.4")])
def test_hosts_etcdutl_is_used_only_if_the_images_etcdctl_cannot_restore(
    host: FakeSystemdHost, version: str, expected: str
) -> None:
    """The survey must find the same program as the steps do after the extraction."""
    install(host, "ctr", is_pulled=True)
    folder = host.root / "image/usr/local/bin"
    (folder / "etcdutl").unlink()
    stand_in(folder, "etcd", f"echo 'etcd Version: {version}'")
    stand_in(folder, "etcdctl", f"echo 'etcdctl version: {version}'")
    stand_in(host.root / "fakes", "etcdutl", "echo 'etcdutl version: 3.6.4'")
    surveyed = machine.parse_versions(run(host, machine.VERSIONS_COMMAND), b.machine(0))
    assert (surveyed.etcdutl_version, surveyed.tools_assumed) == (expected, False)
    run(host, ExtractTools("h", IMAGE).script())
    assert machine.parse_versions(run(host, machine.VERSIONS_COMMAND, "ctr"), b.machine(0)) == surveyed


def test_survey_pulls_nothing_and_takes_the_tag(host: FakeSystemdHost) -> None:
    install(host, "ctr", "crictl")
    found = machine.parse_versions(run(host, machine.VERSIONS_COMMAND), b.machine(0))
    assert (found.etcd_version, found.etcdctl_version, found.tools_assumed) == ("3.5.16", "3.5.16", True)
    assert (leftovers(host), (host.root / "pulled").exists()) == ([], False)


@pytest.mark.parametrize(
    ("programs", "pulled_by"),
    [(("ctr",), ""), (("ctr",), "ctr"), (("ctr", "crictl"), "crictl")],
)
def test_tools_are_extracted(host: FakeSystemdHost, programs: tuple[str, ...], pulled_by: str) -> None:
    install(host, *programs, is_pulled=not pulled_by)
    assert run(host, ExtractTools("h", IMAGE).script(), *(FAKES.keys() - programs)) == "requorum: done\n"
    extracted = sorted(path.name for path in (host.root / TOOLS.lstrip("/")).iterdir())
    assert (extracted, leftovers(host)) == (["etcd", "etcdctl", "etcdutl", "image"], [])
    assert (host.root / "pulled").read_text().strip() == pulled_by


def test_tools_are_read_from_the_layers_of_cri_o(host: FakeSystemdHost) -> None:
    """The upper layer replaces etcd by a link to a file of the lower one. Another image once had this name."""
    store = "/var/lib/containers/storage"
    images = [{"id": "1", "names-history": [IMAGE], "layer": "0f"}, {"id": "2", "names": [IMAGE], "layer": "b2"}]
    index = json.dumps(images, separators=(",", ":"))
    host.write({f"{store}/overlay-images/images.json": index, f"{store}/overlay/b2/lower": "l/A"})
    shutil.copytree(host.root / "image", host.root / store[1:] / "overlay/a1/diff")
    stand_in(host.root / store[1:] / "overlay/a1/diff/usr/local/bin", "etcd-new", "echo 'etcd Version: 3.5.22'")
    host.link(f"{store}/overlay/l/A", "../a1/diff")
    host.link(f"{store}/overlay/b2/diff/usr/local/bin/etcd", "etcd-new")
    found = machine.parse_versions(run(host, machine.VERSIONS_COMMAND, "ctr"), b.machine(0))
    assert (found.etcd_version, found.etcdctl_version) == ("3.5.22", "3.5.21")
    assert run(host, ExtractTools("h", IMAGE).script(), "ctr") == "requorum: done\n"


def test_mount_of_a_killed_survey_is_released(host: FakeSystemdHost) -> None:
    install(host, "ctr", is_pulled=True)
    host.process(8, "/", name="bash")
    for pid in (7, 8):
        shutil.copytree(host.root / "image", f"{host.root}{MOUNT_STEM}{pid}")
    run(host, machine.VERSIONS_COMMAND)
    assert leftovers(host) == ["requorum-image.8"]


def test_link_in_the_image_never_leads_to_the_hosts_program(host: FakeSystemdHost) -> None:
    host.link("/image/usr/bin/sh", "/bin/sh")
    host.link("/image/usr/bin/versioned", "/usr/local/bin/etcd")
    script = f"{IMAGE_FILES}program_in {host.root}/image sh; program_in {host.root}/image versioned"
    assert run(host, script) == "/image/usr/local/bin/etcd\n"


@pytest.mark.parametrize(
    ("written", "stored"),
    [
        (IMAGE, IMAGE),
        ("etcd", "docker.io/library/etcd:latest"),
        ("mirror/etcd:3.5.16-0", "docker.io/mirror/etcd:3.5.16-0"),
        ("registry:5000/k8s/etcd:3.5.16-0@sha256:ab", "registry:5000/k8s/etcd@sha256:ab"),
    ],
)
def test_image_names_are_completed_as_containerd_does(host: FakeSystemdHost, written: str, stored: str) -> None:
    assert run(host, f"{IMAGE_FILES}full_name {written}") == f"{stored}\n"
