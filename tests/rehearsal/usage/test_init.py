"""`requorum init` on a cluster without quorum, followed by the command that it prints."""

from pathlib import Path

from lab import checksums
from requorum.inventory import load
from tests.rehearsal.conftest import Labs
from tests.rehearsal.helpers import runbook_runs as runs
from tests.rehearsal.helpers.hazards import stop
from tests.rehearsal.helpers.init_runs import init_and_follow, requorum


def test_init_writes_inventories_that_lead_to_the_right_verdict(labs: Labs, tmp_path: Path) -> None:
    lab = labs(user="ops", ssh_port=2222, etcd_names="other")
    keys = ("--identity-file", str(lab.secrets / "id_ed25519"), "--known-hosts", str(lab.secrets / "known_hosts"))
    source = ("--from-host", f"ops@{lab.hosts[0].address}:2222", *keys)
    lines = "".join(f"{host.name} ansible_host={host.address}\n" for host in lab.hosts)
    (tmp_path / "hosts").write_text(
        f"[db]\n{lines}[etcd:children]\ndb\n[all:vars]\nansible_user=ops\nansible_port=2222\n"
    )
    runs.written(lab, 20)

    checked = init_and_follow(tmp_path, "--from-ansible", "hosts", *keys, "-o", "ansible.yaml")
    assert (checked.returncode, "verdict   healthy" in checked.stdout) == (0, True), checked.stdout
    written = requorum(tmp_path, "init", *source, "-o", "healthy.yaml")
    assert (written.returncode, written.stdout.endswith(" check -i healthy.yaml\n")) == (0, True), written.stdout

    lab.break_hosts(["etcd-1", "etcd-2"], "dead")
    # Shorten the list in the settings, so that only the member list gives the right hosts.
    original = lab.run("etcd-0", "cat /etc/etcd/etcd.conf").stdout
    lab.run("etcd-0", r"sed -i -E 's/^(ETCD_INITIAL_CLUSTER=[^,]*),.*/\1/' /etc/etcd/etcd.conf")
    assert lab.run("etcd-0", "cat /etc/etcd/etcd.conf").stdout != original
    checked = init_and_follow(tmp_path, *source, "-o", "outage.yaml")
    assert "plan" in checked.args
    assert "verdict   unproven" in checked.stdout, checked.stdout

    stop(lab, ["etcd-0"])
    before = lab.checksums()
    assert requorum(tmp_path, "init", *source, "-o", "stopped.yaml").returncode == 0
    assert checksums.changes(before, lab.checksums()) == []
    for name in ("healthy.yaml", "outage.yaml", "stopped.yaml"):
        found = [(h.name, h.address, h.ssh.port, h.ssh.sudo, h.lost) for h in load(tmp_path / name).etcd.hosts]
        assert found == [(f"m{n}", host.address, 2222, True, False) for n, host in enumerate(lab.hosts)], name

    text = (tmp_path / "stopped.yaml").read_text()
    for host in lab.hosts[1:]:
        text = text.replace(f"{host.address}}}", f"{host.address}, lost: true}}")
    (tmp_path / "stopped.yaml").write_text(text)
    assert "verdict   lost" in requorum(tmp_path, "check", "-i", "stopped.yaml").stdout
