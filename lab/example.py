"""Record the files in examples/: one recovery, and one damaged data directory."""

import json
import mmap
import os
import pty
import shutil
import subprocess
import sys
import tarfile
from collections.abc import Callable
from contextlib import closing
from pathlib import Path

from lab import inventory, rehearse, shell, wait, writer
from lab.cluster import Lab
from lab.errors import LabError
from lab.spec import DOMAIN, Host, Spec

DIRECTORY = rehearse.PROJECT / "examples"
CLUSTER = "recorded-example"
CONTROL_NODE = f"control.{DOMAIN}"
REASON = "This is a recorded example from Requorum's lab, in which two of three members lost their data."
ORDERS = 200
DAMAGED_KEY = b"/app/orders/100"


def record(destination: Path, say: Callable[[str], None]) -> None:
    """Break and recover a temporary lab, and replace the example's files in `destination`.

    Raises:
        LabError: no lab can run here, or the recovery failed. The files are then unchanged.
    """
    wanted = Spec(name=CLUSTER, release="trixie")
    with rehearse.reserved(wanted):
        lab = Lab.up(wanted, say=say)
        _write_keys(lab)
        data = _copy_data(lab, lab.hosts[-1])
        _erase_pages(data / "member/snap/db", DAMAGED_KEY)
        lab.break_hosts(lab.hosts[1:], "destroyed")
        run = _recover(lab)

        destination.mkdir(exist_ok=True)
        _pack(run, destination, "recorded-run")
        _pack(data, destination, "damaged-etcd")
        key_type, public_key, *_ = (lab.secrets / "id_ed25519.pub").read_text(encoding="utf-8").split()
        (destination / "signers").write_text(f"root@{CONTROL_NODE} {key_type} {public_key}\n", encoding="utf-8")
    say(f"The example is in {destination}. The lab was taken down.")


def _write_keys(lab: Lab) -> None:
    """Write the keys of an imaginary shop, and wait until every member has them."""
    with closing(lab.client(lab.hosts[0], timeout=30)) as client:
        client.put(b"/app/config", b'{"currency": "EUR", "checkout": "open"}')
        for number in range(1, ORDERS + 1):
            order = json.dumps({"order": number, "state": "paid"})
            client.put(f"/app/orders/{number:03}".encode(), order.encode())
    wait.until(lambda: not writer.differences(lab), "every member has the written keys", within=30)


def _copy_data(lab: Lab, host: Host) -> Path:
    """Stop etcd on a host, and return a copy of its data directory."""
    lab.break_hosts([host], "stopped")
    copy = lab.record.directory / "copied-data"
    shutil.copytree(lab.data_directory(host) / "member", copy / "member")
    return copy


def _erase_pages(database: Path, key: bytes) -> None:
    """Fill each page that contains the key with zeros, as a failing disk might."""
    with database.open("r+b") as file:
        while page := file.read(mmap.PAGESIZE):
            if key in page:
                file.seek(-len(page), os.SEEK_CUR)
                file.write(bytes(len(page)))


def _recover(lab: Lab) -> Path:
    """Recover the cluster, and return the run's directory.

    A sealed run cannot be edited, so it must not record anything private in the first place. It gets a host name and an
    environment of its own, and leaves the backups, which contain private keys, on the hosts.
    """
    text = inventory.text(lab.record, confirm=True)
    lab.inventory_path.write_text(text.replace("fetch: true", "fetch: false"), encoding="utf-8")
    reports = lab.record.directory / "reports"
    environment = shell.CLEAN_ENVIRONMENT | {
        "REQUORUM_ALLURE": "off",
        "REQUORUM_SIGNING_KEY": str(lab.secrets / "id_ed25519"),
    }
    command = ["unshare", "--uts", "sh", "-c", 'hostname "$0" && exec "$@"', CONTROL_NODE]
    command += [sys.executable, "-m", "requorum", "recover", "-i", str(lab.inventory_path)]
    command += ["--reports", str(reports), "--reason", REASON]
    code = _run_and_type(command, environment, CLUSTER)
    if code != 0:
        raise LabError(f"the recovery ended with exit code {code}, so the example is unchanged; see the lines above")
    [seal] = {path.resolve() for path in reports.glob(f"{CLUSTER}/*/seal.json")}
    return seal.parent


def _run_and_type(command: list[str], environment: dict[str, str], answer: str) -> int:
    """Run a command with a terminal as its input, on which the answer to its prompt is typed. Return the exit code."""
    keyboard, terminal = pty.openpty()
    try:
        os.write(keyboard, f"{answer}\n".encode())
        process = subprocess.Popen(
            command, cwd=rehearse.PROJECT, env=environment, stdin=terminal, start_new_session=True
        )
        return rehearse.wait_for(process)
    finally:
        os.close(keyboard)
        os.close(terminal)


def _pack(directory: Path, destination: Path, name: str) -> None:
    """Write the archive `name`.tar.xz, which unpacks to the directory `name`."""
    with tarfile.open(destination / f"{name}.tar.xz", "w:xz", format=tarfile.GNU_FORMAT) as archive:
        archive.add(directory, arcname=name)
