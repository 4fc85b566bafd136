"""Scripts that start etcd are refused if a recovery could make them delete data. Bash judges each expectation."""

import json
import subprocess
from dataclasses import replace
from pathlib import Path

import pytest

from requorum.hosts.launchers.facts.observed import Launcher
from requorum.hosts.procedures.scripts import facts as script_facts
from requorum.hosts.procedures.scripts.facts import LauncherScripts
from requorum.offline.scripts.shell import Shell
from tests.unit.builders import conf, emptied
from tests.unit.hosts.diagnosis.observed_members import DOCKER, observed
from tests.unit.local_shell import LocalShell, stand_in

pytestmark = pytest.mark.slow

DELETING = {
    "on error": 'etcd || rm -rf "${DATA:?}"/*',
    "by exit code": 'etcd\ncode=$?\nif [ "$code" -ne 0 ]; then\n  rm -r -f -- $DATA/member\nfi',
    "after failures": "n=0; until etcd; do n=$((n + 1)); [ $n = 3 ] && { rm -rf $DATA; break; }; done",
    "in a trap": "wipe() { local at=$1; rm -rf $at; }\ntrap 'wipe $DATA' EXIT\netcd",
    "unknown files": 'for f in "$DATA"/*; do case $f in */member) ;; *) rm -rf "$f";; esac; done; exec etcd',
    "find": "find $DATA -mindepth 1 -maxdepth 1 ! -name member -exec rm -rf {} +; etcd",
    "xargs": "cd $DATA && ls | grep -v member | xargs rm -rf; etcd",
    "listing": "cd $DATA; for f in $(ls -A); do [[ $f == member || $f == x ]] || rm -rf $f; done; etcd",
    "read": 'while read -r f; do rm -f "$f"; done < <(find $DATA -maxdepth 1 -type f); etcd',
    "without a member": "if [ ! -d $DATA/member/none ]; then rm -rf $DATA/*; fi; etcd",
    "extended glob": "shopt -s extglob\nrm -rf $DATA/!(member)\netcd",
    "braces": "etcd || rm -rf $DATA/member/{snap,wal}",
    "moved": "etcd || mv $DATA $DATA.broken",
    "marker removed": "for i in 1 2; do [ -f $DATA/here ] || rm -rf $DATA/*; etcd || rm $DATA/here; done",
    "request made": "for i in 1 2; do [ -f $DATA/wipe ] && rm -rf $DATA/*; etcd || touch $DATA/wipe; done",
    "counted failures": "n=0; until etcd; do n=$((n + 1)); [ $n -ge 3 ] && { rm -rf $DATA; break; }; done",
    "tested status": "etcd; [ $? -ne 0 ] && rm -rf $DATA",
    "given argument": "while [ $# -gt 0 ]; do case $1 in start) rm -rf $DATA;; esac; shift; done; etcd",
    "after popd": "cd $DATA; pushd ../bin; popd; rm -rf ./*; etcd",
    "default is on": '[[ "${RESET:-1}" =~ ^(1|true)$ ]] && rm -rf $DATA; etcd',
    "sourced": '. "$(dirname "$0")/library"; etcd || reset',
    "shell": 'etcd || sh -c "rm -rf $DATA/member"',
}
HARMLESS = {
    "plain": "exec etcd",
    "other files": 'rm -f $DATA/etcd.pid $PIDFILE; t=$(mktemp -d); rm -rf "$t" $DATA/backup-$(date +%s); etcd',
    "old files": "find $DATA -name '*.broken' -delete; find $DATA/logs -type f 2> /dev/null | xargs -r rm; etcd",
    "variable": 'if [ "${RESET:-no}" = yes ] || [ -n "$WIPE" ]; then rm -rf $DATA; fi; etcd',
    "bare variable": 'if [ "$RESET" ] || [[ $WIPE ]]; then rm -rf $DATA/*; fi; etcd',
    "number": 'if [ "${RESET:-0}" -eq 1 ]; then rm -rf $DATA/*; fi; etcd',
    "lower case": 'if [ "${RESET,,}" = true ]; then rm -rf $DATA/*; fi; etcd',
    "pattern": 'if [[ "$RESET" =~ ^(1|true)$ ]]; then rm -rf $DATA/*; fi; etcd',
    "options": "while [ $# -gt 0 ]; do case $1 in --clean) rm -rf $DATA;; esac; shift; done; etcd",
    "getopts": "while getopts c o; do case $o in c) rm -rf $DATA;; esac; done; etcd",
    "pushd": "mkdir $DATA/../work && pushd $DATA/../work && rm -rf ./* && popd; etcd",
    "argument": "case $1 in start) etcd;; reset | wipe) rm -rf $DATA;; esac",
    "request": "[ -e $DATA/wipe ] && rm -rf $DATA/*; etcd",
    "not called": '. "$(dirname "$0")/library"; etcd  # rm -rf $DATA',
    "incomplete member": "[ -d $DATA/member/wal ] || rm -rf $DATA/member; etcd",
}
GUARDED = {
    "chain": 'clean() { [ -f "$M" ] || [ -z "$(ls -A "$DATA")" ] || { echo; rm -rf "${DATA:?}"/*; }; }\nclean; etcd || clean',
    "if": 'if [ -n "$(ls -A $DATA)" ] && ! test -e $M; then\n rm -rf $DATA/*\nfi\netcd && echo 1 > $M',
    "return": "function clean {\n if [[ -f $M ]]; then return 0; fi\n find $DATA -mindepth 1 -delete\n}\nclean; etcd",
    "predicate": "is_ready() { [ -f $M ]; }\nif is_ready; then echo; else rm -rf $DATA/*; fi; etcd",
}


class Host:
    def __init__(self, directory: Path, body: str) -> None:
        self.data = directory / "data"
        (self.data / "member/wal").mkdir(parents=True)
        for name in ("proxy", "here"):
            (self.data / name).touch()
        (directory / "library").write_text("reset() { rm -rf $DATA/member; }\n")
        self.programs = stand_in(directory / "bin", "etcd", "exit 1")
        self.script = directory / "start.sh"
        self.script.write_text(f"#!/bin/bash\nDATA=${{ETCD_DATA_DIR:-/none}} M=$DATA/.ready\n{body}\n")
        self.script.chmod(0o755)
        self.facts = replace(emptied(1), conf=conf(1, ETCD_DATA_DIR=str(self.data)))

    def scripts(self, *harmless: str) -> LauncherScripts:
        launcher = Launcher(
            "commands", "the start command", f"nohup {self.script} start &", "pkill etcd", has_operators_commands=True
        )
        return LauncherScripts(LocalShell(), observed(self.facts, launcher), harmless)

    def loses_files(self) -> bool:
        variables = {"PATH": f"{self.programs}:/usr/bin:/bin", "ETCD_DATA_DIR": str(self.data)}
        subprocess.run([self.script, "start"], env=variables, check=False, timeout=30)
        return not ((self.data / "proxy").exists() and (self.data / "member/wal").exists())


@pytest.mark.parametrize("name", [*DELETING, *HARMLESS])
def test_a_script_is_refused_if_bash_shows_that_it_deletes(tmp_path: Path, name: str) -> None:
    host = Host(tmp_path, (DELETING | HARMLESS)[name])
    problems = host.scripts().problems(starts_on_data=False)
    assert host.loses_files() == (name in DELETING)
    assert [problem.code for problem in problems] == ["launcher-deletes-data"] * (name in DELETING)
    for problem in problems:
        assert f"of {tmp_path}/" in problem.summary
        assert "touch" not in problem.remedy


@pytest.mark.parametrize("name", GUARDED)
def test_the_advice_for_a_missing_marker_makes_the_script_safe(tmp_path: Path, name: str) -> None:
    host = Host(tmp_path, GUARDED[name])
    [problem] = host.scripts().problems(starts_on_data=False)
    subprocess.run(["bash", "-c", problem.remedy.splitlines()[-1]], check=True)
    assert host.scripts().problems(starts_on_data=False) == []
    assert not host.loses_files()
    (host.data / ".ready").unlink()
    assert host.loses_files()


def test_the_inventory_can_vouch_for_one_script(tmp_path: Path) -> None:
    host = Host(tmp_path, DELETING["on error"])
    [problem] = host.scripts("/another.sh").problems(starts_on_data=False)
    assert f"harmless_scripts: [{json.dumps(str(host.script))}]" in problem.remedy
    assert host.scripts(str(host.script)).problems(starts_on_data=False) == []


def test_a_script_in_another_language_is_searched(tmp_path: Path) -> None:
    host = Host(tmp_path, "")
    host.script.write_text(
        "#!/usr/bin/python3\nif subprocess.call('etcd'):\n    shutil.rmtree(environ['ETCD_DATA_DIR'])\n"
    )
    [problem] = host.scripts().problems(starts_on_data=False)
    assert problem.summary.startswith(f"Line 3 of {host.script}")


def test_a_command_in_the_configuration_of_supervisord_is_followed(tmp_path: Path) -> None:
    host = Host(tmp_path, "")
    config = tmp_path / "etcd.conf"
    config.write_text(f'[program:etcd]\nenvironment=A="1",D="{host.data}"\ncommand=sh -c "etcd || rm -rf $D"\n')
    launcher = Launcher("supervisord", "the program etcd", "supervisorctl start etcd", "", files=(str(config),))
    [problem] = LauncherScripts(LocalShell(), observed(host.facts, launcher)).problems(starts_on_data=False)
    assert problem.summary.startswith("The command (the program etcd)")


@pytest.mark.parametrize(("entrypoint", "is_direct"), [("/usr/local/bin/etcd", True), ("/start.sh", False)])
def test_the_entry_script_of_a_container_is_followed(tmp_path: Path, entrypoint: str, is_direct: bool) -> None:
    host = Host(tmp_path, f"[ -f /library ] && [ ! -f /wipe ] || rm -rf $DATA\n{GUARDED['chain']}")
    inspected = {
        "Id": "1",
        "Name": "/etcd",
        "State": {},
        "HostConfig": {"RestartPolicy": {"Name": "always"}},
        "Config": {"Image": "etcd", "Entrypoint": [entrypoint], "Env": ["ETCD_DATA_DIR=/data"]},
        "Mounts": [{"Type": "bind", "Source": str(host.data), "Destination": "/data"}],
    }
    fake = f"if [ $1 = cp ]; then tar -cC {tmp_path} ${{2#*/}}; else echo '{json.dumps(inspected)}'; fi"
    shell = LocalShell(stand_in(host.programs, "podman", fake))
    source = observed(host.facts, replace(DOCKER, engine="podman"), data_dir="/data").conf.source
    source = replace(source, launch=replace(source.launch, image="etcd", volumes=((str(host.data), "/data"),)))
    scripts = LauncherScripts(shell, replace(observed(host.facts), conf=source.parse({})))
    assert scripts.starts_etcd_directly == is_direct
    for problem in scripts.problems(starts_on_data=False) or [None]:
        assert is_direct if problem is None else f"touch {host.data}/.ready" in problem.remedy
    (host.data / ".ready").touch()
    assert scripts.problems(starts_on_data=False) == []


def test_a_deletion_that_an_earlier_run_saw_stops_the_rerun(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    (tmp_path / "note").write_text("Look at /start.py.")
    monkeypatch.setattr(script_facts, "DELETION_NOTE", str(tmp_path / "note"))
    [problem] = Host(tmp_path, "etcd").scripts().problems(starts_on_data=False)
    assert "/start.py" in problem.summary


@pytest.mark.parametrize(
    ("path", "text", "is_found"),
    [
        ("/opt/hook", "#!/bin/sh\ncurl $url/v2/members -XPOST", True),
        ("/opt/hook", "#!/bin/sh\ncurl -XDELETE $url/v2/members/$id", True),
        ("/opt/hook", "#!/bin/sh\ncurl -d @member.json $url/v2/members", True),
        ("/opt/hook", "#!/bin/sh\ncurl -s $url/v2/members", False),
        ("/opt/hook", '#!/usr/bin/python3\nrun(["etcdctl", "member", "add", name])', True),
        ("/opt/hook", '#!/usr/bin/python3\nrun(["etcdctl", "member", "list"])  # no member add', False),
        ("/usr/bin/etcd-join", "#!/bin/sh\netcdctl member add m", True),
    ],
)
def test_a_change_of_members_is_found(path: str, text: str, is_found: bool) -> None:
    shell = Shell(read=lambda wanted: text if wanted == path else "", variables={}, data_dir="/data", files={})
    shell.run_program([path])
    assert bool(shell.effects.member_changes) == is_found
