"""The image's programs run on a host with noexec mounts. The mounts are real, in a private namespace; Docker is a fake."""

import os
import shlex
from pathlib import Path

import pytest

from requorum.hosts.launchers.facts.runtime import TOOLS
from requorum.hosts.runtimes.image_tools import ExtractTools, RemoveTools
from tests.unit.hosts.runtimes.hardened_host import HARDENED
from tests.unit.local_shell import LocalShell, Said, stand_in

pytestmark = [
    pytest.mark.always,
    pytest.mark.skipif(os.geteuid() != 0, reason="needs root: the test mounts file systems"),
]


def run_hardened(directory: Path, script: str) -> Said:
    stand_in(directory, "docker", """[ "$1" != cp ] || printf '#!/bin/bash\\necho runs' > "$4\"""")
    stand_in(directory, "systemctl", "exit 1")
    functions = f"""
extract() {{ bash -c {shlex.quote(ExtractTools("etcd-0", "IMAGE").script())} > /dev/null; }}
remove() {{ bash -c {shlex.quote(RemoveTools("etcd-0").script())} > /dev/null; }}
"""
    return LocalShell(directory, alone=True).run(HARDENED + functions + script)


@pytest.mark.parametrize(
    ("setup", "place"),
    [
        ("allow /var/lib; allow /opt", TOOLS),
        ("allow /opt", "/opt/requorum-extracted-tools"),
        ("allow /opt; allow /srv; chmod g+w /opt", "/srv/requorum-extracted-tools"),
        ("allow /opt; allow /srv; chown 1234 /opt", "/srv/requorum-extracted-tools"),
        (f"allow /opt; install -D /bin/false {TOOLS}/etcd", "/opt/requorum-extracted-tools"),
        ("allow /run; extract; rm -r /run/requorum-*", "/run/requorum-extracted-tools"),
    ],
    ids=["usual", "noexec", "writable by a group", "of another user", "begun by a release", "lost in a reboot"],
)
def test_programs_run_from_a_safe_place_and_are_removed(tmp_path: Path, setup: str, place: str) -> None:
    result = run_hardened(tmp_path, f"{setup}; extract && {TOOLS}/etcd && readlink -f {TOOLS} && remove && leftovers")
    assert (result.exit, result.stdout) == (0, f"runs\n{place}\n"), result.stderr


def test_without_a_place_each_is_explained(tmp_path: Path) -> None:
    result = run_hardened(tmp_path, "! extract && leftovers")
    assert (result.exit, result.stdout) == (0, "")
    assert "/var/lib: programs cannot run there (Permission denied)" in result.stderr
    assert "/usr/lib: it cannot be written to (Read-only file system)" in result.stderr


def test_the_target_of_an_operators_link_is_kept(tmp_path: Path) -> None:
    result = run_hardened(tmp_path, f"mkdir /opt/own /var/lib/requorum; ln -s /opt/own {TOOLS}; remove; ls /opt")
    assert result.stdout == "own\n"
