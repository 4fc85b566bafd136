"""Run `inspect` and `salvage` on an image, and let a real etcd judge what they say.

The true keys are those that the member served. After a power loss, any state that the member had since the last
acknowledged write counts as true. For a copy during writes, any state since the start of the copy does.

Besides the statements in tests/README.md, no command may crash, and `inspect` and `salvage` must agree on whether
there is damage. Every snapshot must restore and accept a write, even one that needed `--accept-loss`.
"""

import json
import multiprocessing
import os
import shutil
import subprocess
import sys
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from requorum import cli
from tests.real_etcd.damage_etcd import PATIENCE, Keys, StartError, get_etcd, read_keys, running
from tests.real_etcd.rescue_member import restore
from tests.real_etcd.tail_cluster import BUSY, Member, b64

_MAIN = "import sys; from requorum.cli import main; sys.exit(main())"
_COMMAND_SECONDS = 300
_CAVEAT = "has no checksum"
"""`salvage` says this about every member's database, whether it is damaged or not."""


@dataclass(frozen=True)
class Case:
    """What is known about an image."""

    kind: str
    version: str
    is_harmless: bool
    truths: list[Keys]
    description: str


@dataclass
class Outcome:
    """What Requorum said about an image, and which of its statements were untrue."""

    kind: str
    is_called_intact: bool = False
    is_salvaged_without_loss: bool = False
    has_exception: bool = False
    violations: list[str] = field(default_factory=list)


def is_undetectable(served: Keys, truth: Keys, wal: Path) -> bool:
    """Return whether only the bytes of some values differ, and no WAL segment contains one of their true values."""

    def outline(keys: Keys) -> set[object]:
        return {(*one[:-1], len(one.value)) for one in keys}

    if outline(served) != outline(truth):
        return False
    segments = [path.read_bytes() for path in wal.glob("*.wal")]
    return not any(one.value in segment for one in truth - served for segment in segments)


class Judge:
    """Judges the data directory `image` in a folder, and leaves all output in the folder's `output`.

    Args:
        release: a checkout whose Requorum is judged instead of this one.
    """

    def __init__(self, case: Case, folder: Path, release: Path | None = None) -> None:
        self._case, self._release, self._etcd = case, release, get_etcd(case.version)
        self._image, self._output = folder / "image", folder / "output"
        self._outcome = Outcome(case.kind)

    def judge(self) -> Outcome:
        shutil.rmtree(self._output, ignore_errors=True)
        self._output.mkdir()
        inspected = self._run("inspect", "inspect", str(self._image))
        self._outcome.is_called_intact = inspected["exit"] == 0
        if self._outcome.is_called_intact:
            self._check_start()
        elif self._case.is_harmless:
            self._violate("false-alarm", f"inspect exits with {inspected['exit']}: {_damage_in(inspected)}")
        salvaged = self._salvage("salvage")
        self._check_agreement(inspected, salvaged)
        if salvaged["exit"]:
            salvaged = self._salvage("accept-loss", "--accept-loss")
        if not salvaged["exit"]:
            self._outcome.is_salvaged_without_loss = not salvaged["losses"]
            self._check_snapshot(Path(salvaged["output"]))
        return self._outcome

    def _violate(self, name: str, detail: str) -> None:
        self._outcome.violations.append(f"{name}: {detail}")

    def _check_start(self) -> None:
        data = self._output / "started/data"
        data.parent.mkdir()
        subprocess.run(["cp", "-r", "--sparse=always", self._image, data], check=True)
        if (served := self._serve(data, "intact-but-fails")) is not None:
            self._compare(served, "intact-but-wrong")

    def _check_snapshot(self, snapshot: Path) -> None:
        member = Member(self._etcd, self._output / "restored", "m0", directory="data")
        member.folder.mkdir()
        try:
            restore(snapshot, member)
        except AssertionError as error:
            self._violate("snapshot-fails", f"it does not restore: {str(error)[:200]!r}")
            return
        served = self._serve(member.data, "snapshot-fails")
        if served is not None and self._outcome.is_salvaged_without_loss:
            self._compare(served, "no-loss-but-wrong")

    def _check_agreement(self, inspected: dict[str, Any], salvaged: dict[str, Any]) -> None:
        """Compare the two verdicts. A warning counts as damage unless `inspect` has it as a note, or it is the caveat."""
        notes = [note for one in inspected.get("inputs", []) for note in one["notes"]]
        objections = [salvaged["message"]] if salvaged["exit"] else [*salvaged["losses"]]
        objections += [text for text in salvaged.get("warnings", []) if text not in notes and _CAVEAT not in text]
        objections += ["It rescued the keys."] if salvaged.get("rescue") else []
        if objections and self._outcome.is_called_intact:
            self._violate("only-salvage-objects", repr(" ".join(objections)))
        elif not objections and not self._outcome.is_called_intact:
            self._violate("only-inspect-objects", _damage_in(inspected))

    def _serve(self, data: Path, violation: str) -> Keys | None:
        """Return the keys that etcd serves. It must also accept a write."""
        try:
            with running(self._etcd, data) as member:
                client = member.client(PATIENCE)
                served = read_keys(client)
                client.call("kv/put", key=b64(b"/written"), value=b64(b"afterwards"))
        except (StartError, *BUSY) as error:
            self._violate(violation, f"{type(error).__name__}: {error}")
            return None
        finally:
            shutil.rmtree(data)
        return served

    def _compare(self, served: Keys, violation: str) -> None:
        truths = self._case.truths
        if served in truths:
            return
        if not self._case.is_harmless and any(
            is_undetectable(served, truth, self._image / "member/wal") for truth in truths
        ):
            self._outcome.has_exception = True
            return
        keys = sorted({one.key for one in min((served ^ truth for truth in truths), key=len)})
        self._violate(violation, f"{len(keys)} of {len(truths[-1])} keys differ, such as {keys[:3]}")

    def _salvage(self, name: str, *flags: str) -> dict[str, Any]:
        options = ["-o", str(self._output / f"{name}.db"), "--etcd", str(self._etcd.folder / "etcd")]
        return self._run(name, "salvage", str(self._image), *options, *flags)

    def _run(self, name: str, *words: str) -> dict[str, Any]:
        """Run a command in a fork, which saves its imports, and return its JSON document."""
        document, text = self._output / f"{name}.json", self._output / f"{name}.txt"
        arguments = ([*words, "--json"], document, text, self._release)
        process = multiprocessing.get_context("fork").Process(target=_run_command, args=arguments)
        process.start()
        process.join(_COMMAND_SECONDS)
        process.kill()
        process.join()
        printed = text.read_text(errors="replace")
        if "Traceback (most recent call last)" in printed or not document.stat().st_size:
            message = f"{name} exits with {process.exitcode}: {printed.splitlines()[-1:]}"
            self._violate("crash", message)
            return {"exit": 1, "message": message}
        return {**json.loads(document.read_text()), "exit": process.exitcode}


def _run_command(words: list[str], document: Path, text: Path, release: Path | None) -> None:
    for descriptor, path in ((1, document), (2, text)):
        os.dup2(os.open(path, os.O_WRONLY | os.O_CREAT, 0o600), descriptor)
    if release:
        os.chdir(release)
        os.execv(sys.executable, [sys.executable, "-c", _MAIN, *words])
    sys.exit(cli.main(words))


def _damage_in(inspected: dict[str, Any]) -> str:
    return " ".join(text for one in inspected.get("inputs", []) for text in one["damage"]) or str(inspected["message"])
