"""Password login and sudo passwords, with the real sshd, PAM and sudo, on hardened hosts."""

import base64
import tarfile
from pathlib import Path

from lab import Lab
from tests.rehearsal.helpers.hazards import LOST, put, stop
from tests.rehearsal.helpers.runbook_runs import Done, assert_cluster_complete, assert_outcome, broken, run
from tests.rehearsal.helpers.surroundings import user_with, with_hosts

PASSWORD, WRONG = "Kq7 'é$(x)%s-right", "Kq7-wrong"
SSH, SUDO = "REQUORUM_SSH_PASSWORD", "REQUORUM_BECOME_PASSWORD"
LOGIN_NOISE = ("AUTHORISED USE ONLY", "uid=7", "LoadState=nonsense", "oops-from-a-profile")


def require_passwords(lab: Lab) -> None:
    """Let `ops` log in only with a password: on etcd-1 by keyboard-interactive. On etcd-2, sudo does not ask."""
    user_with(lab, "ops ALL=(root) ALL\n", hosts=["etcd-0", "etcd-1"])
    user_with(lab, "ops ALL=(root) NOPASSWD: ALL\n", hosts=["etcd-2"])
    for host in lab.hosts:
        method = "KbdInteractiveAuthentication" if host.short == "etcd-1" else "PasswordAuthentication"
        put(lab, host.short, "/etc/ssh/sshd_config.d/00-password.conf", f"{method} yes\n")
        lab.run(host, "chpasswd && rm /home/ops/.ssh/authorized_keys", stdin=f"ops:{PASSWORD}\n")
        lab.run(host, "systemctl restart ssh")


def harden(lab: Lab) -> None:
    """Allow one session for each connection, let sudo record all input and output, and print text at each login."""
    for host in lab.hosts:
        put(lab, host.short, "/etc/issue.net", "AUTHORISED USE ONLY\nuid=7\nstatus=none\n")
        put(lab, host.short, "/etc/ssh/sshd_config.d/banner.conf", "Banner /etc/issue.net\n")
        for profile in ("/home/ops/.bashrc", "/root/.bashrc", "/etc/profile.d/shout.sh", "/etc/bash.bashrc"):
            put(lab, host.short, profile, "echo LoadState=nonsense; echo uid=9; echo oops-from-a-profile >&2\n")
        put(lab, host.short, "/etc/ssh/sshd_config.d/00-sessions.conf", "MaxSessions 1\n")
        put(lab, host.short, "/etc/sudoers.d/log", "Defaults log_input, log_output, !use_pty\n", mode="0440")
        lab.run(host, "systemctl restart ssh")


def assert_no_data_in_sudo_log(lab: Lab) -> None:
    """Databases, WALs and archives all contain NUL bytes."""
    read = "find /var/log/sudo-io -name %s -exec zcat -f {} + | base64"
    for host in lab.hosts:
        for stream in ("stdin", "stdout", "stderr"):
            logged = base64.b64decode(lab.run(host, read % stream).stdout)
            assert logged
            assert [part for part in (b"\0", b"PRIVATE KEY-", b"Kq7 ") if part in logged] == []


def failures(lab: Lab, service: str) -> list[int]:
    """Return how often PAM has checked a wrong password for this service, on each host."""
    logs = (lab.run(host, "journalctl --sync; journalctl -o cat").stdout for host in lab.hosts)
    return [log.count(f"pam_unix({service}:auth): authentication failure") for log in logs]


def assert_no_password_in(done: Done) -> None:
    assert done.folder is not None
    files = [path for path in done.folder.rglob("*") if path.is_file()]
    contents = {str(path): path.read_bytes() for path in files} | {"output": done.output.encode()}
    for archive in filter(tarfile.is_tarfile, files):
        with tarfile.open(archive) as opened:
            members = (opened.extractfile(member) for member in opened if member.isfile())
            contents[f"{archive}, unpacked"] = b"".join(member.read() for member in members if member)
    forms = (b"Kq7 ", b"%s-right", WRONG.encode(), base64.b64encode(PASSWORD.encode())[:16])
    assert [name for name, content in contents.items() if any(form in content for form in forms)] == []


def test_recovery_with_a_login_password_and_a_sudo_password(lab3: Lab, tmp_path: Path) -> None:
    writes = broken(lab3, LOST, "destroyed")
    stop(lab3, LOST)
    require_passwords(lab3)
    harden(lab3)
    inventory = with_hosts(lab3, tmp_path / "i.yaml", {}, user="ops", sudo="true")

    for variables, code in [
        ({}, "no-host-reachable"),
        ({SSH: WRONG}, "no-host-reachable"),
        ({SSH: PASSWORD}, "host-unreachable"),
        ({SSH: PASSWORD, SUDO: WRONG}, "host-unreachable"),
    ]:
        done = run(lab3, inventory=inventory, beside=variables)
        assert_outcome(done, exit=6, outcome="refused", verdict="unproven", problems=[code])
        assert_no_password_in(done)
    assert (failures(lab3, "sshd"), failures(lab3, "sudo")) == ([1, 1, 1], [1, 1, 0])

    done = run(lab3, "-n", "2", inventory=inventory, beside={SSH: PASSWORD, SUDO: PASSWORD})
    assert_outcome(done, exit=0, outcome="recovered", verdict="lost")
    assert_cluster_complete(lab3, writes)
    assert_no_data_in_sudo_log(lab3)
    # The report also has the earlier runs, whose refusals rightly quote what the hosts printed.
    evidence = done.output + done.journal.read_text(encoding="utf-8")
    assert [text for text in LOGIN_NOISE if text in evidence] == []
    assert_no_password_in(done)
    assert (failures(lab3, "sshd"), failures(lab3, "sudo")) == ([1, 1, 1], [1, 1, 0])
    assert [host.short for host in lab3.hosts if "Kq7" in lab3.run(host, "journalctl -o cat").stdout] == []
