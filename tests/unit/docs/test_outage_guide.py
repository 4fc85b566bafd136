"""The outage guide has five steps, shows the tested screens, and links to a first aid that works.

To copy the screens into it again: python -m tests.unit.docs.test_outage_guide

A comment above each console block names its screen, as `screen:CASE:COMMAND`. A further part names the first row to show.
"""

import re
import subprocess
import sys
from pathlib import Path

import pytest

from requorum import __version__
from tests.unit.docs.sources import PROJECT

PAGE = PROJECT / "docs/guides/outage.md"
SCREENS = PROJECT / "tests/plugin/screens/expected"
INIT_SCREEN = PROJECT / "tests/unit/cli/init/two-hosts-down.txt"
BLOCK = re.compile(r"<!-- screen:(\S+) -->\n```console\n.*?```\n", re.DOTALL)


def read_screen(case: str, verb: str = "", first_row: str = "") -> str:
    """Return a command and its output."""
    if case == "version":
        return f"$ requorum --version\nrequorum {__version__}"
    if case == "init":
        return f"$ requorum init --from-host root@10.0.0.10 -o prod.yaml\n{INIT_SCREEN.read_text(encoding='utf-8')}"
    screens = re.split(r"(?m)^(?=\$ )", (SCREENS / f"{case}.txt").read_text(encoding="utf-8"))
    [screen] = [screen for screen in screens if screen.startswith(f"$ requorum {verb} ")]
    command, _, output = screen.partition("\n")
    command = command.partition(" -- ")[0]  # Only the fakes need arguments for pytest.
    if first_row:
        output = "..." + output[output.index(f"\n{first_row}") :]
    return f"{command}\n{output}"


def updated_page() -> str:
    def fill(block: re.Match[str]) -> str:
        screen = read_screen(*block[1].split(":")).rstrip()
        return f"<!-- screen:{block[1]} -->\n```console\n{screen}\n```\n"

    return BLOCK.sub(fill, PAGE.read_text(encoding="utf-8"))


def test_every_screen_is_a_tested_one() -> None:
    page = PAGE.read_text(encoding="utf-8")
    assert page == updated_page(), __doc__
    assert len(BLOCK.findall(page)) == page.count("```console")


def test_the_guide_begins_with_five_steps_that_show_their_commands() -> None:
    introduction, *sections = PAGE.read_text(encoding="utf-8").split("\n## ")
    assert "files were deleted under a running etcd" in introduction
    assert "leave Patroni running" in introduction
    assert "```" not in introduction, "a rare procedure belongs in its own guide"
    for number, verb in enumerate(("--version", "init", "plan", "recover", "check"), start=1):
        step = sections[number - 1]
        assert step.startswith(f"{number}. ")
        assert f"```console\n$ requorum {verb}" in step


def test_the_headings_that_releases_link_to_remain() -> None:
    headings = re.findall(r"(?m)^#+ (.+)", PAGE.read_text(encoding="utf-8"))
    assert {"Read the verdict", "On kubeadm", "If the addresses have changed"} <= set(headings)


@pytest.mark.skipif(sys.platform != "linux", reason="The first aid reads /proc.")
def test_the_first_aid_saves_the_deleted_files(tmp_path: Path) -> None:
    repairs = (PROJECT / "docs/guides/repairs.md").read_text(encoding="utf-8")
    [first_aid] = [block for block in re.findall(r"```sh\n(.*?)```", repairs, re.DOTALL) if "etcd-saved" in block]
    files = {"snap/db": "database", "wal/0-0.wal": "segment", "wal/0.tmp": "unused"}
    for name, content in files.items():
        (tmp_path / name).parent.mkdir(exist_ok=True)
        (tmp_path / name).write_text(content)
    # `cat` stands in for etcd. It has the files open.
    holder = ["bash", "-c", "exec 3<snap/db 4<wal/0-0.wal 5<wal/0.tmp; rm -r snap wal; echo deleted; exec cat"]
    with subprocess.Popen(holder, cwd=tmp_path, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as etcd:
        try:
            assert etcd.stdout.readline() == "deleted\n"
            script = f"HOME={tmp_path}; pidof() {{ echo {etcd.pid}; }}\n{first_aid}"
            subprocess.run(["bash", "-ec", script], check=True, timeout=30)
        finally:
            etcd.kill()
    saved = {path.name: path.read_text() for path in (tmp_path / f"etcd-saved-{etcd.pid}").iterdir()}
    assert saved == {"db": "database", "0-0.wal": "segment"}


if __name__ == "__main__":
    PAGE.write_text(updated_page(), encoding="utf-8")
