"""Try on a host what the survey can only assume: that files can be written, and that etcd runs in a sandbox.

Invariant: a trial removes what it creates, takes no lock, and reads none of the member's data. It uses the shell code of
the recovery itself, so that the two cannot disagree.
"""

from collections import defaultdict
from pathlib import PurePosixPath

from requorum.common.parsing.backup_names import WORKSPACE_PREFIX
from requorum.common.problems import Problem
from requorum.common.shell import sh, shell_script
from requorum.common.wording import lines
from requorum.hosts.changes import sandbox
from requorum.hosts.diagnosis.preflight.requirements import check_etcdutl, check_sandbox
from requorum.hosts.facts.host import HostFacts
from requorum.hosts.launchers.facts.runtime import TOOL, TOOLS
from requorum.hosts.recovery.fixtures.cluster import Cluster
from requorum.hosts.runtimes.image_tools import (
    DIRECTORY_FUNCTIONS,
    IS_DORMANT_FUNCTION,
    NO_PLACE,
    NO_PLACE_ADVICE,
    ExtractTools,
)
from requorum.hosts.runtimes.registry import runtime_of
from requorum.remote import harmless
from requorum.remote.answers import parse_answer

_PURPOSE = "tests data before a recovery or a restore uses it"


def try_requirements(cluster: Cluster, facts: HostFacts) -> list[Problem]:
    """Try what a recovery will do on a host that has passed `check_host`, and return what failed. Raises RemoteError."""
    result = cluster.run.remotes[facts.name].run(harmless(command(facts, cluster.backup.directory)), seconds=90)
    advice = "Check the load and the disks of the host, then rerun."
    errors = parse_answer(facts.name, result, parse, "the results of the trials", advice)
    return check_sandbox(facts, _PURPOSE) + [describe(facts, need, error) for need, error in errors.items()]


def requirement_notes(facts: HostFacts) -> list[str]:
    """Return what `try_requirements` has left out, and what only a restore would lack."""
    notes = [f"{problem.summary} {problem.remedy}" for problem in check_etcdutl(facts)]
    if not _has_programs(facts):
        notes.append("The programs of etcd's image were not tried in a sandbox, because the member does not respond.")
    return notes


def command(facts: HostFacts, backup: PurePosixPath) -> str:
    """Return the command whose output `parse` reads."""
    arguments = [f"{backup}/{WORKSPACE_PREFIX}XXXXXX", TOOLS, facts.machine.etcd_version, _engine_of(facts)]
    return sh(t"""#: try what a recovery needs, and leave nothing behind
{TOOL:raw}{sandbox.SAME:raw}{sandbox.STOP:raw}{sandbox.INSIDE:raw}{DIRECTORY_FUNCTIONS:raw}{IS_DORMANT_FUNCTION:raw}
start_sandbox() {{
{_start_sandbox(facts):raw}
}}
set -- {arguments:words}
{shell_script("hosts/recovery/trials.sh"):raw}""")


def parse(output: str) -> dict[str, str]:
    """Return the error of each need that is not met."""
    errors = defaultdict(list)
    for line in output.splitlines():
        need, _, error = line.partition("=")
        errors[need].append(error)
    return {need: lines(*messages) for need, messages in errors.items()}


def describe(facts: HostFacts, need: str, error: str) -> Problem:
    """Return the problem for one of the errors that `parse` returns."""
    if need == "state":
        summary = lines("A recovery could not write its marker, its lock or its temporary files:", error)
        return Problem("path-not-writable", facts.name, summary, "Make that directory writable, or free space there.")
    if need == "backup":
        summary = lines("No file can be written in the backup directory:", error)
        remedy = "Make it writable for root, or set another `backup.directory` in the inventory."
        return Problem("path-not-writable", facts.name, summary, remedy)
    if need == "tools":
        return Problem("tools-cannot-run", facts.name, lines(NO_PLACE, error), NO_PLACE_ADVICE)
    if need == "engine":
        engine = _engine_of(facts)
        summary = lines(f"{engine.title()} does not respond, so a recovery could not start etcd's container:", error)
        return Problem("docker-not-running", facts.name, summary, f"Find out why {engine.title()} fails on this host.")
    summary = lines(f"The sandbox etcd that {_PURPOSE} does not start:", error)
    remedy = (
        f"The owner of the data directory must be able to run etcd {facts.machine.etcd_version} on the host itself. "
        "Root must be able to create namespaces and mounts, and to change the owner of files in the backup directory."
    )
    return Problem("sandbox-unavailable", facts.name, summary, remedy)


def _engine_of(facts: HostFacts) -> str:
    """Return the engine through which a recovery would extract etcd's programs; empty if they are in no image."""
    extraction = runtime_of(facts).extract_tools(facts)
    return extraction.engine if isinstance(extraction, ExtractTools) else ""


def _has_programs(facts: HostFacts) -> bool:
    """Return whether etcd's programs can be run without creating a container or pulling an image."""
    return not _engine_of(facts) or (facts.api.status is not None and not facts.version_unconfirmed)


def _start_sandbox(facts: HostFacts) -> str:
    """Return shell code that runs etcd in the sandbox `$1`. It only prints its version, which spares the member's disk."""
    if check_sandbox(facts, _PURPOSE) or not _has_programs(facts):
        return "return 0"
    version = facts.machine.etcd_version
    unusable = f"etcd {version} does not run on the host itself. Install a static build of that version there."
    return sh(t"""same_etcd {version} &> /dev/null || {{ echo {unusable}; return 1; }}
local owner={facts.conf.data_dir}/.
[ -d "$owner" ] || owner=/
{sandbox.prepare('"$1"', '"$owner"', version, 0):raw}
{sandbox.run_to_end("--version"):raw} || {{ tail -n 3 "$scratch/log" 2> /dev/null; return 1; }}""")
