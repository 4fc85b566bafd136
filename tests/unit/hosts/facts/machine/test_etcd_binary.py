"""Which etcd binary the next start runs, and its version, in a temporary root directory with fake programs."""

import shutil
import subprocess
from pathlib import Path

import pytest

from requorum.hosts.changes import sandbox
from requorum.hosts.facts.machine import system as machine
from requorum.hosts.launchers.facts.process import IS_RUNNING
from requorum.hosts.launchers.facts.runtime import (
    ASIDE,
    ETCD,
    FIND,
    MANIFEST,
    NO_TOOLS,
    PARKED,
    SYSTEMD_PATH,
    TOOL,
    TOOLS,
    TOOLS_IMAGE,
)

pytestmark = pytest.mark.always

CONTAINER = "/etc/systemd/system/etcd_container.service"
UNIT = "/usr/bin/etcd"
OTHER = "/usr/local/bin/etcd"
ARGV = "{{ path={0} ; argv[]={1} ; ignore_errors=no ; start_time=[n/a] }}"
DOCKER = ARGV.format(
    "/usr/bin/docker", f"/usr/bin/docker run --rm -v /var/lib/etcd/:/var/lib/etcd/:z --entrypoint={UNIT} IMAGE"
)


class Host:
    """A fake host that sees no process of the real machine. `path` lists the directories in its PATH."""

    def __init__(self, root: Path) -> None:
        self.root, self.path, self.shown = root, ["/usr/local/bin", "/usr/bin"], ""
        self.log = "etcdmain: etcd Version: 3.2.26"
        self.put("/proc/1/comm", "systemd\n")
        (root / "tools").mkdir()
        for tool in ("cat", "grep", "sed", "tail"):  # but not an etcd that the real machine may have
            (root / "tools" / tool).symlink_to(str(shutil.which(tool)))

    def _at(self, path: str) -> str:
        return f"{self.root}{path}"

    def put(self, path: str, text: str, mode: int = 0o644) -> None:
        at = self.root / path.lstrip("/")
        at.parent.mkdir(parents=True, exist_ok=True)
        at.write_text(text)
        at.chmod(mode)

    def program(self, path: str, version: str) -> None:
        name = path.rpartition("/")[2]
        output = f"{name} version" if name in ("etcdctl", "etcdutl") else "etcd Version"
        self.put(path, f"#!/bin/bash\nprintf '%s\\n' '{output}: {version}' 'Git SHA: Not provided'\n", 0o755)

    def lives(self, version: str, *, apart: bool = True) -> None:
        """Add an etcd process, in a container (`apart`) or on the host."""
        self.put("/proc/7/comm", "etcd\n")
        if apart:
            self.program("/proc/7/root/usr/bin/etcd", version)
            self.program("/proc/7/root/usr/bin/etcdctl", version)
        else:
            (self.root / "proc/7/root").symlink_to(self.root)

    def run(self, script: str, *before: str) -> subprocess.CompletedProcess[str]:
        script = script.replace(f"={SYSTEMD_PATH}", f"={':'.join(map(self._at, SYSTEMD_PATH.split(':')))}")
        for path in ("/etc/", "/var/lib/requorum", "/proc/[0-9]*/comm"):
            script = script.replace(path, self._at(path))
        script = script.replace('root" -ef /', f'root" -ef {self.root}')
        shown = self.shown.replace("/usr/", f"{self.root}/usr/").replace("/opt/", f"{self.root}/opt/")
        functions = f"systemctl() {{ [ -z '{shown}' ] || printf '%s\\n' 'ExecStart={shown}'; }}\n"
        path = ":".join(map(self._at, [*self.path, "/tools"]))
        return subprocess.run(
            ["/bin/bash"], input="\n".join([*before, functions, script]), text=True, capture_output=True, check=False,
            env={"PATH": path},
        )  # fmt: skip

    @property
    def binary(self) -> str:
        return self.run(f"{FIND}{TOOL}{ETCD}\netcd_binary").stdout.strip().replace(str(self.root), "")

    @property
    def versions(self) -> dict[str, str]:
        """The versions that the survey reads."""
        of_log = f'etcd_log() {{ echo "{self.log}"; }}'
        shown = "find_runtime\nshown=$'\\n'$(systemctl)\n"
        output = self.run(f"{FIND}{TOOL}{ETCD}\n{of_log}\n{shown}{machine._VERSIONS}")
        assert output.stderr == ""
        return dict(line.split("=") for line in output.stdout.split())

    def tried(self, version: str) -> subprocess.CompletedProcess[str]:
        return self.run(f"{TOOL}{sandbox.SAME}\nsame_etcd {version}")


@pytest.fixture
def host(tmp_path: Path) -> Host:
    found = Host(tmp_path)
    found.program(OTHER, "3.5.16")
    return found


@pytest.mark.parametrize(
    ("binary", "argv"),
    [
        (UNIT, UNIT),
        (UNIT, f'/bin/bash -c "GOMAXPROCS=$(nproc) {UNIT} --name=\\"${{ETCD_NAME}}\\" --data-dir=/var/lib/etcd"'),
        ("/usr/sbin/etcd-3.4.23", "/usr/sbin/etcd-3.4.23"),
        ("/opt/etcd-v3.4.23-linux-amd64/etcd", "/opt/etcd-v3.4.23-linux-amd64/etcd --name a"),
    ],
)
def test_service_uses_the_binary_of_its_unit(host: Host, binary: str, argv: str) -> None:
    """Another etcd comes first in PATH."""
    host.program(binary, "3.4.23")
    host.shown = ARGV.format(argv.split()[0], argv)
    assert host.binary == binary
    assert host.versions["etcd"] == "3.4.23"
    assert host.tried("3.4.23").stdout.strip().endswith(binary)


def test_etcdutl_has_a_version_if_it_is_installed(host: Host) -> None:
    assert "etcdutl" not in host.versions
    host.program("/usr/bin/etcdutl", "3.5.30")
    assert host.versions["etcdutl"] == "3.5.30"


def test_shell_in_the_unit_uses_the_path_of_systemd(host: Host) -> None:
    host.program("/opt/bin/etcd", "3.3.25")
    host.path = ["/opt/bin"]
    host.shown = ARGV.format("/bin/sh", '/bin/sh -c "exec etcd"')
    assert host.binary == OTHER


def test_without_a_unit_any_etcd_is_used(host: Host) -> None:
    host.program("/opt/bin/etcd", "3.3.25")
    host.path = ["/opt/bin"]
    assert host.binary == "/opt/bin/etcd"


@pytest.mark.parametrize("kind", ["container", "static-pod", "etcd.service"])
@pytest.mark.parametrize("from_", ["extracted", "living"])
def test_image_runtime_uses_the_binary_of_the_image(host: Host, kind: str, from_: str) -> None:
    """The host has others in its PATH, including the `/usr/bin/etcd` that `--entrypoint` names."""
    host.program(UNIT, "3.3.25")
    of_image(host, kind)
    if from_ == "extracted":
        extracted(host)
    else:
        host.lives("3.4.23")
    assert host.binary == {"extracted": f"{TOOLS}/etcd", "living": "/proc/7/root/usr/bin/etcd"}[from_]
    assert host.versions["etcd"] == "3.4.23"
    assert host.tried("3.4.23").returncode == 0


def extracted(host: Host, image: str = "IMAGE") -> None:
    host.program(f"{TOOLS}/etcd", "3.4.23")
    host.put(TOOLS_IMAGE, f"{image}\n")


def of_image(host: Host, kind: str) -> None:
    if kind == "static-pod":
        host.put(MANIFEST, "    image: IMAGE\n")
    else:
        host.shown = DOCKER
        if kind == "container":
            host.put(CONTAINER, "")


@pytest.mark.parametrize("kind", ["container", "static-pod", "etcd.service"])
@pytest.mark.parametrize("lives", [True, False])
def test_etcd_process_of_the_host_is_not_the_images(host: Host, kind: str, lives: bool) -> None:
    """The survey's own `etcd --version` is such a process. Without a running container, the log gives the version."""
    of_image(host, kind)
    if lives:
        host.lives("", apart=False)
    assert host.binary == ""
    assert host.versions["etcd"] == "3.2.26"


def test_versions_on_a_host_without_binaries(host: Host) -> None:
    (host.root / OTHER.lstrip("/")).unlink()
    assert host.versions == {"etcd": "", "etcd_from": "", "etcdctl": ""}
    of_image(host, "container")
    assert host.versions == {"etcd": "3.2.26", "etcd_from": "assumed", "etcdctl": "3.2.26"}
    host.program("/usr/bin/etcdctl", "3.5.16")  # The image's etcdctl is preferred to the host's.
    assert host.versions == {"etcd": "3.2.26", "etcd_from": "assumed", "etcdctl": "3.2.26"}


@pytest.mark.parametrize("kind", ["container", "static-pod", "etcd.service"])
@pytest.mark.parametrize("when", ["before its etcd is asked", "before its etcdctl is asked"])
def test_container_exits_while_its_versions_are_read(host: Host, kind: str, when: str) -> None:
    """An emptied member crash-loops. Its etcdctl may vanish before it runs, which must not get the host refused."""
    of_image(host, kind)
    host.lives("3.4.23")
    host.log = "etcdmain: etcd Version: 3.4.23"
    says = "" if when == "before its etcd is asked" else "echo etcd Version: 3.4.23"
    host.put("/proc/7/root/usr/bin/etcd", f"#!/bin/bash\n{says}\n{shutil.which('rm')} -r {host.root}/proc/7\n", 0o755)
    assert host.versions == {"etcd": "3.4.23", "etcd_from": "assumed", "etcdctl": "3.4.23"}


@pytest.mark.parametrize("image_lacks_it", [True, False])
def test_missing_or_broken_etcdctl_has_no_version(host: Host, image_lacks_it: bool) -> None:
    of_image(host, "static-pod")
    host.lives("3.4.23")
    if image_lacks_it:
        (host.root / "proc/7/root/usr/bin/etcdctl").unlink()
    else:
        host.put("/usr/bin/etcdctl", "#!/bin/bash\nexit 1\n", 0o755)
    assert host.versions == {"etcd": "3.4.23", "etcd_from": "", "etcdctl": ""}


@pytest.mark.parametrize("kind", ["container", "static-pod", "etcd.service"])
def test_host_binary_counts_only_after_extraction_has_failed(host: Host, kind: str) -> None:
    """With no container and an empty log (master-logs exits 0), it would be mistaken for the member's."""
    of_image(host, kind)
    host.log = ""
    assert host.versions == {"etcd": "", "etcd_from": "assumed", "etcdctl": ""}
    host.put(NO_TOOLS, "7")
    assert host.versions == {"etcd": "3.5.16", "etcd_from": "host", "etcdctl": ""}
    read = machine.parse_versions(host.run(machine.VERSIONS_COMMAND).stdout, known())
    assert (read.etcd_version, read.uses_host_binary, known().uses_host_binary) == ("3.5.16", True, False)


@pytest.mark.parametrize("at", [MANIFEST, PARKED])
@pytest.mark.parametrize(
    ("text", "same"),
    [
        ("    image: q.io/etcd:3.4\n", True),
        ('{"image":"q.io/etcd:3.4","name":"etcd"}', True),
        ("containers: [{image: 'q.io/etcd:3.4', name: etcd}]\n", True),
        ("    image: q.io/etcd:3.4.30\n", False),
        ("    # image: q.io/etcd:3.4\n    image: r.io/etcd:3.4\n", False),
        ("    image: r.io/etcd:3.4  # not q.io/etcd:3.4\n", False),
    ],
)
def test_tools_extracted_from_another_image_are_ignored(host: Host, at: str, text: str, same: bool) -> None:
    """After the operator corrects the image in the manifest, the old image's version must not block the recovery."""
    extracted(host, "q.io/etcd:3.4")
    host.put(at, text)
    host.log = ""
    assert (host.binary, host.versions["etcd"]) == ((f"{TOOLS}/etcd", "3.4.23") if same else ("", ""))


def test_old_manifest_set_aside_is_ignored(host: Host) -> None:
    extracted(host)
    host.put(PARKED, "image: NEW\n")
    host.put(ASIDE, "image: IMAGE\n")
    assert host.binary == ""


@pytest.mark.parametrize(("image", "same"), [("IMAGE", True), ("IMAG", False), ("", True)])
def test_tools_extracted_from_another_container_image_are_ignored(host: Host, image: str, same: bool) -> None:
    """If a script starts the container, its image is unknown and may be the same."""
    of_image(host, "container")
    extracted(host, image)
    assert host.binary == (f"{TOOLS}/etcd" if same else "")


def test_versions_command_runs_on_its_own(host: Host) -> None:
    """A step runs it right after extracting the tools."""
    of_image(host, "static-pod")
    extracted(host)
    host.program(f"{TOOLS}/etcdctl", "3.4.23")
    output = host.run(machine.VERSIONS_COMMAND)
    found = machine.parse_versions(output.stdout, known())
    assert (output.stderr, found.etcd_version, found.etcdctl_version) == ("", "3.4.23", "3.4.23")
    with pytest.raises(ValueError, match="expected the versions of etcd and etcdctl"):
        machine.parse_versions("", known())


def known() -> machine.Machine:
    return machine.Machine(0, "a", "", "", 0.0, frozenset(), "", "", 0, 0, True, (), False, 0)


def test_sandbox_refuses_another_version_than_the_surveyed_one(host: Host) -> None:
    host.program(UNIT, "3.4.23")
    host.shown = ARGV.format(UNIT, UNIT)
    output = host.tried("3.4.30")
    assert (output.returncode, output.stdout) == (1, "")
    for expected in (
        "must be tested with etcd 3.4.30",
        f"{UNIT}, version 3.4.23.",
        "Rerun.",
    ):
        assert expected in output.stderr


def test_sandbox_falls_back_to_a_host_binary_of_the_same_version(host: Host) -> None:
    of_image(host, "container")
    assert host.tried("3.5.16").stdout.strip().endswith(OTHER)
    assert f"{OTHER}, version 3.5.16." in host.tried("3.4.23").stderr
    host.lives("")  # the image's etcd does not run on this host
    assert host.tried("3.5.16").stdout.strip().endswith(OTHER)
    assert (
        f"/proc/7/root/usr/bin/etcd, version unknown and {host.root}{OTHER}, version 3.5.16."
        in host.tried("3.4.23").stderr
    )
    (host.root / "proc/7/comm").unlink()
    (host.root / OTHER.lstrip("/")).unlink()
    assert "Found: none." in host.tried("3.4.23").stderr


@pytest.mark.parametrize(
    ("cmdline", "lives"),
    [
        ("etcd\0--version\0", "1"),
        ("etcd\0gateway\0start\0", "1"),
        ("etcd\0grpc-proxy\0start\0", "1"),
        ("etcd\0", "0"),
        ("etcd\0--name\0gateway\0", "0"),
        ("", "0"),
        (None, "0"),
    ],
)
def test_version_query_or_proxy_is_not_a_running_member(host: Host, cmdline: str | None, lives: str) -> None:
    """One job of the survey runs `etcd --version` while another looks for the member's process."""
    host.put("/proc/7/comm", "etcd\n")
    if cmdline is not None:
        host.put("/proc/7/cmdline", cmdline)
    output = host.run(f"{IS_RUNNING}\netcd_lives; echo $?")
    assert (output.stdout.strip(), output.stderr) == (lives, "")
