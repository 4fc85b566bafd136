"""Hazards in the members' environment: hosts, logins, certificates and other operators.

Each test builds its state on real hosts and checks the verdict, the output and that nothing was changed. Unless a test
says otherwise, etcd-1 and etcd-2 have lost their data and etcd-0 would be the survivor.
"""

import re
from datetime import timedelta
from pathlib import Path

import pytest

from lab import Lab, pki
from lab.writer import Write
from requorum.hosts.facts import marker
from requorum.hosts.launchers.facts import service
from tests.rehearsal.helpers.hazards import (
    LOST,
    assert_preconditions_pass,
    firewall,
    joins_later,
    leaves_out,
    put,
    put_other_etcd,
    recovers,
    refused,
    reissue_certificates,
    remove_ca_key,
    stop,
    write_conf,
)
from tests.rehearsal.helpers.meetings import remove_firewall
from tests.rehearsal.helpers.power_loss import assert_tail_kept, grow_tail
from tests.rehearsal.helpers.runbook_runs import (
    assert_cluster_complete,
    assert_outcome,
    broken,
    left_behind,
    run,
    written,
)
from tests.rehearsal.helpers.surroundings import fingerprint, known_as, marker_text, user_with, with_hosts

DROP_IN = "/etc/systemd/system/etcd.service.d/temp.conf"
FLAG = "[Service]\nExecStart=\nExecStart=/usr/bin/etcd --force-new-cluster\n"
VARIABLE = "[Service]\nEnvironment=ETCD_FORCE_NEW_CLUSTER=true\n"


@pytest.fixture
def writes(lab3: Lab) -> list[Write]:
    """Return what the cluster of `lost` has acknowledged."""
    return broken(lab3, LOST, "destroyed")


@pytest.fixture
def lost(lab3: Lab, writes: list[Write]) -> Lab:
    """Return a lab that the runbook would recover: etcd-1 and etcd-2 have lost their data and are stopped.

    If they ran, they would bootstrap their own cluster as soon as they could not reach or trust the survivor.
    """
    stop(lab3, LOST)
    return lab3


# Earlier recovery attempts


@pytest.mark.parametrize(
    ("path", "text", "reload"),
    [
        pytest.param(DROP_IN, VARIABLE, True, id="variable"),
        pytest.param(DROP_IN, FLAG, True, id="flag"),
        pytest.param(DROP_IN, FLAG, False, id="not-reloaded"),
        pytest.param("/etc/etcd/etcd.conf", 'ETCD_FORCE_NEW_CLUSTER="true"\n', False, id="etcd.conf"),
    ],
)
@pytest.mark.parametrize("host", ["etcd-0", "etcd-1"])
def test_leftover_force_setting_is_removed(lab3: Lab, host: str, path: str, text: str, reload: bool) -> None:
    """A setting left from a manual attempt would remove every new member at the next start."""
    writes = broken(lab3, LOST, "destroyed")
    stop(lab3, LOST)
    old = lab3.run(host, f"cat {path} 2>/dev/null || true").stdout
    put(lab3, host, path, old + text)
    if reload:
        lab3.run(host, "systemctl daemon-reload")
    recovers(lab3, writes, [f"Remove --force-new-cluster: {lab3.host(host).name}"])


@pytest.mark.parametrize(
    ("text", "how"),
    [(FLAG, "--force-new-cluster"), (VARIABLE, "ETCD_FORCE_NEW_CLUSTER")],
    ids=["argv", "environ"],
)
def test_running_process_forced_by_hand_is_restarted(lab3: Lab, text: str, how: str) -> None:
    """An operator followed the guide up to the forced start. The drop-in is gone, but the process still has the flag."""
    # A saved state is like a power loss, after which a manual force can drop a write from the WAL. No host could join then.
    written(lab3)
    stop(lab3, LOST)
    for host in LOST:
        lab3.run(host, "rm -r /var/lib/etcd/member")
    put(lab3, "etcd-0", DROP_IN, text)
    lab3.run("etcd-0", f"systemctl daemon-reload && systemctl restart etcd && rm {DROP_IN} && systemctl daemon-reload")
    lab3.wait_healthy(["etcd-0"])
    says = [f"{how} in the running process", "3 of 3 members"]
    assert_outcome(run(lab3), exit=0, outcome="recovered", verdict="unfinished", says=says)
    assert left_behind(lab3) == []


def test_force_setting_in_a_working_cluster_is_removed(lab3: Lab) -> None:
    """The cluster is not healthy, because the next reboot of that host would break it."""
    lab3.run("etcd-1", "echo ETCD_FORCE_NEW_CLUSTER=true >> /etc/etcd/etcd.conf")
    says = ["etcd-1.example.com: --force-new-cluster is enabled, but not by Requorum (in /etc/etcd/etcd.conf)"]
    process = lab3.run("etcd-1", "pidof etcd").stdout
    assert_outcome(run(lab3), exit=0, outcome="recovered", verdict="unfinished", says=says)
    assert left_behind(lab3) == []
    assert lab3.run("etcd-1", "pidof etcd").stdout == process


def test_unreachable_survivor_of_an_unfinished_run_is_refused(lab3: Lab) -> None:
    """It may have been forced and accepted writes. The old members must not be started, though they are a quorum."""
    broken(lab3, LOST, "stopped")
    for host in ("etcd-1", "etcd-2"):
        put(lab3, host, marker.PATH, marker_text(lab3, "20261105T030000Z", "etcd-0"), mode="0600")
        put(lab3, host, service.FENCE, "[Unit]\nAssertPathExists=/this-host-is-fenced-by-requorum\n")
        lab3.run(host, "systemctl daemon-reload")
    lab3.power_off("etcd-0")
    says = [
        "etcd-0.example.com: The unfinished recovery 20261105T030000Z by ada@desk may have forced this host",
        "Bring the host up with its data",
        "If it will not come back, rerun with `--lost etcd-0.example.com`",
    ]
    done = refused(lab3, "unproven", says)
    assert "systemctl start etcd" not in done.flat


def test_unfinished_runs_with_different_survivors_are_refused(lost: Lab) -> None:
    """Two operators used two control nodes. The hosts do not show which of them forced a cluster."""
    put(lost, "etcd-0", marker.PATH, marker_text(lost, "20261105T030000Z", "etcd-0"), mode="0600")
    put(lost, "etcd-1", marker.PATH, marker_text(lost, "20261105T040000Z", "etcd-1"), mode="0600")
    line = "recovery 20261105T0{}0000Z by ada@desk, survivor {}.example.com"
    says = [f"etcd-{n}.example.com: {line.format(3 + n, f'etcd-{n}')}" for n in (0, 1)]
    says += ["[conflicting-recoveries]", "rerun with `--survivor etcd-0.example.com`"]
    refused(lost, "unproven", says)


# Host identity


def test_two_names_for_one_machine_are_refused(lost: Lab, tmp_path: Path) -> None:
    """Under its second name, the survivor would be fenced and emptied as a joiner."""
    second = lost.host("etcd-0").address.rpartition(".")[0] + ".200"
    lost.run(
        "etcd-0",
        f"ip address add {second}/24 dev $(ip -o -4 route show scope link | sed 's/.* dev \\([^ ]*\\).*/\\1/')",
    )
    known = known_as(lost, tmp_path / "known", {"etcd-0": "etcd-0", "etcd-1": "etcd-0", "etcd-2": "etcd-2"})
    inventory = with_hosts(lost, tmp_path / "i.yaml", {"etcd-1": f"address: {second}"}, known_hosts=known)
    says = ["etcd-0.example.com and etcd-1.example.com lead to the same machine", "Correct the address of"]
    refused(lost, "unproven", says, inventory=inventory)


def test_swapped_addresses_are_refused(lost: Lab, tmp_path: Path) -> None:
    """`lost: true` or `survivor:` would apply to a different machine than the operator intends."""
    one, other = lost.host("etcd-0"), lost.host("etcd-2")
    pairs = {"etcd-0": "etcd-2", "etcd-1": "etcd-1", "etcd-2": "etcd-0"}
    known = known_as(lost, tmp_path / "known", pairs)
    lines = {"etcd-0": f"address: {other.address}", "etcd-2": f"address: {one.address}"}
    says = [
        f"{one.name}: Its address leads to a machine whose host name is {other.name}",
        f"Check whether the addresses of {one.name} and {other.name} are swapped",
    ]
    refused(lost, "unproven", says, inventory=with_hosts(lost, tmp_path / "i.yaml", lines, known_hosts=known))


def test_unrelated_hostname_is_accepted(lost: Lab) -> None:
    """No other inventory host has this name, and the host key shows that it is the right machine."""
    lost.run("etcd-0", "hostname node-7.internal")
    done = assert_preconditions_pass(lost)
    assert "node-7.internal" in done.report.read_text(encoding="utf-8")


# Joiners


def test_joiner_with_another_ca_is_left_out(lost: Lab, writes: list[Write], tmp_path: Path) -> None:
    """Its files are consistent with each other. Only a comparison with the survivor's shows the fault."""
    pki.make_ca(tmp_path / "ca")
    reissue_certificates(lost, "etcd-2", ca=tmp_path / "ca")
    put(lost, "etcd-2", "/etc/etcd/ca.crt", (tmp_path / "ca/ca.crt").read_text(), owner="etcd:etcd", mode="0600")
    says = [
        "The peer certificate of etcd-2.example.com is not signed by a CA that etcd-0.example.com trusts",
        "The peer certificate of etcd-0.example.com is not signed by a CA that etcd-2.example.com trusts",
    ]
    leaves_out(lost, writes, ["etcd-2"], says)


def test_joiner_with_expired_certificates_is_left_out(lost: Lab, writes: list[Write]) -> None:
    remove_ca_key(lost)
    reissue_certificates(lost, "etcd-2", ends=timedelta(days=-1))
    done = leaves_out(lost, writes, ["etcd-2"], [])
    dates = r"/etc/etcd/peer\.crt expired on \d{4}-\d\d-\d\d\. The host's time is \d{4}-\d\d-\d\d"
    assert re.search(dates, done.flat), done.output


def test_joiner_whose_certificate_lacks_its_address_is_left_out(lost: Lab, writes: list[Write]) -> None:
    remove_ca_key(lost)
    reissue_certificates(lost, "etcd-2", names="old-name.example.com")
    address = lost.host("etcd-2").address
    leaves_out(
        lost, writes, ["etcd-2"], [f"/etc/etcd/peer.crt is not valid for {address}. Its SAN lists old-name.example.com"]
    )


@pytest.mark.parametrize("version", ["3.5.16", "3.3.25"])
def test_joiner_with_another_etcd_release_is_left_out(lost: Lab, writes: list[Write], version: str) -> None:
    """A wrapper script fakes the version."""
    wrapper = f'#!/bin/sh\n[ "$1" != --version ] || exec echo "etcd Version: {version}"\nexec /usr/bin/etcd.real "$@"\n'
    lost.run("etcd-2", "mv /usr/bin/etcd /usr/bin/etcd.real")
    put(lost, "etcd-2", "/usr/bin/etcd", wrapper, mode="0755")
    leaves_out(lost, writes, ["etcd-2"], [f"etcd is {version} here and 3.4.23 on etcd-0.example.com"])


def test_version_comes_from_the_binary_of_the_unit(lost: Lab) -> None:
    """A newer etcd in root's PATH that no unit starts is neither taken for the member's nor used in the sandbox."""
    put_other_etcd(lost, ["etcd-0", "etcd-2"])
    grow_tail(lost, "etcd-0")
    done = run(lost)
    assert_outcome(done, exit=0, outcome="recovered", verdict="lost", says=["3 of 3 members"])
    assert_tail_kept(done)


@pytest.mark.parametrize(
    ("behind", "verdict"),
    [
        ("etcd-0", "drop"),
        ("etcd-0", "reject with tcp reset"),
        ("etcd-2", "drop"),
    ],
)
def test_joiner_behind_a_firewall_is_left_out(lost: Lab, writes: list[Write], behind: str, verdict: str) -> None:
    """SSH works, but port 2380 is blocked. That shows only once the cluster accepts writes."""
    firewall(lost, behind, verdict)
    url = f"{lost.host(behind).address}:2380 ({lost.host(behind).name})"
    left_out = ["etcd-1", "etcd-2"] if behind == "etcd-0" else ["etcd-2"]
    done = run(lost)
    says = [f"{url} cannot be reached from this host", "[peer-port-blocked]"]
    assert_outcome(done, exit=0, outcome="recovered", verdict="lost", says=says)
    assert done.summary["missing"] == [lost.host(host).name for host in left_out]
    assert_cluster_complete(lost, writes, [host for host in lost.hosts if host.short not in left_out])
    remove_firewall(lost, behind)
    joins_later(lost, writes)


def test_rejecting_firewall_on_a_joiner_is_found_by_the_checks(lost: Lab) -> None:
    """Without a listener it looks like a closed port. The joiner's outgoing connections work, so the recovery does."""
    firewall(lost, "etcd-2", "reject with tcp reset")
    assert_outcome(run(lost), exit=0, outcome="recovered", verdict="lost", says=["3 of 3 members"])
    done = run(lost, "checks/")
    assert (done.exit, done.summary["class"]) == (1, "failed"), done.output
    blocked = lost.host("etcd-2")
    assert f"{blocked.address}:2380 ({blocked.name}) cannot be reached from this host" in done.flat, done.output


# How etcd is started


@pytest.mark.parametrize(
    "text",
    [
        pytest.param("[Service]\nExecStart=\nExecStart=/usr/bin/etcd --config-file /etc/etcd/etcd.yaml\n", id="flag"),
        pytest.param("[Service]\nEnvironment=ETCD_CONFIG_FILE=/etc/etcd/etcd.yaml\n", id="variable"),
    ],
)
@pytest.mark.parametrize("host", ["etcd-0", "etcd-2"])
def test_missing_yaml_configuration_is_refused(lost: Lab, host: str, text: str) -> None:
    """etcd would not start again, and would ignore etcd.conf if it did."""
    put(lost, host, DROP_IN, text)
    lost.run(host, "systemctl daemon-reload")
    refused(lost, "", [lost.host(host).name, "etcd.service needs /etc/etcd/etcd.yaml, which does not exist"])


# Disks


def test_full_backup_directory_is_refused(lost: Lab) -> None:
    lost.run("etcd-0", "mount -t tmpfs -o size=1m tmpfs /backup")
    done = refused(lost, "lost", ["etcd-0.example.com", "The backup directory has 1.0 MB free"])
    assert re.search(r"free, and needs \d+ MB for a backup", done.flat), done.output


@pytest.mark.parametrize(
    ("script", "place"),
    [
        ("mount -t tmpfs -o ro tmpfs /backup", "/backup"),
        ("rmdir /backup && touch /backup", "/backup"),
        (
            "cp -a /etc/etcd /root/etcd && mount -t tmpfs failed /etc/etcd && cp -a /root/etcd/. /etc/etcd && "
            "mount -o remount,ro /etc/etcd",
            "/etc/etcd",
        ),
        ("mount --bind /var/lib/etcd /var/lib/etcd && mount -o remount,ro,bind /var/lib/etcd", "/var/lib/etcd"),
        (
            "mkdir /mnt/etcd && mv /var/lib/etcd/member /mnt/etcd/ && ln -s /mnt/etcd/member /var/lib/etcd/member && "
            "mount --bind /mnt/etcd /mnt/etcd && mount -o remount,ro,bind /mnt/etcd",
            "/var/lib/etcd/member/wal",
        ),
    ],
    ids=["backup", "backup-is-a-file", "etc", "data", "behind-a-link"],
)
def test_unwritable_path_is_refused(lost: Lab, script: str, place: str) -> None:
    """A read-only file system, or a file in place of a directory, is found before the first change."""
    lost.run("etcd-0", script)
    advice = "dmesg" if "mount" in script else "move it away"
    refused(lost, "lost", ["etcd-0.example.com", f"Cannot write to {place}.", advice])


def test_joiner_whose_backup_directory_is_linked_into_the_data_is_left_out(lost: Lab, writes: list[Write]) -> None:
    """The inventory does not show the link. Step 50 would move the backup aside together with the data."""
    lost.run("etcd-1", "rmdir /backup && mkdir /var/lib/etcd/safe && ln -s /var/lib/etcd/safe /backup")
    says = [
        "etcd-1.example.com",
        "The backup directory /backup is inside /var/lib/etcd",
        "Set another `backup.directory`",
    ]
    leaves_out(lost, writes, ["etcd-1"], says)


@pytest.mark.parametrize(
    ("prepare", "directory", "phrase"),
    [
        ("true", "/var/lib", "/var/lib is or contains /var/lib, /var/lib/requorum, "),
        ("true", "/", "directory / is or contains /etc, /etc/etcd, "),
        ("ln -s /var /data", "/data/lib", "/data/lib is or contains /var/"),
    ],
    ids=["system", "root", "link"],
)
def test_data_directory_not_dedicated_to_etcd_is_refused(lost: Lab, prepare: str, directory: str, phrase: str) -> None:
    """Step 50 would move all of its contents aside. With /var/lib, that would destroy the host."""
    stop(lost, ["etcd-2"])
    # What the emptied etcd has written there would count as misplaced data.
    lost.run("etcd-2", f"rm -rf /var/lib/etcd/member; {prepare}")
    write_conf(lost, "etcd-2", "ETCD_DATA_DIR", directory)
    refused(lost, "lost", ["etcd-2.example.com", phrase, "orrect ETCD_DATA_DIR in /etc/etcd/etcd.conf"])


def test_joiner_with_unrelated_files_in_its_data_directory_is_left_out(lost: Lab, writes: list[Write]) -> None:
    """Step 50 would move them aside."""
    lost.run("etcd-2", "rm -rf /var/lib/etcd/member; mkdir /data && touch /data/www")
    write_conf(lost, "etcd-2", "ETCD_DATA_DIR", "/data")
    says = ["no etcd data, but it has other files: www", "orrect ETCD_DATA_DIR in /etc/etcd/etcd.conf"]
    leaves_out(lost, writes, ["etcd-2"], says)
    assert lost.run("etcd-2", "ls /data").stdout.split() == ["www"]


# SSH and sudo


def test_unknown_host_key_is_refused(lost: Lab, tmp_path: Path) -> None:
    """The host is declared lost, but its SSH server responds, so it does not count as lost."""
    known = known_as(lost, tmp_path / "known", {"etcd-0": "etcd-0", "etcd-1": "etcd-1"})
    line = f"address: {lost.host('etcd-2').address}, lost: true"
    inventory = with_hosts(lost, tmp_path / "i.yaml", {"etcd-2": line}, known_hosts=known)
    says = ["[host-login-failed] etcd-2.example.com", "SHA256:", "is not known"]
    says += ["Compare the fingerprint on the console of etcd-2.example.com", f">> {known}"]
    refused(lost, "unproven", says, inventory=inventory)


def test_changed_host_key_is_refused(lost: Lab, tmp_path: Path) -> None:
    known = known_as(lost, tmp_path / "known", {"etcd-0": "etcd-0", "etcd-1": "etcd-1", "etcd-2": "etcd-1"})
    line = f"address: {lost.host('etcd-2').address}, lost: true"
    inventory = with_hosts(lost, tmp_path / "i.yaml", {"etcd-2": line}, known_hosts=known)
    says = ["[host-login-failed] etcd-2.example.com", "may have been reinstalled", "ssh-keygen -R"]
    says += [fingerprint(lost, "etcd-1"), fingerprint(lost, "etcd-2")]
    refused(lost, "unproven", says, inventory=inventory)


@pytest.mark.parametrize(
    ("sudoers", "then", "says"),
    [
        ("ops ALL=(root) ALL\n", "true", ["a password is required", "NOPASSWD"]),
        ("# nobody\n", "true", ["a password is required", "NOPASSWD"]),
        ("ops ALL=(root) NOPASSWD: ALL\nDefaults requiretty\n", "true", ["a tty", "!requiretty"]),
        ("# no sudo\n", "chmod 0 /usr/bin/sudo && mv /usr/bin/sudo /root/", ["sudo", "Install sudo"]),
    ],
    ids=["password", "not-allowed", "requiretty", "not-installed"],
)
def test_sudo_failure_is_reported_with_its_remedy(
    lost: Lab, tmp_path: Path, sudoers: str, then: str, says: list[str]
) -> None:
    user_with(lost, sudoers)
    for host in lost.hosts:
        lost.run(host, then)
    inventory = with_hosts(lost, tmp_path / "i.yaml", {}, user="ops", sudo="true")
    refused(
        lost,
        "unproven",
        ["[no-host-reachable]", "etcd-0.example.com", *says],
        inventory=inventory,
    )


def test_unprivileged_user_is_refused(lost: Lab, tmp_path: Path) -> None:
    """The survey cannot read the configuration, and the advice says how to get root access."""
    user_with(lost, "# nobody\n")
    inventory = with_hosts(lost, tmp_path / "i.yaml", {}, user="ops", sudo="false")
    refused(lost, "", ["/etc/etcd/etcd.conf", "Permission denied", "sudo: true"], inventory=inventory)


NOISE = ("oops", "nonsense", "AUTHORISED USE ONLY", "uid=7", "uid=9")
"""What the banner and the profiles print."""


def test_output_of_banners_and_profiles_is_ignored(lost: Lab) -> None:
    """Their output is discarded and does not affect the facts."""
    for host in lost.hosts:
        put(lost, host.short, "/etc/issue.net", "AUTHORISED USE ONLY\nuid=7\nstatus=none\n")
        put(lost, host.short, "/etc/ssh/sshd_config.d/banner.conf", "Banner /etc/issue.net\n")
        for profile in ("/root/.bashrc", "/root/.profile", "/etc/profile.d/shout.sh", "/etc/bash.bashrc"):
            put(lost, host.short, profile, "echo LoadState=nonsense; echo uid=9; echo oops >&2\n")
        lost.run(host, "systemctl reload ssh")
    done = assert_preconditions_pass(lost)
    assert done.folder is not None
    files = {path.name: path.read_text(encoding="utf-8") for path in (done.journal, done.report)}
    for where, text in {"terminal": done.flat, **files}.items():
        assert [word for word in NOISE if word in text] == [], where
