"""The commands of examples/README.md work on the recorded example, which is small and contains nothing private."""

import json
import re
import shutil
import subprocess
import sys
import tarfile
from pathlib import Path

import pytest

from lab import cli, example

pytestmark = pytest.mark.always

PROJECT = Path(__file__).parents[3]
PRIVATE = re.compile(rb"PRIVATE KEY-----(\s|\\n)+[\w+/]{40}|/home/\w|site-packages|venv")


def read_commands() -> list[str]:
    """Return the lines of the shell blocks on the example's page."""
    page = (example.DIRECTORY / "README.md").read_text(encoding="utf-8")
    return "".join(re.findall(r"```sh\n(.*?)```", page, re.DOTALL)).splitlines()


def read_files(directory: Path) -> dict[str, bytes]:
    return {path.name: path.read_bytes() for path in directory.iterdir()}


def make_environment(directory: Path) -> dict[str, str]:
    """Return an environment without etcd, in which only Python's programs and a few standard ones are found."""
    directory.mkdir()
    for name in ("cp", "mkdir", "ssh-keygen"):
        program = shutil.which(name)
        assert program, f"{name} is not installed"
        (directory / name).symlink_to(program)
    return {"PATH": f"{Path(sys.executable).parent}:{directory}", "HOME": str(directory)}


def test_the_commands_of_the_readme_work(tmp_path: Path) -> None:
    clone = tmp_path / "clone"
    shutil.copytree(example.DIRECTORY, clone / "examples")
    environment = make_environment(tmp_path / "bin")

    results = []
    for command in read_commands():
        shell = ["/bin/sh", "-c", command]
        results.append(subprocess.run(shell, cwd=clone, env=environment, capture_output=True, text=True, timeout=300))

    assert [result.returncode for result in results] == [0, 0, 0, 0, 1, 1], results
    _, verify, _, report, inspect, get = results
    assert example.CONTROL_NODE in verify.stdout
    assert "Rendered: report.html" in report.stdout
    page = clone / report.stdout.splitlines()[-1]
    assert "This is a recorded example" in page.read_text(encoding="utf-8")
    summary = json.loads(page.with_name("summary.json").read_bytes())
    assert (summary["cluster"], summary["verdict"], summary["exit"]) == (example.CLUSTER, "lost", 0)
    assert summary["operator"] == f"root@{example.CONTROL_NODE}"
    assert "typed on the terminal" in summary["account"]["decisions"]["detail"]
    assert (summary["keys_before"], summary["keys_after"]) == (example.ORDERS + 1, example.ORDERS + 1)
    assert "DAMAGED" in inspect.stdout
    assert get.stdout == '/app/orders/100\n{"order": 100, "state": "paid"}\n'
    # Git ignores what is written to reports/.
    assert {path.name for path in clone.iterdir()} == {"examples", "reports"}
    assert read_files(clone / "examples") == read_files(example.DIRECTORY)


def test_the_example_is_under_one_megabyte() -> None:
    assert sum(path.stat().st_size for path in example.DIRECTORY.iterdir()) < 1_000_000


def test_the_run_has_no_backup_no_private_key_and_no_personal_path() -> None:
    with tarfile.open(example.DIRECTORY / "recorded-run.tar.xz") as archive:
        for member in archive:
            assert "/backup/" not in member.name
            if file := archive.extractfile(member):
                assert PRIVATE.search(file.read()) is None, member.name


def test_the_lab_has_the_command_that_records_the_example(monkeypatch: pytest.MonkeyPatch) -> None:
    destinations: list[Path] = []
    monkeypatch.setattr(example, "record", lambda destination, say: destinations.append(destination))
    assert cli.main(["example"]) == 0
    assert destinations == [PROJECT / "examples"]
