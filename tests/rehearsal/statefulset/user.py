"""Run Requorum on a StatefulSet as a user with a namespaced Role, and judge the result with etcd and Kubernetes."""

import json
import os
import re
import shlex
import signal
import subprocess
import sys
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path

from lab import wait
from lab.statefulset import Etcd
from lab.statefulset.past import OTHER, InStatefulSet
from lab.witness import Witness
from tests.rehearsal.helpers.runbook_runs import Done
from tests.rehearsal.helpers.witnesses import is_read_only

PROJECT = Path(__file__).parents[3]


class User:
    """Fills a cluster, writes its inventory, and remembers its keys and its spec."""

    def __init__(self, etcd: Etcd, directory: Path, megabytes: int = 0, checkout: Path = PROJECT) -> None:
        self.etcd = etcd
        self.checkout = checkout
        self.directory = directory
        self.name = etcd.namespace.name
        self.inventory = directory / "prod.yaml"
        etcd.fill(megabytes=megabytes)
        self.keys = etcd.read_all(etcd.find_serving(), "/app/")
        self.spec = etcd.statefulset()["spec"]
        self.output = ""
        self.exit = 0
        self.witness = None
        arguments = etcd.init_arguments(self.inventory)
        if etcd.options.flavour != "plain":  # These images have their own tools.
            at = arguments.index("--tools-image")
            del arguments[at : at + 2]
        self.python("requorum", *arguments)
        if etcd.options.past:
            self.witness = Witness(InStatefulSet(etcd))

    def start(self, *arguments: str) -> subprocess.Popen[str]:
        return subprocess.Popen(
            [sys.executable, "-m", *arguments],
            cwd=self.directory,
            env={**self.etcd.namespace.environment, "PYTHONPATH": str(self.checkout)},
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            start_new_session=True,
        )

    def finish(self, process: subprocess.Popen[str], exit: int = 0) -> str:
        """Wait for a command, and return its output on one line."""
        self.output, _ = process.communicate(timeout=900)
        self.exit = process.returncode
        print(f"$ {shlex.join(process.args[2:])}\n{self.output}", flush=True)
        assert process.returncode == exit, self.output
        assert "Traceback" not in self.output
        return " ".join(self.output.split())

    def python(self, *arguments: str, exit: int = 0) -> str:
        """Run a module. If the cluster has a past, a witness judges each run that may change it."""
        if self.witness is None or is_read_only(arguments):
            return self.finish(self.start(*arguments), exit)
        with self.witness.watching(arguments) as watched:
            watched.output = self.finish(self.start(*arguments), exit)
            watched.exit = exit
        return watched.output

    def command(self, verb: str, *flags: str) -> list[str]:
        confirmation = ["--confirm", self.name] if verb in ("recover", "abort") else []
        return ["requorum", verb, "-i", "prod.yaml", *confirmation, *flags]

    def run(self, verb: str, *flags: str, exit: int = 0) -> str:
        return self.python(*self.command(verb, *flags), exit=exit)

    def pytest(self, folder: str, *flags: str, exit: int = 0) -> str:
        arguments = [str(self.checkout / folder), "--inventory=prod.yaml", "--reports=reports", "-v", *flags]
        return self.python("pytest", *arguments, exit=exit)

    @property
    def done(self) -> Done:
        """The last run, with its summary, its problem codes and its steps."""
        journal = max(self.journals(), key=lambda path: path.stat().st_mtime_ns)
        return Done(self.exit, self.output, journal.parent, seconds=0)

    def assert_refused(self, code: str, *flags: str) -> None:
        """Assert that `recover` is refused with this problem code, and changes nothing."""
        spec = self.etcd.statefulset()["spec"]
        self.run("recover", *flags, exit=6)
        assert code in self.done.problems
        assert self.done.summary["changes_made"] == 0
        assert self.etcd.statefulset()["spec"] == spec

    def advised(self, start: str) -> list[str]:
        """Return the last command of the last output that begins with these words."""
        return shlex.split(re.findall(rf"^ +({start} .*)$", self.output, re.M)[-1])

    def follow(self) -> str:
        """Paste the command that a refusal has printed."""
        return self.python(*self.advised("python -m requorum recover")[2:])

    def recover_until(self, is_reached: Callable[[dict], bool], *flags: str) -> subprocess.Popen[str]:
        """Start a recovery, and suspend it once its journal has a matching record. It may end before that."""
        earlier = set(self.journals())
        process = self.start(*self.command("recover", *flags))
        read = 0

        def has_record() -> bool:
            nonlocal read
            for journal in set(self.journals()) - earlier:
                with journal.open("rb") as file:
                    file.seek(read)
                    while (line := file.readline()).endswith(b"\n"):
                        read += len(line)
                        if is_reached(json.loads(line)):
                            os.killpg(process.pid, signal.SIGSTOP)
                            return True
            return process.poll() is not None

        wait.until(has_record, "the recovery reaches the record", within=600, every=0.02)
        return process

    def recover_before(self, function: str) -> subprocess.Popen[str]:
        """Start today's runbook, and suspend it just before a step. It may end before that."""
        plugin = ["-p", "tests.rehearsal.statefulset.suspension", f"--suspend-before={function}"]
        options = ["--inventory=prod.yaml", "--reports=reports", f"--confirm={self.name}"]
        process = self.start("pytest", str(self.checkout / "runbook"), *options, *plugin)
        states = os.WSTOPPED | os.WEXITED | os.WNOHANG | os.WNOWAIT
        wait.until(lambda: os.waitid(os.P_PID, process.pid, states), "the recovery reaches the step", within=600)
        return process

    def kill(self, process: subprocess.Popen[str]) -> None:
        with suppress(ProcessLookupError):
            os.killpg(process.pid, signal.SIGKILL)
        self.finish(process, -signal.SIGKILL)

    def journals(self) -> list[Path]:
        return sorted(self.directory.glob("*/*/*/journal.jsonl"))

    def scale(self, replicas: int) -> None:
        self.etcd.namespace.admin("scale", "statefulset/etcd", f"--replicas={replicas}")

        def is_scaled() -> bool:
            return len(self.etcd.namespace.pods().keys() - {f"{OTHER}-0"}) == replicas

        wait.until(is_scaled, "the pods are scaled", within=120, every=0.5)

    def assert_nothing_left(self) -> None:
        statefulset = self.etcd.statefulset()
        assert statefulset["spec"] == self.spec
        annotations = set(statefulset["metadata"].get("annotations", ())) - {"requorum/lineage", "requorum/restored"}
        assert [name for name in annotations if name.startswith("requorum/")] == []
        pods = self.etcd.namespace.pods()
        assert [name for name, pod in pods.items() if "requorum/statefulset" in pod["metadata"]["labels"]] == []

    def assert_recovered(self) -> None:
        self.assert_nothing_left()
        self.etcd.wait_whole()
        for member in self.etcd.members:
            assert self.etcd.read_all(member, "/app/") == self.keys


def begins(function: str) -> Callable[[dict], bool]:
    """Match the record with which a step begins."""
    return lambda record: record["kind"] == "step-began" and record["step"].startswith(function)
