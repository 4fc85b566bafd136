"""Record what the commands of the facts print on real hosts, and what etcdctl of several versions prints.

    python record_hosts.py hosts NAME              a fresh lab of three hosts, which the recording breaks
    python record_hosts.py generation NAME         the same for another release, saved under etcd's version
    python record_hosts.py alarm NAME              the same with a NOSPACE alarm, with and without quorum
    python record_hosts.py etcdctl VERSION FOLDER  FOLDER contains that version's `etcd` and `etcdctl`

Run it from the project's root, as root, with PYTHONPATH=.
"""

import json
import sys
import tempfile
from collections.abc import Mapping
from pathlib import Path

from lab import Lab
from requorum.etcd.config.env_file import PATH
from requorum.hosts.facts.host import commands
from requorum.hosts.facts.state import service_log
from requorum.hosts.facts.state.api import API_COMMAND
from requorum.hosts.launchers.facts import service
from requorum.remote.script import exports
from tests.unit.hosts.facts.record_samples import Member, until
from tests.unit.local_shell import variables_of

RECORDED = Path(__file__).parent / "recorded" / "hosts"
ETCDCTL = Path(__file__).parent / "recorded" / "etcdctl"


def save(lab: Lab, state: str, host: str, *facts: str) -> None:
    """Save the output of these facts' commands on a host; all facts if none is given."""
    every = {"conf": f"cat {PATH}", **commands("/backup")}
    wanted = {fact: command for fact, command in every.items() if not facts or fact in facts}
    save_output(state, {fact: output_of(lab, host, command) for fact, command in wanted.items()})


def output_of(lab: Lab, host: str, command: str) -> dict[str, int | str]:
    done = lab.run(host, exports(variables_of(lab.run(host, f"cat {PATH}").stdout)) + command, check=False)
    return {"exit": done.returncode, "stdout": done.stdout, "stderr": done.stderr}


def save_output(state: str, outputs: Mapping[str, object]) -> None:
    RECORDED.mkdir(parents=True, exist_ok=True)
    (RECORDED / f"{state}.json").write_text(json.dumps(outputs, indent=1) + "\n", encoding="utf-8")
    print(state, "recorded")


def record_hosts(name: str) -> None:
    lab = Lab.attach(name)
    changing = ("unit", "process", "api")
    save(lab, "healthy", "etcd-0")
    lab.run("etcd-1", "systemctl stop etcd")
    save(lab, "stopped", "etcd-1", *changing)
    lab.run("etcd-1", "systemctl mask etcd", check=False)
    save(lab, "masked", "etcd-1", *changing)
    lab.run("etcd-1", "systemctl unmask etcd")
    text = "[Unit]\nAssertPathExists=/this-host-is-fenced-by-requorum\n"
    fence = f"mkdir -p {Path(service.FENCE).parent} && printf %s '{text}' > {service.FENCE} && systemctl daemon-reload"
    lab.run("etcd-1", fence)
    save(lab, "fenced", "etcd-1", *changing)
    lab.run("etcd-1", f"rm {service.FENCE} && systemctl daemon-reload && systemctl start etcd")
    lab.power_off("etcd-2")
    lab.destroy_data("etcd-2")
    lab.boot("etcd-2")
    failing = "systemctl show etcd -p SubState,Result | grep -Eq 'auto-restart|failed|exit-code'"
    until("the emptied host to fail", lambda: lab.run("etcd-2", failing, check=False).returncode == 0)
    save(lab, "emptied", "etcd-2", *changing, "machine")
    lab.power_off("etcd-0", "etcd-1", "etcd-2")
    lab.boot("etcd-0")
    starting = "systemctl show etcd -p SubState | grep -q =start && pgrep -x etcd"
    until("the survivor to start", lambda: lab.run("etcd-0", starting, check=False).returncode == 0)
    save(lab, "deaf", "etcd-0", *changing, "machine")


def record_generation(name: str) -> None:
    """Record a healthy member, and its service log and API responses once it is alone."""
    lab = Lab.attach(name)
    wanted = {fact: commands("/backup")[fact] for fact in ("machine", "unit", "process", "api")}
    outputs = {fact: output_of(lab, "etcd-0", command) for fact, command in wanted.items()}
    lab.run("etcd-1", "systemctl stop etcd")
    lab.run("etcd-2", "systemctl stop etcd")
    alone = lambda: "lost leader" in lab.run("etcd-0", service_log.CONTACT_COMMAND).stdout  # noqa: E731
    until("the leader to be lost", alone)
    outputs |= {
        "contact": output_of(lab, "etcd-0", service_log.CONTACT_COMMAND),
        "api-alone": output_of(lab, "etcd-0", wanted["api"]),
    }
    save_output(lab.run("etcd-0", "etcd --version").stdout.split()[2], outputs)


def record_alarm(name: str) -> None:
    """Record a member's responses while an alarm is active, with and without quorum."""
    lab = Lab.attach(name)
    outputs = {"api": output_of(lab, "etcd-0", API_COMMAND)}
    lab.run("etcd-1", "systemctl stop etcd")
    lab.run("etcd-2", "systemctl stop etcd")
    until("the leader to be lost", lambda: "lost leader" in lab.run("etcd-0", service_log.CONTACT_COMMAND).stdout)
    outputs["api-alone"] = output_of(lab, "etcd-0", API_COMMAND)
    save_output(lab.run("etcd-0", "etcd --version").stdout.split()[2] + "-nospace", outputs)


def record_etcdctl(version: str, binaries: Path) -> None:
    ETCDCTL.mkdir(parents=True, exist_ok=True)
    with tempfile.TemporaryDirectory() as folder:
        member = Member(version, binaries, Path(folder), "m0")
        member.start([member], "new")
        try:
            until("the member", member.serves)
            learner = [] if version.startswith(("3.2", "3.3")) else ["--learner"]
            status, hashkv = member.json("endpoint", "status"), member.json("endpoint", "hashkv", "--rev=1")
            member.ctl("member", "add", "m1", "--peer-urls=http://127.0.0.1:1", *learner)
            outputs = {"status": status, "hash": hashkv, "list": member.json("member", "list")}
        finally:
            member.kill()
    (ETCDCTL / f"{version}.json").write_text(json.dumps(outputs, indent=1) + "\n", encoding="utf-8")
    print(version, "recorded")


if __name__ == "__main__":
    if sys.argv[1] == "hosts":
        record_hosts(sys.argv[2])
    elif sys.argv[1] == "generation":
        record_generation(sys.argv[2])
    elif sys.argv[1] == "alarm":
        record_alarm(sys.argv[2])
    else:
        record_etcdctl(sys.argv[2], Path(sys.argv[3]))
