"""The printed commands are run by bash on the directories of fake servers, with a systemctl that only records its calls."""

import json
import re
import shlex
import subprocess
import sys
import tarfile
from dataclasses import replace

import pytest
import yaml

from requorum.common.decisions import Decisions
from requorum.common.request import Request
from requorum.k3s.commands import Instructions, Stage, advise_on_quota
from requorum.k3s.facts import RESET_DONE
from requorum.k3s.settings import Token
from requorum.remote.probes.distributions import DISTRIBUTIONS
from requorum.run.verdict import Verdict
from tests.unit.safeguards.fake_k3s import TOKEN, FakeK3s
from tests.unit.safeguards.hazards import (
    BAD_WAL,
    CURRENT,
    EMPTIED,
    HEALTHY,
    LOST_QUORUM,
    UNREACHABLE,
    failing,
    serving,
    stopped,
)
from tests.unit.safeguards.situation import Situation

pytestmark = pytest.mark.slow


class Servers(FakeK3s):
    def connect(self):
        inventory = super().connect()
        if self.situation.restore:  # A bump would need a salvage and another plan before the commands.
            inventory["etcd"]["bump_revision"] = False
        return inventory

    def blocks(self, name):
        assert self.run.stage, self.run.diagnosis
        return [block.partition("\n")[2] for block in self.run.stage.blocks if block.startswith(f"On {name}, as root:")]

    def paste(self, name, functions=""):
        """Run the server's first block, and return its exit code."""
        script = self.blocks(name)[0].replace("/backup", f"{self.directory}/backup")
        script = script.replace("/run/systemd/system", str(self.directory))
        script = script.replace("/run/requorum-reset.sh", f"{self.directory}/requorum-reset.sh")
        prelude = f'systemctl() {{ echo "$*" >> {self.directory}/calls; }}\n{functions}\n'
        return subprocess.run(["bash", "-c", prelude + script], check=False).returncode


@pytest.fixture
def servers_in(tmp_path, monkeypatch):
    return lambda *members, **details: Servers(Situation(members, **details), tmp_path, monkeypatch)


def test_damaged_data_is_copied_and_moved_aside_only_once(servers_in):
    servers = servers_in(failing(BAD_WAL), serving(), serving())
    servers.recover()
    db = servers.root("etcd-0") / "data/server/db"
    original = (db / "etcd/member/snap/db").read_bytes()

    assert servers.paste("etcd-0", "tar() { return 2; }") != 0
    assert (db / "etcd/member").is_dir(), "a failed copy must stop the commands"

    assert servers.paste("etcd-0") == 0
    assert (db / "requorum-1/etcd/member/snap/db").read_bytes() == original
    assert not (db / "etcd").exists()
    archive = max((servers.directory / "backup").iterdir(), key=lambda path: path.stat().st_size)
    assert archive.stat().st_mode & 0o077 == 0
    with tarfile.open(archive) as copy:
        assert copy.extractfile("db/etcd/member/snap/db").read() == original
    [drop_in] = (servers.root("etcd-0") / "config.yaml.d").iterdir()
    assert yaml.safe_load(drop_in.read_text()) == {"server": "https://192.0.2.2:6443"}

    (db / "etcd").mkdir()
    (servers.directory / "calls").unlink()
    assert servers.paste("etcd-0") != 0
    assert (db / "etcd").is_dir()
    assert not (servers.directory / "calls").exists(), "a second paste must not stop the server"


@pytest.mark.parametrize("others", [(stopped(), stopped()), (stopped(), EMPTIED), (serving(), serving())])
def test_an_emptied_first_server_is_pointed_at_another_in_the_first_stage(servers_in, others):
    servers = servers_in(EMPTIED, *others)
    servers.recover()
    assert servers.paste("etcd-0") == 0
    assert (servers.directory / "calls").read_text() == "stop k3s.service\n"
    [drop_in] = (servers.root("etcd-0") / "config.yaml.d").iterdir()
    assert yaml.safe_load(drop_in.read_text())["server"] == "https://192.0.2.2:6443"


def test_a_flag_is_changed_in_the_unit(servers_in):
    servers = servers_in(serving(), serving(), EMPTIED)
    unit = servers.root("etcd-2") / "k3s.service"
    unit.write_text(unit.read_text().rstrip() + " '--server' 'https://[fd00::9]:6443' '--token=hush'\n")
    servers.recover()
    assert "hush" not in servers.run.stage.text
    assert servers.paste("etcd-2") == 0
    assert unit.read_text().endswith("'--server' 'https://192.0.2.1:6443' '--token=hush'\n")
    assert (servers.directory / "calls").read_text().endswith("daemon-reload\n")


@pytest.mark.parametrize("flag", ["", " '--server' 'https://[fd00::9]:6443/a&b'"])
def test_the_last_stage_leaves_the_settings_as_they_were(servers_in, flag):
    servers = servers_in(EMPTIED, serving(), serving())
    unit = servers.root("etcd-0") / "k3s.service"
    original = unit.read_text().rstrip() + flag + "\n"
    unit.write_text(original)
    servers.recover()
    assert servers.paste("etcd-0") == 0
    edited = unit.read_text()

    servers = servers_in(*HEALTHY)
    unit.write_text(edited)
    servers.recover()
    assert servers.run.diagnosis.verdict is Verdict.UNFINISHED
    assert servers.paste("etcd-0") == 0
    assert unit.read_text() == original
    assert list((servers.root("etcd-0") / "config.yaml.d").iterdir()) == []
    servers.recover()
    assert servers.run.diagnosis.verdict is Verdict.HEALTHY


@pytest.mark.parametrize(("members", "restores"), [(LOST_QUORUM, True), ((serving(), serving(), stopped()), False)])
def test_ranchers_own_restore_comes_first_but_only_if_one_is_needed(servers_in, members, restores):
    servers = servers_in(*members)
    servers.recover()
    assert "Rancher" not in servers.run.stage.purpose
    drop_ins = servers.root("etcd-1") / "config.yaml.d"
    drop_ins.mkdir()
    (drop_ins / "50-rancher.yaml").write_text('{"cni": "calico"}')
    servers.recover()
    assert servers.run.stage.purpose.startswith("Rancher manages this cluster")
    assert ("its own restore first" in servers.run.stage.purpose) == restores


def test_lost_quorum_makes_a_bumped_snapshot_and_plans_its_restore(servers_in):
    servers = servers_in(*LOST_QUORUM)
    servers.recover()
    assert re.search(r"salvage .* -o (\S+) --bump --accept-loss &&\n.* --restore \1$", servers.run.stage.text)
    assert servers.run.diagnosis.loss
    assert all(servers.blocks(name) for name in ("etcd-0", "etcd-1", "etcd-2"))


def test_a_restore_moves_the_other_servers_data_aside_before_the_reset(servers_in):
    servers = servers_in(stopped(None), stopped(), stopped(BAD_WAL), restore=CURRENT)
    servers.recover()
    text = servers.run.stage.text
    assert text.index("scp ") < text.index("On etcd-2") < text.index("sha256sum -c") < text.index("--cluster-reset ")
    assert " --server= " in servers.blocks("etcd-1")[0]
    assert "--cluster-reset" not in "".join(servers.blocks("etcd-0") + servers.blocks("etcd-2"))
    assert servers.paste("etcd-1") != 0
    assert (servers.root("etcd-1") / "data/server/db/etcd/member").is_dir(), "the snapshot is not on the server"


@pytest.mark.parametrize("fits", [True, False])
def test_no_server_is_stopped_unless_the_token_fits(servers_in, monkeypatch, fits):
    digest = Token.parse(TOKEN if fits else "another").digest
    monkeypatch.setattr("requorum.k3s.rules.read_token_digests", lambda inspection: (digest,))
    result = servers_in(*LOST_QUORUM).recover()
    assert bool(result.plan) == fits
    assert ("token-mismatch" in "".join(result.errors)) != fits
    assert digest not in "".join(result.errors)


def test_a_reinstalled_server_first_gets_the_token(servers_in):
    servers = servers_in(serving(), serving(), EMPTIED)
    (servers.root("etcd-2") / "data/server/token").write_text("K10b::server:new")
    config = servers.root("etcd-2") / "config.yaml"
    config.write_text(config.read_text().replace(TOKEN, "new"))
    servers.recover()
    run = servers.run
    stage = Instructions(run.inventory, run.survey, replace(run.work, token=Token.parse(TOKEN))).next_stage()
    assert re.search(r"ssh .* etcd-0 'cat \S+/server/token' \| ssh .* etcd-2 'install -D -m 600 ", stage.text)
    assert "systemctl start" not in stage.text


def test_a_full_quota_is_raised_and_only_then_disarmed(servers_in):
    servers = servers_in(*HEALTHY, alarm="NOSPACE", settings={"quota-backend-bytes": "20000"})
    for name in ("etcd-0", "etcd-1", "etcd-2"):
        (servers.root(name) / "data/server/db/etcd/config").write_text("quota-backend-bytes: 20000\n")
    servers.recover()
    assert servers.run.stage.text.rindex("systemctl restart") < servers.run.stage.text.index("DEACTIVATE")
    assert servers.paste("etcd-1") == 0
    servers.recover()
    assert servers.run.survey.servers["etcd-1"].settings.quota == 64 << 20

    for name in ("etcd-0", "etcd-1", "etcd-2"):
        (servers.root(name) / "data/server/db/etcd/config").write_text("quota-backend-bytes: 67108864\n")
    servers.recover()
    assert "DEACTIVATE" in servers.run.stage.text
    assert "restart" not in servers.run.stage.text


def test_the_etcd_of_rke2_is_stopped_after_its_unit(servers_in):
    servers = servers_in(serving(), serving(), failing(BAD_WAL))
    servers.recover()
    run = servers.run
    server = run.survey.servers["etcd-2"]
    server = replace(server, settings=replace(server.settings, distribution=DISTRIBUTIONS["rke2"]))
    survey = replace(run.survey, servers={**run.survey.servers, "etcd-2": server})
    text = Instructions(run.inventory, survey, run.work).next_stage().text
    assert text.index("systemctl stop") < text.index("pkill -f") < text.index("tar ")


def test_a_decision_about_data_ends_with_its_stage(servers_in, monkeypatch):
    flags = Decisions(replace=("etcd-2",))
    monkeypatch.setattr("requorum.common.invocation._current", Request(decisions=flags))
    servers = servers_in(*HEALTHY, flags=flags)
    assert servers.recover().plan.replaces == ("etcd-2",)
    assert "--replace" not in servers.run.stage.text


def add_setting(servers, name, line):
    with (servers.root(name) / "config.yaml").open("a") as config:
        config.write(line + "\n")


@pytest.mark.parametrize("has_log_file", [False, True])
def test_a_server_that_is_joining_is_left_alone(servers_in, has_log_file):
    servers = servers_in(serving(), serving(), EMPTIED)
    if has_log_file:
        add_setting(servers, "etcd-2", "log: /var/log/k3s.log")
        (servers.root("etcd-2") / "state").write_text("ActiveState=active\n")
    assert servers.recover().plan.replaces == ("etcd-2",), "its old member is in the way"
    for name in ("etcd-0", "etcd-1"):
        path = servers.root(name) / "answers/list"
        listed = json.loads(path.read_text())
        for member in listed["members"]:
            member["isLearner"] = member["name"] == "etcd-2"
        path.write_text(json.dumps(listed))
    assert "trying to join" in "".join(servers.recover().errors)


def test_a_server_without_etcd_is_not_reset(servers_in):
    servers = servers_in(serving(), serving(), EMPTIED)
    add_setting(servers, "etcd-2", "disable-etcd: true")
    assert "does not belong in the inventory" in "".join(servers.recover().errors)


def test_a_first_server_on_sqlite_rejoins(servers_in):
    servers = servers_in(EMPTIED, serving(), serving())
    add_setting(servers, "etcd-0", "cluster-init: false")
    db = servers.root("etcd-0") / "data/server/db"
    db.mkdir()
    (db / "state.db").write_text("objects")
    assert servers.recover().plan.replaces == ("etcd-0",)
    assert servers.paste("etcd-0") == 0
    assert (db / "requorum-1/state.db").read_text() == "objects"


def test_a_stopped_unit_is_started_although_its_etcd_serves(servers_in):
    servers = servers_in(*HEALTHY)
    (servers.root("etcd-1") / "state").write_text("ActiveState=inactive\n")
    (servers.root("etcd-1") / "open").write_text("open=/proc/1/fd/9 /member/snap/db\n")
    assert servers.recover().plan.starts == ("etcd-1",)


START_RESET = """
import os, subprocess, sys
from requorum.etcd.config.command import Files
from requorum.etcd.config.systemd import Service
from requorum.etcd.config.traced import plain
path = sys.argv[1]
command = Service([path], {}, Files({path: open(path).read()})).commands()[-1]
variables = {name: plain(value.text) for name, value in command.environment.items() if name.startswith("K3S_")}
subprocess.run([plain(word) for word in command.words], env=variables | {"PATH": os.defpath})
"""


@pytest.mark.parametrize("output", ["interrupted", f"Etcd is running, {RESET_DONE}."])
def test_only_a_finished_reset_is_started_and_counts_as_restored(servers_in, output):
    flags = Decisions(lost=("etcd-1", "etcd-2"))
    servers = servers_in(stopped(), UNREACHABLE, UNREACHABLE, restore=CURRENT, flags=flags)
    root = servers.root("etcd-0")
    db = root / "data/server/db"
    unit = root / "k3s.service"
    unit.write_text(f"{unit.read_text().rstrip()} '--agent-token=hush 1'\nEnvironment=K3S_TOKEN=hush2\n")
    (root / "k3s").write_text(
        f'#!/bin/sh\n[ "$1" = server ] || exit\ncp -a {db}/requorum-1/etcd {db}\necho "{output}"\n'
        f'printf "%s\\n" "$K3S_TOKEN" "$@" > {root}/received\n'
    )
    (root / "k3s").chmod(0o755)
    servers.recover()
    assert "hush" not in servers.run.stage.text
    reset_unit = servers.directory / "requorum-reset.service"
    functions = f"""sha256sum() {{ cat; }}
systemctl() {{
    echo "$*" >> {servers.directory}/calls
    case $* in
        cat*) cat {unit} ;;
        "start requorum-reset.service") {sys.executable} -c {shlex.quote(START_RESET)} {reset_unit} ;;
    esac
}}"""
    has_succeeded = RESET_DONE in output
    assert (servers.paste("etcd-0", functions) == 0) == has_succeeded
    received = (root / "received").read_text().splitlines()
    assert received[0] == "hush2"
    assert received[-5:-1] == ["--agent-token=hush 1", "--server=", "--etcd-s3=false", "--cluster-reset"]
    assert not list(servers.directory.glob("requorum-reset.*"))
    assert ("start --no-block" in (servers.directory / "calls").read_text()) == has_succeeded
    assert "server: https://192.0.2.1:6443" in (root / "config.yaml.d/zz-requorum-server.yaml").read_text()
    servers.recover()
    assert bool(servers.run.work.snapshot) != has_succeeded


def test_an_interrupt_stops_the_reset(servers_in):
    flags = Decisions(lost=("etcd-1", "etcd-2"))
    servers = servers_in(stopped(), UNREACHABLE, UNREACHABLE, restore=CURRENT, flags=flags)
    servers.recover()
    functions = f"""sha256sum() {{ cat; }}
systemctl() {{
    echo "$*" >> {servers.directory}/calls
    case $* in
        cat*) cat {servers.root("etcd-0")}/k3s.service ;;
        "start requorum-reset.service") kill -HUP $BASHPID ;;
    esac
}}"""
    assert servers.paste("etcd-0", functions) != 0
    calls = (servers.directory / "calls").read_text().splitlines()
    assert calls[-3:] == ["start requorum-reset.service", "stop requorum-reset.service", "daemon-reload"]
    assert not list(servers.directory.glob("requorum-reset.*"))


def test_the_advised_quota_overrides_that_of_an_earlier_repair(servers_in):
    servers = servers_in(*HEALTHY)
    drop_ins = servers.root("etcd-0") / "config.yaml.d"
    drop_ins.mkdir(exist_ok=True)
    (drop_ins / "zz-requorum-quota-backend-bytes.yaml").write_text('etcd-arg+: ["quota-backend-bytes=4294967296"]')
    servers.recover()
    blocks = re.split(r"\n(?=On )", advise_on_quota(servers.run.survey, 8 << 30))
    servers.run.stage = Stage("", blocks)
    assert servers.paste("etcd-0") == 0
    servers.recover()
    assert servers.run.survey.servers["etcd-0"].settings.quota == 8 << 30
