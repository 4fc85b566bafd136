"""etcd and etcdctl are extracted from an image, for use while no container is running."""

from pathlib import Path

import pytest

from requorum.hosts.launchers.facts.runtime import MANIFEST, TOOLS
from requorum.hosts.runtimes.image_tools import RemoveTools
from tests.unit.hosts.runtimes.extraction import extract_script
from tests.unit.hosts.runtimes.rooted_shell import HOST, Rooted
from tests.unit.local_shell import stand_in


@pytest.fixture
def host(tmp_path: Path) -> Rooted:
    return Rooted(tmp_path)


def test_tools_are_extracted_through_docker(host: Rooted) -> None:
    """No etcd is running and the host has none. The image has no shell, so its container is never started."""
    program = "#!/bin/bash\necho version\n"
    copies = f"""[ "$1" != cp ] || {{ [[ $3 == *:/usr/local/bin/* ]] && printf '%s' '{program}' > "$4"; }}"""
    stand_in(host.root / "bin", "docker", f'echo "$*" >> {host.root}/ran\n{copies}')
    result = host.run(extract_script(), seconds=20)
    assert (result.exit, result.stdout.splitlines()[-1]) == (0, "requorum: done"), result.stderr
    ran = [line.split()[0] for line in (host.root / "ran").read_text().splitlines()]
    assert ran == ["rm", "create", *["cp"] * 6, "rm"]
    extracted = sorted(path.name for path in (host.root / TOOLS.lstrip("/")).iterdir())
    assert extracted == ["etcd", "etcdctl", "etcdutl", "image"]
    assert host.run(extract_script(), seconds=20).stdout == "requorum: already applied\n"
    assert host.run(extract_script("ANOTHER"), seconds=20).stdout == "requorum: done\n", "the image has been changed"
    assert RemoveTools(HOST).do(host)
    assert host.there(TOOLS) == [False]


def test_programs_that_do_not_run_are_reported(host: Rooted) -> None:
    program = "#!/bin/bash\necho Permission denied; exit 126\n"
    stand_in(host.root / "bin", "docker", f"""[ "$1" != cp ] || printf '%s' '{program}' > "$4\"""")
    result = host.run(extract_script(), seconds=20)
    assert result.exit == 1
    assert "do not run on this host: Permission denied" in result.stderr


def test_host_binaries_are_only_a_fallback(host: Rooted) -> None:
    """A package may have installed another version, so every run tries the image again."""
    for name_ in ("etcd", "etcdctl"):
        stand_in(host.root / "bin", name_, "echo the host's own")
        host.put(f"{TOOLS}/{name_}", "#!/bin/bash\necho of another image\n", 0o755)
    stand_in(host.root / "bin", "docker", "echo asked >> " + str(host.root / "ran") + "; exit 125")
    for _ in range(2):
        result = host.run(extract_script(), seconds=20)
        assert (result.exit, result.stdout) == (0, "requorum: done\n"), result.stderr
        assert host.there(f"{TOOLS}/etcd", f"{TOOLS}/etcdctl") == [False, False]
    assert (host.root / "ran").read_text() == "asked\n" * 6
    (host.root / "bin/etcdctl").unlink()
    result = host.run(extract_script(), seconds=20)
    assert result.exit == 1
    assert "etcd and etcdctl are not in a running container, the image IMAGE, or the host." in result.stderr


def test_hanging_docker_does_not_prevent_the_fallback(host: Rooted) -> None:
    for name_ in ("etcd", "etcdctl"):
        stand_in(host.root / "bin", name_, "echo the host's own")
    stand_in(host.root / "bin", "docker", f'echo "$*" >> {host.root}/ran; exec /bin/sleep 60')
    script = extract_script()
    assert "timeout -k 5 240 " in script
    result = host.run(script.replace("-k 5 240", "-k 1 1"), seconds=20)
    assert (result.exit, result.stdout) == (0, "requorum: done\n"), result.stderr
    assert (host.root / "ran").read_text().startswith("rm -fv requorum-tools")


@pytest.mark.parametrize(
    "docker",
    ["exit 127", "echo 'unauthorized: please log in' >&2; exit 1"],
    ids=["no docker", "docker without the image"],
)
def test_tools_are_copied_from_a_crash_looping_cri_o_container(host: Rooted, docker: str) -> None:
    """It runs only briefly. A Docker that is installed for builds does not have its image."""
    stand_in(host.root / "bin", "docker", docker)
    host.put(MANIFEST, "pod")
    for name_ in ("etcd", "etcdctl"):
        stand_in(host.root / "image", name_, "echo of the image")
    beside = f'beside_etcd() {{ [ -e {host.root}/met ] && echo "{host.root}/image/$1"; }}\nextract_tools IMAGE'
    stand_in(host.root / "bin", "sleep", f"touch {host.root}/met; exec /bin/sleep 0.01")
    script = extract_script().replace("extract_tools IMAGE", beside, 1)
    result = host.run(script, seconds=20)
    assert (result.exit, host.there(f"{TOOLS}/etcd", f"{TOOLS}/etcdctl")) == (0, [True, True]), result.stderr


@pytest.mark.parametrize(("failing", "is_pull_advised"), [("create", True), ("cp", False)])
def test_pull_is_blamed_only_if_the_image_is_missing(host: Rooted, failing: str, is_pull_advised: bool) -> None:
    stand_in(host.root / "bin", "docker", f'[ "$1" != {failing} ]')
    script = extract_script().replace("type -P etcd ", "false ")
    result = host.run(script, seconds=20)
    assert (result.exit, "pull" in result.stderr) == (1, is_pull_advised)
