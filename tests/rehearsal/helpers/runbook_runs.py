"""Run the runbook on a lab as an operator would, and assert on its output and on the hosts afterwards.

A lab is really broken the first time a test asks for a given state. Later tests restore that state from a saved copy.
"""

import base64
import json
import os
import random
import subprocess
import sys
import time
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import asdict, dataclass
from datetime import UTC, datetime
from functools import partial
from pathlib import Path

from lab import Lab, checksums, layout_files, saved, wait, writer
from lab.parallel import in_parallel
from lab.spec import Host
from lab.writer import Write
from requorum.common.fetched import find_directories
from requorum.etcd.bump import MARGIN, revision_by_clock
from requorum.plugin.output.layout import flatten
from tests.rehearsal.helpers import journals, witnesses

PROJECT = Path(__file__).parents[3]
SEED = os.environ.get("REQUORUM_SEED", "1")
"""The seed for random choices, such as which hosts are lost. Repeat a failed test with the same seed."""


@dataclass(frozen=True, slots=True)
class Done:
    """A finished run of the runbook or the checks.

    Attributes:
        exit: the exit code.
        output: standard output and standard error, interleaved.
        folder: the run's directory under reports/; None if the run ended before it had one.
        seconds: how long it took.
    """

    exit: int
    output: str
    folder: Path | None
    seconds: float

    @property
    def flat(self) -> str:
        """The output with its whitespace collapsed, for comparisons that ignore line wrapping."""
        return flatten(self.output)

    @property
    def report(self) -> Path:
        """The path of report.html."""
        return self._folder / "report.html"

    @property
    def journal(self) -> Path:
        """The path of journal.jsonl."""
        return self._folder / "journal.jsonl"

    @property
    def copies(self) -> Path:
        """The directory with what the run has fetched."""
        directories = find_directories(self._folder)
        assert directories, f"the run has fetched nothing; its output:\n{self.output}"
        return directories[0]

    @property
    def summary(self) -> dict[str, object]:
        """The contents of summary.json."""
        read = json.loads((self._folder / "summary.json").read_text(encoding="utf-8"))
        assert isinstance(read, dict)
        return read

    @property
    def problems(self) -> set[str]:
        """The problem codes that the run has recorded."""
        return journals.read_problem_codes(self.journal)

    @property
    def passed_steps(self) -> set[str]:
        """The names of the steps that passed, such as `fence`."""
        return journals.read_steps(self.journal, "passed")

    @property
    def failed_steps(self) -> set[str]:
        """The names of the steps that failed."""
        return journals.read_steps(self.journal, "failed")

    @property
    def _folder(self) -> Path:
        assert self.folder is not None, f"the run has no directory; its output:\n{self.output}"
        return self.folder


def chance(*what: object) -> random.Random:
    """Return a random generator for one purpose. It depends only on the seed, not on the order of the tests."""
    return random.Random(f"{SEED}:{what}")


def reports_of(lab: Lab) -> Path:
    """Return the reports directory of a lab. All runs share it, so that they see each other's lock."""
    return lab.record.directory / "reports"


def command(lab: Lab, *arguments: str, inventory: Path | None = None, reports: Path | None = None) -> list[str]:
    """Return the command line of a run. The path is `runbook/` unless the first argument is another one."""
    place = () if arguments and arguments[0].rstrip("/") in ("runbook", "checks") else ("runbook/",)
    where = ("--inventory", str(inventory or lab.inventory_path), "--reports", str(reports or reports_of(lab)))
    return [sys.executable, "-m", "pytest", *place, *arguments, *where]


def environment() -> dict[str, str]:
    """Return the environment for a run, without the outer pytest's variables.

    pytest gets `-v`, for each host's own findings, the whole confirmation and every step. The command ignores that.
    """
    inherited = {name: value for name, value in os.environ.items() if not name.startswith(("PYTEST_", "COV_"))}
    return inherited | {"PYTEST_ADDOPTS": "-v"}


def for_saboteur(wanted: dict[str, str]) -> dict[str, str]:
    """Return the extra environment variables for a run with `-p saboteur`."""
    return {"PYTHONPATH": str(Path(__file__).parent), "REQUORUM_SABOTAGE": json.dumps(wanted)}


HANGS = 1200
"""Seconds after which a run counts as hung. A pod in back-off takes minutes, and up to ten on a busy machine."""


def folders(lab: Lab, reports: Path | None = None) -> set[Path]:
    """Return the directories of all runs on this lab so far."""
    return {journal.parent for journal in (reports or reports_of(lab)).glob("*/*/journal.jsonl")}


def run(
    lab: Lab,
    *arguments: str,
    inventory: Path | None = None,
    reports: Path | None = None,
    beside: Mapping[str, str] | None = None,
    checkout: Path = PROJECT,
    is_watched: bool = True,
) -> Done:
    """Run `pytest runbook/ --inventory ... ARGUMENTS` to its end. Raises TimeoutExpired if it hangs.

    Args:
        lab: the hosts to run on.
        arguments: extra arguments. With `checks/` first, the checks run instead.
        inventory: an inventory other than the lab's own.
        reports: another reports directory, to simulate another operator's control node.
        beside: extra environment variables.
        checkout: the checkout whose runbook and library run.
        is_watched: the witness of a lab with a past writes during the run. Turn that off to compare checksums.
    """
    words = command(lab, *arguments, inventory=inventory, reports=reports)
    quiet = {"PYTEST_ADDOPTS": ""} if "-q" in arguments else {}
    other_node = {"XDG_STATE_HOME": f"{reports}-state"} if reports else {}
    variables = environment() | quiet | other_node | dict(beside or {})
    return finish(lab, words, checkout, variables, reports, is_watched=is_watched)


def run_installed(lab: Lab, venv: Path, directory: Path, *arguments: str) -> Done:
    """Run a virtual environment's `requorum ARGUMENTS -i INVENTORY` in a directory, with its default directories."""
    words = [str(venv / "bin/requorum"), *arguments, "-i", str(lab.inventory_path)]
    variables = {
        name: value for name, value in environment().items() if name not in ("PYTHONPATH", "REQUORUM_FETCH_DIR")
    }
    return finish(lab, words, directory, variables, directory / "reports")


def finish(
    lab: Lab,
    words: list[str],
    directory: Path,
    variables: dict[str, str],
    reports: Path | None,
    *,
    is_watched: bool = True,
) -> Done:
    """Run a command line to its end, under the lab's witness if it has one."""
    before, began = folders(lab, reports), time.monotonic()
    execute = partial(
        subprocess.run,
        words,
        cwd=directory,
        env=variables,
        stdin=subprocess.DEVNULL,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        encoding="utf-8",
        timeout=HANGS,
        check=False,
    )
    done = witnesses.watch(lab, words, execute) if is_watched else execute()
    new = sorted(folders(lab, reports) - before)
    assert len(new) <= 1, f"one run created several directories: {new}"
    assert new == [] or leaked_values(lab, new[0]) == []
    return Done(done.returncode, done.stdout, new[0] if new else None, time.monotonic() - began)


def leaked_values(lab: Lab, folder: Path) -> list[str]:
    """Return the client values that appear in a run's directory, plain or in base64. Only its backup may contain them."""
    written = (writer.read(path) for path in lab.record.directory.glob("writes*.jsonl"))
    values = {one.value.encode() for writes in written for one in writes[:: max(1, len(writes) // 4)]}
    forms = {form: value for value in values for form in (value, *_in_base64(value))}
    files = [path for path in folder.rglob("*") if path.is_file() and "backup" not in path.relative_to(folder).parts]
    return [
        f"{path}: {value.decode()}"
        for path in files
        for content in [path.read_bytes()]
        for form, value in forms.items()
        if form in content
    ]


def _in_base64(value: bytes) -> Iterator[bytes]:
    """Yield the part of a value's base64 that does not depend on its neighbours, for each of the three alignments."""
    for before in range(3):
        encoded = base64.b64encode(bytes(before) + value)
        yield encoded[(0, 2, 3)[before] : -4]


def assert_outcome(
    done: Done, *, exit: int, outcome: str, verdict: str | tuple[str, ...], problems: Iterable[str] = ()
) -> None:
    """Assert that the exit code, summary.json, report.html and the terminal all show this outcome, with no traceback.

    Args:
        verdict: empty if the run ended before it had one. If timing decides the verdict, a tuple of the possible ones.
        problems: problem codes that the run must have recorded.
    """
    assert done.exit == exit, done.output
    assert "Traceback" not in done.output, done.output
    summary = done.summary
    if isinstance(verdict, tuple):
        assert summary["verdict"] in verdict, done.output
        verdict = str(summary["verdict"])
    found = (summary["class"], summary["exit"], summary["verdict"], summary["journal_fault"])
    assert found == (outcome, exit, verdict, ""), done.output
    assert (f"\nverdict   {verdict}" in f"\n{done.output}") == bool(verdict), done.output
    assert set(problems) <= done.problems, f"the run has the codes {sorted(done.problems)}:\n{done.output}"
    page = done.report.read_text(encoding="utf-8")
    assert verdict in page
    assert str(done.report) in done.output, done.output


def not_undone(
    before: dict[str, dict[str, str]], after: dict[str, dict[str, str]], *, ran_on: bool = False
) -> list[str]:
    """Return what an abort did not restore. The backups are expected to stay.

    Args:
        ran_on: the survivor kept running through the loss of quorum. After the abort it is a new process that has no
            leader, so systemd reports it as activating and it serves nothing. That difference cannot be undone.
    """
    others = [
        ": /backup",
        f": {checksums.DEAF}: ",
        *[": process etcd:", ": etcd revision:", ": etcd members:"] * ran_on,
    ]
    return [line for line in checksums.changes(before, after) if not any(one in line for one in others)]


def assert_undone(lab: Lab, before: dict[str, dict[str, str]], *, verdict: str) -> Done:
    """Run `--abort` and assert that every host's checksums match `before`. The backups stay."""
    done = run(lab, "--abort")
    assert_outcome(done, exit=0, outcome="aborted", verdict=verdict)
    assert not_undone(before, lab.checksums()) == []
    return done


def assert_cluster_complete(lab: Lab, writes: Iterable[Write], hosts: Sequence[str | Host] | None = None) -> None:
    """Assert that all members (or those on `hosts`) are healthy, have the same data and have every acknowledged write."""
    wanted = list(lab.hosts) if hosts is None else [lab.host(one) for one in hosts]
    lab.wait_healthy(wanted, within=15)
    listed = lab.etcdctl(wanted[0], "member list").stdout.splitlines()
    assert len(listed) == len(wanted), listed
    assert all(", started, " in line and not line.endswith("true") for line in listed), listed
    assert writer.differences(lab, wanted) == []
    assert writer.missing(writes, writer.read_all(lab, wanted[0])) == []


def count_bumps(revision: int) -> int:
    """Return how many bumps of the last hour a revision contains. Only the first goes to the clock's revision."""
    clock = revision_by_clock(datetime.now(UTC))
    if revision < clock // 2:
        return revision // MARGIN  # Earlier releases added a fixed amount.
    return 1 + round((revision - clock) / MARGIN)


def left_behind(lab: Lab) -> list[str]:
    """Return the leftovers of a recovery: --force-new-cluster in any configuration or process, a fence, or a marker.

    restored.json and observed.json are none: they stay for as long as the cluster does.
    """
    script = r"""
grep -rnIE 'force.new.cluster' /etc/systemd /run/systemd /usr/lib/systemd/system /etc/{containers,etcd,environment} $settings -i
systemctl show $unit --property=ExecStart,Environment,EnvironmentFiles,DropInPaths | grep -iE 'force|requorum'
for pid in $(pidof etcd); do
    for file in cmdline environ; do tr '\0' '\n' < /proc/$pid/$file | grep -i force; done
done
find /etc/systemd /run/systemd /run/requorum* /var/lib/requorum ! -type d -path '*requorum*' \
    ! -name restored.json ! -name observed.json 2>/dev/null
find $data -maxdepth 1 -name proxy
find /etc /usr/lib/systemd/system -name '*.requorum.*'
[ ! -d /etc/origin/node/pods ] || find /etc/origin/node \( -name 'pods-stopped*' -o -name '.*' \)
[ -L /run/systemd/generator/multi-user.target.wants/$unit.service ] && wanted=generated || wanted=enabled
systemctl is-enabled $unit | grep -vx $wanted
if [ $unit = docker ]; then
    find /opt -name '*requorum*' ! -path '*/data/*'
    docker inspect $(docker ps -aq) | grep -iE 'force.new.cluster|requorum'
    docker inspect --format '{{.Name}} restart={{.HostConfig.RestartPolicy.Name}}' $(docker ps -aq) | grep -v =$policy
fi
ip rule | grep '^[123]:'
true
"""
    spec = lab.record.spec

    def search(host: Host) -> list[str]:
        units = {
            "container": "etcd_container",
            "static-pod": "origin-node",
            "compose": "docker",
            "docker-run": "docker",
        }
        unit = units.get(spec.topology, host.layout.unit)
        paths = layout_files.files(spec, lab.hosts, host)
        settings = " ".join(path for path in paths if "/systemd/" not in path and not path.startswith("/etc/etcd/"))
        variables = (
            f"unit={unit} settings='{settings}' data={spec.data_dir_of(host)} policy={host.layout.restart_policy}"
        )
        return lab.run(host, f"{variables}\n{script}").stdout.splitlines()

    found = in_parallel(search, lab.hosts)
    return [f"{host.short}: {line}" for host, lines in zip(lab.hosts, found, strict=True) for line in lines]


def state(lab: Lab, name: str, make: Callable[[], Iterable[Write]]) -> list[Write]:
    """Bring the lab into a named state and return its writes. `make` creates the state the first time only."""
    if name in saved.names(lab):
        lab.restore(name)
        return writer.read(_writes_file(lab, name))
    return keep(lab, name, make())


def keep(lab: Lab, name: str, writes: Iterable[Write]) -> list[Write]:
    """Save the lab's current state and the writes that it must contain, for `state`. Return the writes."""
    found = list(writes)
    text = "".join(json.dumps(asdict(one)) + "\n" for one in found)
    _writes_file(lab, name).write_text(text, encoding="utf-8")
    lab.save(name)
    return found


def broken(lab: Lab, hosts: Sequence[str], how: str, *, reboot_survivor: bool = False) -> list[Write]:
    """Write 200 acknowledged keys, then break `hosts` (see `Lab.break_hosts`). Return the writes."""
    name = broken_name(hosts, how, reboot_survivor=reboot_survivor)

    def make() -> list[Write]:
        writes = written(lab)
        lab.break_hosts(hosts, how, reboot_survivor=reboot_survivor)
        return writes

    is_new, writes = name not in saved.names(lab), state(lab, name, make)
    if is_new and reboot_survivor and how == "destroyed":
        # Saving freezes all hosts, and an emptied host can rejoin right after the thaw. The saved state is correct.
        lab.restore(name)
    return writes


def broken_name(hosts: Sequence[str], how: str, *, reboot_survivor: bool = False) -> str:
    """Return the name under which `broken` saves the state."""
    return "-".join([how, *hosts, *(["deaf"] if reboot_survivor else [])])


def written(lab: Lab, count: int = 200, hosts: Sequence[str] | None = None) -> list[Write]:
    """Write `count` keys and wait until every member written to has them. No write is in flight afterwards."""
    path = lab.record.directory / "writes.jsonl"
    path.unlink(missing_ok=True)
    client = writer.Writer(lab, path, hosts)
    writes = client.write(count)
    client.close()
    assert [one for one in writes if one.revision is None] == []
    _wait_for_same_revision(lab, list(lab.hosts) if hosts is None else [lab.host(one) for one in hosts])
    return writes


def declared_lost(lab: Lab, hosts: Iterable[str], to: Path) -> Path:
    """Write a copy of the lab's inventory with `lost: true` for some hosts to `to`, and return that path."""
    text = lab.inventory_path.read_text(encoding="utf-8")
    for host in map(lab.host, hosts):
        old = f"{host.name}: {{address: {host.address}}}"
        assert old in text, text
        text = text.replace(old, f"{host.name}: {{address: {host.address}, lost: true}}")
    to.write_text(text, encoding="utf-8")
    return to


def _wait_for_same_revision(lab: Lab, hosts: Sequence[Host]) -> None:
    clients = [lab.client(host) for host in hosts]
    try:
        wait.until(lambda: len({client.revision() for client in clients}) == 1, "all members at one revision", 10)
    finally:
        for client in clients:
            client.close()


def _writes_file(lab: Lab, name: str) -> Path:
    return lab.record.directory / f"writes-{name}.jsonl"
