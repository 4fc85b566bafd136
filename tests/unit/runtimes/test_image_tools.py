"""etcd and etcdctl of an image are kept on its host, while no container runs."""

from __future__ import annotations

from pathlib import Path

import pytest

from requorum.facts.runtime import MANIFEST, TOOLS
from requorum.runtimes.image_tools import ExtractTools, RemoveTools
from tests.unit.local_shell import stand_in
from tests.unit.runtimes.test_changes import HOST, Rooted


@pytest.fixture
def host(tmp_path: Path) -> Rooted:
    return Rooted(tmp_path)


def test_tools_come_out_of_the_image_by_docker(host: Rooted) -> None:
    """No etcd lives, and the host has none. The image has no shell: of its container nothing is run."""
    program = "#!/bin/bash\necho version\n"
    copies = f"""[ "$1" != cp ] || {{ [[ $3 == *:/usr/local/bin/* ]] && printf '%s' '{program}' > "$4"; }}"""
    stand_in(host.root / "bin", "docker", f'echo "$*" >> {host.root}/ran\n{copies}')
    said = host.run(kept_tools(), seconds=20)
    assert (said.exit, said.stdout.splitlines()[-1]) == (0, "requorum: done"), said.stderr
    ran = [line.split()[0] for line in (host.root / "ran").read_text().splitlines()]
    assert ran == ["rm", "create", "cp", "cp", "cp", "cp", "rm"]
    assert sorted(path.name for path in (host.root / TOOLS.lstrip("/")).iterdir()) == ["etcd", "etcdctl", "image"]
    assert host.run(kept_tools(), seconds=20).stdout == "requorum: it holds already\n"
    assert host.run(kept_tools("ANOTHER"), seconds=20).stdout == "requorum: done\n", "the image has been changed"
    assert RemoveTools(HOST).do(host)
    assert host.there(TOOLS) == [False]


def test_tools_that_lie_where_nothing_may_be_run(host: Rooted) -> None:
    program = "#!/bin/bash\necho Permission denied; exit 126\n"
    stand_in(host.root / "bin", "docker", f"""[ "$1" != cp ] || printf '%s' '{program}' > "$4\"""")
    said = host.run(kept_tools(), seconds=20)
    assert said.exit == 1
    assert "Permission denied; is it mounted noexec? mount -o remount,exec /" in said.stderr


def kept_tools(image: str = "IMAGE") -> str:
    return ExtractTools(HOST, image).script().replace("/proc/[0-9]*/comm", "/nowhere")


def test_tools_of_the_host_do_only_where_those_of_the_image_cannot_be_had(host: Rooted) -> None:
    """A package may have brought them, of another version; so each run tries again."""
    for name_ in ("etcd", "etcdctl"):
        stand_in(host.root / "bin", name_, "echo the host's own")
        host.put(f"{TOOLS}/{name_}", "#!/bin/bash\necho of another image\n", 0o755)
    stand_in(host.root / "bin", "docker", "echo asked >> " + str(host.root / "ran") + "; exit 125")
    for _ in range(2):
        said = host.run(kept_tools(), seconds=20)
        assert (said.exit, said.stdout) == (0, "requorum: done\n"), said.stderr
        assert host.there(f"{TOOLS}/etcd", f"{TOOLS}/etcdctl") == [False, False]
    assert (host.root / "ran").read_text() == "asked\n" * 6
    (host.root / "bin/etcdctl").unlink()
    said = host.run(kept_tools(), seconds=20)
    assert said.exit == 1
    assert (
        "expected etcd and etcdctl beside a living etcd, in the image IMAGE, or on the host; found neither"
        in said.stderr
    )


def test_a_docker_that_hangs_does_not_keep_the_host_s_own_from_being_tried(host: Rooted) -> None:
    for name_ in ("etcd", "etcdctl"):
        stand_in(host.root / "bin", name_, "echo the host's own")
    stand_in(host.root / "bin", "docker", f'echo "$*" > {host.root}/ran; exec /bin/sleep 60')
    script = kept_tools()
    assert "timeout -k 5 240 " in script
    said = host.run(script.replace("-k 5 240", "-k 1 1"), seconds=20)
    assert (said.exit, said.stdout) == (0, "requorum: done\n"), said.stderr
    assert (host.root / "ran").read_text().startswith("rm -fv requorum-tools")


@pytest.mark.parametrize(
    "docker", ["exit 127", "echo 'unauthorized: please log in' >&2; exit 1"], ids=["none", "beside"]
)
def test_a_container_of_cri_o_that_crashes_is_met(host: Rooted, docker: str) -> None:
    """It lives for a moment, now and then. A docker that is there for builds does not have its image."""
    stand_in(host.root / "bin", "docker", docker)
    host.put(MANIFEST, "pod")
    for name_ in ("etcd", "etcdctl"):
        stand_in(host.root / "image", name_, "echo of the image")
    beside = f'beside_etcd() {{ [ -e {host.root}/met ] && echo "{host.root}/image/$1"; }}\nmkdir -p -m 0755'
    stand_in(host.root / "bin", "sleep", f"touch {host.root}/met; exec /bin/sleep 0.01")
    script = kept_tools().replace("mkdir -p -m 0755", beside, 1)
    said = host.run(script, seconds=20)
    assert (said.exit, host.there(f"{TOOLS}/etcd", f"{TOOLS}/etcdctl")) == (0, [True, True]), said.stderr
