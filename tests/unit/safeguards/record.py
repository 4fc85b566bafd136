"""Record `recorded.tar.xz`: the files and the answers of real etcd members, at each moment that a hazard needs.

The members have names that exist only in this process's own network and /etc/hosts. As root, with etcd 3.5 in PATH, run:

    unshare --net --mount python -m tests.unit.safeguards.record [SERIES...]

It records the named ones of `SERIES`, or else all. The other moments keep their bytes.
"""

import io
import json
import os
import shutil
import subprocess
import sys
import tarfile
import tempfile
import time
from functools import partial
from pathlib import Path

from tests.unit.safeguards.situation import ARCHIVE, FIVE_NAMES, NAMES, QUESTIONS, read_archive, settings_of

KEPT_BYTES = 48 << 10
"""etcd preallocates its files. Only zeros follow this many bytes, and they are left out."""


class Recorder:
    def __init__(self, work: Path) -> None:
        self.moments: dict[str, dict[str, bytes]] = {}
        """The files of each moment, by their paths in the archive."""
        self._work = work
        self._running: dict[str, subprocess.Popen] = {}

    def start(self, names, *flags: str, peers=NAMES) -> None:
        for name in names:
            settings = settings_of(name, peers, str(self._work / name), f"127.0.0.{FIVE_NAMES.index(name) + 1}")
            words = ["etcd", *(f"--{flag}={value}" for flag, value in settings.items()), "--enable-v2", *flags]
            self._running[name] = subprocess.Popen(words, stderr=subprocess.DEVNULL)
        time.sleep(4)

    def stop(self, names) -> None:
        for name in names:
            process = self._running.pop(name)
            process.kill()
            process.wait()

    def wipe(self, names=FIVE_NAMES) -> None:
        self.stop([name for name in names if name in self._running])
        for name in names:
            shutil.rmtree(self._work / name, ignore_errors=True)

    def ask(self, name: str, *words: str, api: str = "3") -> str:
        command = ["etcdctl", f"--endpoints=http://{name}.peers:2379", *words]
        return subprocess.check_output(command, env=os.environ | {"ETCDCTL_API": api}, text=True).strip()

    def write(self, name: str, prefix: str, count: int) -> None:
        for number in range(count):
            self.ask(name, "put", f"/{prefix}/{number}", f"value {number}")

    def directory(self, name: str) -> Path:
        return self._work / name / "member"

    def fill_segment(self, name: str) -> None:
        """Write until the WAL has a second segment, and remove those writes from the databases."""
        command = ["etcdctl", f"--endpoints=http://{name}.peers:2379", "--command-timeout=60s", "put", "/big"]
        while len(list(self.directory(name).glob("wal/*.wal"))) < 2:
            subprocess.run(command, input=b"0" * 1_400_000, stdout=subprocess.DEVNULL, check=True)
        self.ask(name, "del", "/big")
        revision = json.loads(self.ask(name, "put", "/small", "value", "-w", "json"))["header"]["revision"]
        self.ask(name, "compact", "--physical", str(revision))
        time.sleep(2)
        self.ask(name, "defrag", "--cluster", "--command-timeout=60s")

    def make_learner(self, names) -> None:
        """Replace the last of these members with a learner."""
        first = names[0]
        last = names[-1]
        members = json.loads(self.ask(first, "member", "list", "-w", "json"))["members"]
        [member_id] = [member["ID"] for member in members if member["name"] == last]
        self.wipe([last])
        time.sleep(8)  # etcd refuses to change the members until the leader has been connected for five seconds.
        self.ask(first, "member", "remove", f"{member_id:x}")
        self.ask(first, "member", "add", last, "--learner", f"--peer-urls=http://{last}.peers:2380")
        self.start([last], "--initial-cluster-state=existing", peers=names)

    def save(self, moment: str, learner: str = "") -> None:
        """Save the members' files as a power loss would leave them. A learner answers only for its status.

        Only the newest WAL segment and Raft snapshot are saved, as if etcd had purged the others.
        """
        time.sleep(0.5)
        files = self.moments[moment] = {}
        for name, process in self._running.items():
            directory = self.directory(name)
            snapshots = sorted(directory.glob("snap/*.snap"))
            for path in (directory / "snap/db", *snapshots[-1:], max(directory.glob("wal/*.wal"))):
                content = path.read_bytes()
                assert not content[KEPT_BYTES:].strip(b"\0"), path
                files[f"{moment}/{name}/{path.parent.name}/{path.name}"] = content[:KEPT_BYTES]
            if process.poll() is not None:
                continue
            topics = ["status"] if name == learner else QUESTIONS
            answers = {topic: self.ask(name, *QUESTIONS[topic], "-w", "json") for topic in topics}
            files[f"{moment}/{name}/answers.json"] = json.dumps(answers, indent=1).encode()
            if name != learner:
                self.ask(name, "snapshot", "save", str(self._work / "snapshot.db"))
                files[f"{moment}/{name}/snapshot.db"] = (self._work / "snapshot.db").read_bytes()


def record_three_members(cluster: Recorder) -> None:
    first, _, third = NAMES
    cluster.start(NAMES)
    record_writes(cluster, "")
    record_keyless_changes(cluster, "")
    cluster.make_learner(NAMES)
    cluster.save("with-learner", learner=third)

    record_bootstrap(cluster, NAMES, "")
    cluster.ask(first, "set", "/network/config", "{}", api="2")
    cluster.save("with-v2")

    cluster.wipe()
    cluster.start([third], f"--initial-cluster={third}=http://{third}.peers:2380")
    cluster.write(third, "alone", 3)
    cluster.save("other-cluster")


def record_shape(cluster: Recorder, names: tuple[str, ...], prefix: str, learner: str = "") -> None:
    """Record a cluster, and then the one that its emptied members bootstrap. Their files show which is the younger."""
    cluster.start(names, peers=names)
    if learner:
        cluster.make_learner(names)
    record_writes(cluster, prefix, learner)
    record_bootstrap(cluster, names, prefix)


def record_bootstrap(cluster: Recorder, names: tuple[str, ...], prefix: str) -> None:
    cluster.wipe()
    cluster.start(names, peers=names)
    cluster.save(f"{prefix}unwritten")
    cluster.write(NAMES[0], "other", 3)
    cluster.save(f"{prefix}other-history")


def record_writes(cluster: Recorder, prefix: str, learner: str = "") -> None:
    cluster.write(NAMES[0], "early", 5)
    cluster.save(f"{prefix}behind", learner)
    cluster.write(NAMES[0], "late", 5)
    cluster.save(f"{prefix}current", learner)


def record_keyless_changes(cluster: Recorder, prefix: str) -> None:
    """Record changes that do not raise the revision."""
    first = NAMES[0]
    lease = cluster.ask(first, "lease", "grant", "3600").split()[1]
    cluster.save(f"{prefix}with-lease")
    cluster.ask(first, "lease", "revoke", lease)
    cluster.save(f"{prefix}lease-ended")
    cluster.ask(first, "user", "add", "joiner", "--no-password")
    cluster.save(f"{prefix}with-user")


def record_purged_cluster(cluster: Recorder) -> None:
    """Record a cluster whose WAL no longer has its first keys, and what etcd does there when it starts without a file."""
    first, second, third = NAMES
    cluster.start(NAMES, "--snapshot-count=20")
    cluster.write(first, "early", 5)
    cluster.fill_segment(first)
    cluster.write(first, "middle", 20)
    cluster.stop(NAMES)
    cluster.start(NAMES)
    cluster.save("purged-behind")
    cluster.write(first, "late", 5)
    cluster.save("purged")
    record_keyless_changes(cluster, "purged-")

    cluster.stop(NAMES)
    cluster.wipe([third])
    shutil.rmtree(cluster.directory(first) / "wal")
    (cluster.directory(second) / "snap/db").write_bytes(b"")
    cluster.start(NAMES)
    cluster.save("started-without-files")


SERIES = {
    "three": record_three_members,
    "purged": record_purged_cluster,
    "five": partial(record_shape, names=FIVE_NAMES, prefix="five-"),
    "learner": partial(record_shape, names=NAMES, prefix="learner-", learner=NAMES[-1]),
    "five-learner": partial(record_shape, names=FIVE_NAMES, prefix="five-learner-", learner=FIVE_NAMES[-1]),
}


def update_archive(moments: dict[str, dict[str, bytes]]) -> None:
    files = {path: content for path, content in read_archive().items() if path.partition("/")[0] not in moments}
    for recorded in moments.values():
        files |= recorded
    with tarfile.open(ARCHIVE, "w:xz") as archive:
        for path, content in files.items():
            entry = tarfile.TarInfo(path)
            entry.size = len(content)
            archive.addfile(entry, io.BytesIO(content))


def main() -> None:
    links = subprocess.check_output(["ip", "-o", "link", "show", "up"], text=True)
    if links or os.readlink("/proc/self/ns/mnt") == os.readlink(f"/proc/{os.getppid()}/ns/mnt"):
        raise SystemExit(__doc__)
    with tempfile.TemporaryDirectory() as directory:
        hosts = Path(directory, "hosts")
        hosts.write_text("".join(f"127.0.0.{number} {name}.peers\n" for number, name in enumerate(FIVE_NAMES, 1)))
        subprocess.run(["mount", "--bind", hosts, "/etc/hosts"], check=True)
        subprocess.run(["ip", "link", "set", "lo", "up"], check=True)
        cluster = Recorder(Path(directory))
        for name in sys.argv[1:] or SERIES:
            try:
                SERIES[name](cluster)
            finally:
                cluster.wipe()
    update_archive(cluster.moments)


if __name__ == "__main__":
    main()
