"""Run Requorum on a lab's host, without SSH."""

import json
import re
import shlex
import subprocess
import sys
import sysconfig
from importlib import metadata
from pathlib import Path

from packaging.requirements import Requirement

from lab import Lab, machine
from tests.rehearsal.helpers.runbook_runs import PROJECT

PREFIX = "/opt/requorum"
KILLED = 137


def installed_names(distribution: str) -> set[str]:
    """Return the entries of site-packages that a distribution and its dependencies consist of."""
    names = {file.parts[0] for file in metadata.files(distribution) or ()} - {"..", "__pycache__"}
    for needed in map(Requirement, metadata.requires(distribution) or ()):
        if needed.marker is None or needed.marker.evaluate({"extra": ""}):
            names |= installed_names(needed.name)
    return names


def copy_python(lab: Lab, host: str, prefix: str) -> str:
    """Copy this Python to a host, with the shared libraries that it needs. Return the program's path there."""
    library, python = Path(sysconfig.get_path("stdlib")), Path(sys.executable).resolve()
    unused = [f"--exclude={name}" for name in ("site-packages", "test", "config-3*", "*.opt-?.pyc")]
    _copy(lab, host, python.parent, f"{prefix}/bin", python.name)
    _copy(lab, host, library.parent, f"{prefix}/lib", *unused, library.name)
    linked = subprocess.check_output(["ldd", python, *library.glob("lib-dynload/*.so")], text=True)
    present = lab.run(host, "ldconfig -p").stdout.split()
    for path in map(Path, set(re.findall(r"=> (/\S+)", linked))):
        if path.name not in present:
            _copy(lab, host, path.parent, "/usr/local/lib", "--dereference", path.name)
        elif path.resolve().is_relative_to(library.resolve().parent):
            # Python may bring a newer OpenSSL, which only its own modules may load.
            _copy(lab, host, path.parent, f"{prefix}/lib", "--dereference", path.name)
    lab.run(host, "ldconfig")
    return f"{prefix}/bin/{python.name}"


def _copy(lab: Lab, host: str, source: Path, target: str, *names: str) -> None:
    lab.run(host, f"mkdir -p {target}")
    root = f"/proc/{machine.init_pid(lab.record, lab.host(host))}/root"
    pack = shlex.join(["tar", "-C", str(source), "-c", *names])
    subprocess.run(["bash", "-o", "pipefail", "-c", f"{pack} | tar -x -C {root}{target}"], check=True)


class Console:
    """An operator's shell on a lab host, which gets a copy of this Python and this checkout."""

    def __init__(self, lab: Lab, host: str, user: str = "root") -> None:
        self._lab, self._host, self._user = lab, host, user
        self.variables = {"ETCDCTL_ENDPOINTS": "http://127.0.0.1:1", "LANG": "C.UTF-8"}
        self._python = copy_python(lab, host, PREFIX)
        _copy(lab, host, Path(sysconfig.get_path("purelib")), f"{PREFIX}/packages", *installed_names("requorum"))
        source = ("requorum", "runbook", "checks", "conftest.py", "pytest.ini", "pyproject.toml")
        _copy(lab, host, PROJECT, f"{PREFIX}/source", *source)
        _copy(lab, host, Path(__file__).parent, f"{PREFIX}/packages", "saboteur.py")

    def run(self, arguments: str, *values: str, exit: int = 0, kill_after: str = "") -> None:
        """Run `requorum ARGUMENTS` in the user's home directory, and check its exit code and that it prints these values."""
        variables = self.variables | {
            "PYTHONHOME": PREFIX,
            "PYTHONPATH": f"{PREFIX}/source:{PREFIX}/packages",
        }
        if kill_after:
            variables["REQUORUM_SABOTAGE"] = json.dumps({"change": kill_after, "how": "after"})
            arguments, exit = f"{arguments} -- -p saboteur", KILLED
        words = shlex.join(f"{name}={value}" for name, value in variables.items())
        script = f"cd; umask 077; env {words} {self._python} -m requorum {arguments} 2>&1; exit $?"
        line = shlex.join(["runuser", "-u", self._user, "--", "bash", "-c", script])
        done = self._lab.run(self._host, line, check=False, timeout=300)
        print(f"$ requorum {arguments}\n{done.stdout}{done.stderr}")
        assert done.returncode == exit
        for value in values:
            assert value in " ".join(done.stdout.split())
