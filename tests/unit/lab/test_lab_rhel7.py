"""The fakes of RHEL 7's commands differ from current ones as the real commands do."""

from pathlib import Path

import pytest

from lab import LabError, Spec, standins
from tests.unit.local_shell import LocalShell, stand_in

CURRENT_SYSTEMCTL = r"""
case $* in *is-active*disabled) echo inactive; exit 3;; esac
[[ $* == *show* ]] || { echo "ran $*"; exit 3; }
while [ "$1" != show ]; do shift; done; shift
for unit; do
  [[ $unit == *.service ]] || continue
  printf '%bId=%s\nBindPaths=\nEnvironmentFiles=/a (ignore_errors=yes)\n' "$gap" "$unit"; gap='\n'
done
"""
A, B = (f"Id={unit}.service\nEnvironmentFile=/a (ignore_errors=yes)\n" for unit in "ab")
HEADER, LINE = "-- Logs begin at ", "2026-01-02T03:04:05+00:00 host etcd[1]: ready\n"


@pytest.fixture
def run(tmp_path):
    stand_in(tmp_path, "systemctl", CURRENT_SYSTEMCTL)
    stand_in(tmp_path, "journalctl", f"printf '{LINE}'")
    shell = LocalShell(Path(standins.__file__).with_name("rhel7"), variables={"REAL_PROGRAMS": str(tmp_path)})
    return lambda command: shell.run(command, seconds=20)


@pytest.mark.parametrize(
    ("command", "exit", "stdout", "stderr"),
    [
        ("systemctl show a.service b.service -p Id,EnvironmentFiles", 0, f"{A}\n{B}", ""),
        ("systemctl show a.service b.service -p Id -p EnvironmentFiles,BindPaths", 1, A, ""),
        ("systemctl is-active -q a", 3, "ran is-active -q a\n", ""),
        ("systemctl show a.service -p Id --value", 1, "", "systemctl: unrecognized option '--value'\n"),
        ("systemctl is-active disabled", 3, "unknown\n", ""),
        ("systemctl thaw a", 1, "", "Unknown operation 'thaw'.\n"),
        ("journalctl --grep x", 1, "", "journalctl: unrecognized option '--grep'\n"),
        ("journalctl -o short-unix", 1, "", "Unknown output format 'short-unix'.\n"),
        ("journalctl -n 5 -o cat", 0, LINE, ""),
        ("sync /missing", 0, "", "sync: ignoring all arguments\n"),
    ],
)
def test_a_command(run, command, exit, stdout, stderr):
    said = run(command)
    assert (said.exit, said.stdout, said.stderr) == (exit, stdout, stderr)


def test_the_service_log_has_a_heading_and_offsets_without_a_colon(run):
    heading, line = run("journalctl -u a -n 5 -o short-iso").stdout.splitlines(keepends=True)
    assert heading.startswith(HEADER)
    assert line == LINE.replace("+00:00", "+0000")


def test_a_masked_unit(run, tmp_path):
    (tmp_path / "a.service").symlink_to("/dev/null")
    stand_in(tmp_path, "systemctl", f"echo FragmentPath={tmp_path}/a.service; echo UnitFileState=masked")
    assert run("systemctl show a").stdout == "FragmentPath=/dev/null\nUnitFileState=bad\n"


def test_the_option_selects_the_rpms_etcd_and_unit():
    spec = Spec(rhel7=True)
    spec.validate()
    assert (spec.etcd, spec.exec_start) == ("3.2", "rhel")
    with pytest.raises(LabError, match="rhel7: requires topology 'external' or 'colocated'"):
        Spec(rhel7=True, topology="podman").validate()
