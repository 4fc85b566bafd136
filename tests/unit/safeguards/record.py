"""Record `recorded.tar.xz`: the files and the answers of real etcd members, at each moment that a hazard needs.

The members have names that exist only in this process's own network and /etc/hosts. As root, with etcd 3.5 in PATH, run:

    unshare --net --mount python -m tests.unit.safeguards.record
"""

from __future__ import annotations

import io
import json
import os
import shutil
import subprocess
import tarfile
import tempfile
import time
from pathlib import Path

from tests.unit.safeguards.situation import ARCHIVE, NAMES, QUESTIONS, settings_of

KEPT_BYTES = 32 << 10
"""etcd preallocates its files. Only zeros follow this many bytes, and they are left out."""


class Recorder:
    def __init__(self, work: Path, archive: tarfile.TarFile) -> None:
        self._work = work
        self._archive = archive
        self._running: dict[str, subprocess.Popen] = {}

    def start(self, names, *flags: str) -> None:
        for name in names:
            settings = settings_of(name, str(self._work / name), f"127.0.0.{NAMES.index(name) + 1}")
            words = ["etcd", *(f"--{flag}={value}" for flag, value in settings.items()), "--enable-v2", *flags]
            self._running[name] = subprocess.Popen(words, stderr=subprocess.DEVNULL)
        time.sleep(4)

    def stop(self, names) -> None:
        for name in names:
            process = self._running.pop(name)
            process.kill()
            process.wait()

    def wipe(self, names=NAMES) -> None:
        self.stop([name for name in names if name in self._running])
        for name in names:
            shutil.rmtree(self._work / name, ignore_errors=True)

    def ask(self, name: str, *words: str, api: str = "3") -> str:
        command = ["etcdctl", f"--endpoints=http://{name}.peers:2379", *words]
        return subprocess.check_output(command, env=os.environ | {"ETCDCTL_API": api}, text=True).strip()

    def write(self, name: str, prefix: str, count: int) -> None:
        for number in range(count):
            self.ask(name, "put", f"/{prefix}/{number}", f"value {number}")

    def save(self, moment: str, learner: str = "") -> None:
        """Save the members' files as a power loss would leave them. A learner answers only for its status."""
        time.sleep(0.5)
        for name in self._running:
            for path in sorted((self._work / name / "member").glob("*/*")):
                content = path.read_bytes()
                assert not content[KEPT_BYTES:].strip(b"\0")
                if path.suffix != ".tmp":
                    self._add(f"{moment}/{name}/{path.parent.name}/{path.name}", content[:KEPT_BYTES])
            topics = ["status"] if name == learner else QUESTIONS
            answers = {topic: self.ask(name, *QUESTIONS[topic], "-w", "json") for topic in topics}
            self._add(f"{moment}/{name}/answers.json", json.dumps(answers, indent=1).encode())
            if name != learner:
                self.ask(name, "snapshot", "save", str(self._work / "snapshot.db"))
                self._add(f"{moment}/{name}/snapshot.db", (self._work / "snapshot.db").read_bytes())

    def _add(self, name: str, content: bytes) -> None:
        entry = tarfile.TarInfo(name)
        entry.size = len(content)
        self._archive.addfile(entry, io.BytesIO(content))


def record(cluster: Recorder) -> None:
    first, _, third = NAMES
    cluster.start(NAMES)
    cluster.write(first, "early", 5)
    cluster.save("behind")
    cluster.write(first, "late", 5)
    cluster.save("current")
    members = json.loads(cluster.ask(first, "member", "list", "-w", "json"))["members"]
    [member_id] = [member["ID"] for member in members if member["name"] == third]
    cluster.wipe([third])
    time.sleep(8)  # etcd refuses to change the members until the leader has been connected for five seconds.
    cluster.ask(first, "member", "remove", f"{member_id:x}")
    cluster.ask(first, "member", "add", third, "--learner", f"--peer-urls=http://{third}.peers:2380")
    cluster.start([third], "--initial-cluster-state=existing")
    cluster.save("with-learner", learner=third)

    cluster.wipe()
    cluster.start(NAMES)
    cluster.save("unwritten")
    cluster.write(first, "other", 3)
    cluster.save("other-history")
    cluster.ask(first, "set", "/network/config", "{}", api="2")
    cluster.save("with-v2")

    cluster.wipe()
    cluster.start([third], f"--initial-cluster={third}=http://{third}.peers:2380")
    cluster.write(third, "alone", 3)
    cluster.save("other-cluster")


def main() -> None:
    links = subprocess.check_output(["ip", "-o", "link", "show", "up"], text=True)
    if links or os.readlink("/proc/self/ns/mnt") == os.readlink(f"/proc/{os.getppid()}/ns/mnt"):
        raise SystemExit(__doc__)
    with tempfile.TemporaryDirectory() as directory, tarfile.open(ARCHIVE, "w:xz") as archive:
        hosts = Path(directory, "hosts")
        hosts.write_text("".join(f"127.0.0.{number} {name}.peers\n" for number, name in enumerate(NAMES, 1)))
        subprocess.run(["mount", "--bind", hosts, "/etc/hosts"], check=True)
        subprocess.run(["ip", "link", "set", "lo", "up"], check=True)
        cluster = Recorder(Path(directory), archive)
        try:
            record(cluster)
        finally:
            cluster.wipe()


if __name__ == "__main__":
    main()
