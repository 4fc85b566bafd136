"""Recover a single member whose keys have lost their root page, from a snapshot or by a rescue."""

from __future__ import annotations

import os
import shutil
from pathlib import Path

from bench import runbook, sizes, steps
from bench.command import say
from bench.filled import Filled
from bench.rounds import Leg, settle
from lab import Lab, LabError
from requorum.etcd.storage.backend import serve_image
from requorum.etcd.storage.bolt_pages import HEAD
from requorum.etcd.storage.bolt_reader import Reader
from requorum.offline.backups.snapshot_file import FileImage

_COPIES = 6
"""The snapshot, the damaged database on both machines, an upload, a sandbox, and the final snapshot."""


class RescueBench:
    """A lab of one host. Both recoveries begin with the same damage, and raise LabError if a key is lost."""

    def __init__(self, lab: Lab, folder: Path, reports: Path, megabytes: int) -> None:
        self._lab, self._reports, self._snapshot = lab, reports, folder / "snapshot.db"
        [self._host] = lab.hosts
        self._filled = Filled(lab, sizes.parse(f"{megabytes}MB"), say)

    def plain(self) -> Leg:
        """Measure `--restore` of a current snapshot."""
        self._filled.load(_COPIES)
        self._lab.etcdctl(self._host, "snapshot save /snapshot.db", timeout=self._filled.patience)
        shutil.move(self._lab.record.upper(self._host) / "snapshot.db", self._snapshot)
        return self._recover("--restore", str(self._snapshot))

    def rescue(self) -> Leg:
        """Measure a recovery without any backup."""
        self._filled.load(_COPIES)
        return self._recover("--rescue")

    def _recover(self, *options: str) -> Leg:
        lab = self._lab
        lab.break_hosts(lab.hosts, "stopped")
        with (lab.data_directory(self._host) / "member/snap/db").open("r+b") as file:
            image = FileImage(file)
            reader = Reader(image[:HEAD])
            if (root := serve_image(reader.locate_root(b"key"), image)) is None:
                raise LabError(f"{file.name} has no keys")
            os.pwrite(file.fileno(), bytes(reader.meta.page_size), root)
        load = settle()
        # A recovery would find the final snapshot of the previous one among its reports.
        reports = self._reports / str(len(list(self._reports.glob("*"))))
        done = runbook.recover(lab, reports, options=(*options, "--accept-loss"))
        if wrong := self._filled.differences(self._host, with_hash=False):
            raise LabError("; ".join(wrong))
        return Leg(done.seconds, done.cpu, done.memory.peak(), load, steps.of_runbook(reports, done))
