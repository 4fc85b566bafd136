"""The start and stop commands, from the options of `init` to the loaded inventory."""

import shlex
from pathlib import Path

import pytest

from requorum.cli import main
from requorum.inventory import InventoryError, load
from requorum.inventory.model import Launching


def init(directory: Path, options: str) -> int:
    source = directory / "hosts.ini"
    source.write_text("[etcd]\na\nb ansible_host=192.0.2.2\n")
    output = directory / "prod.yaml"
    return main(["init", "--from-ansible", str(source), "--no-connect", "-o", str(output), *shlex.split(options)])


@pytest.mark.parametrize("host", ["b", "192.0.2.2"])
def test_options_apply_to_all_hosts_or_to_one(tmp_path: Path, host: str) -> None:
    start = """A=b sh -c 'x: "y" # {z}, &' """.strip()
    shared = f"--start-command {shlex.quote(start)} --stop-command down --setting ETCD_DATA_DIR=/d"
    assert init(tmp_path, f"{shared} --on {host} --start-command up --setting wal-dir= --log-file /l") == 0
    inventory = load(tmp_path / "prod.yaml")
    assert inventory.host("a").launching == Launching(start, "down", "", {"data-dir": "/d"})
    assert inventory.host("b").launching == Launching("up", "down", "/l", {"data-dir": "/d", "wal-dir": ""})


@pytest.mark.parametrize(
    ("options", "message"),
    [
        ("--start-command up", "given together"),
        ("--start-command up --stop-command down --on a", "No option follows"),
        ("--on c --log-file /l", "Choose from a, b."),
        ("--log-file l", "--log-file: expected the absolute path"),
        ("--setting data-dri=/d", "`data-dir`"),
        ("--setting name", "NAME=VALUE"),
    ],
)
def test_wrong_options(tmp_path: Path, capsys: pytest.CaptureFixture[str], options: str, message: str) -> None:
    assert init(tmp_path, options) != 0
    assert message in " ".join(capsys.readouterr().err.split())
    assert not (tmp_path / "prod.yaml").exists()


def test_inventory_needs_both_commands(tmp_path: Path) -> None:
    path = tmp_path / "prod.yaml"
    path.write_text("cluster: c\netcd: {runtime: data-only, hosts: {a: {start_command: up}}}\n")
    with pytest.raises(InventoryError, match="no stop_command"):
        load(path)
