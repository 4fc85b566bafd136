"""Plant secrets on a lab's hosts, and search a run's records for them."""

import json
from pathlib import Path

from lab import Lab, docker, flannel, masters, pods
from lab.parallel import in_parallel
from lab.spec import Host
from tests.planted import leaks, leaks_in_folder
from tests.rehearsal.helpers.runbook_runs import Done, chance, run

CONF = "/etc/etcd/etcd.conf"


class Planted(dict[str, str]):
    """A seeded random secret for each place that is looked up."""

    def __missing__(self, place: str) -> str:
        self[place] = f"Z{place}{chance('secret', place).getrandbits(48):012x}"
        return self[place]


def plant_on_host(lab: Lab, host: Host, secret: Planted) -> None:
    """Put secrets next to the lines that a recovery edits, so that they are the context of its diffs."""
    topology = lab.record.spec.topology
    script = f"""set -e
sed -i -e '/^ETCD_INITIAL_CLUSTER=/i # ask for {secret["comment"]}' -e '/^ETCD_INITIAL_CLUSTER=/a COLOUR={secret["conf"]}' \\
  -e '/^ETCD_INITIAL_CLUSTER_STATE=/a ETCD_FLAVOUR={secret["etcd"]}' {CONF}
if [ -f {masters.CONFIG} ]; then
  sed -i -e '/^  *- https:.*:2379/i \\  # {secret["yamlcomment"]}' -e '$a motto: {secret["master"]}' {masters.CONFIG}
fi
if [ -f {flannel.CONF} ]; then
  sed -i -E -e '/^FLANNEL_ETCD(_ENDPOINTS)?=/i # {secret["netcomment"]}' \\
    -e '/^FLANNEL_ETCD(_ENDPOINTS)?=/a SHAPE={secret["net"]}' {flannel.CONF}
fi
"""
    if topology == "static-pod":
        script += f"""python3 - <<'END'
import os, yaml
path = "/{pods.FOLDER}/etcd.yaml"
pod = yaml.safe_load(open(path))
pod["spec"]["containers"][0]["env"] = [{{"name": "WEATHER", "value": "{secret["pod"]}"}}]
text = yaml.safe_dump(pod).replace("    livenessProbe:", "    # {secret["podcomment"]}\\n    livenessProbe:")
open("/etc/origin/node/new", "w").write(text)
os.rename("/etc/origin/node/new", path)
END"""
    elif topology == "container":
        script += f"""sed -i 's/ --net=host / --net=host -e WEATHER={secret["docker"]} /' /etc/systemd/system/{docker.ETCD_UNIT}
grep -q WEATHER /etc/systemd/system/{docker.ETCD_UNIT}; systemctl daemon-reload"""
    else:
        script += f"""mkdir -p /etc/systemd/system/etcd.service.d
cat > /etc/systemd/system/etcd.service.d/site.conf <<'END'
[Service]
Environment=WEATHER={secret["unit"]}
ExecStartPre=/usr/bin/env
ExecStart=
ExecStart=/bin/bash -c "exec /usr/bin/etcd" {secret["argument"]}
END
systemctl daemon-reload"""
    lab.run(host, script)


def plant(lab: Lab) -> Planted:
    """Plant secrets on every host and in etcd, and return them."""
    secret = Planted()
    lab.etcdctl(lab.hosts[0], f"put /kubernetes.io/secrets/default/one {secret['value']}")
    if lab.record.spec.flannel:
        flannel.v2(lab, lab.hosts[0], f"-X PUT -d value={secret['v2']}", f"{flannel.PREFIX}/note")
    in_parallel(lambda host: plant_on_host(lab, host, secret), lab.hosts)
    lab.wait_healthy(within=120)
    return secret


def etcd_group(lab: Lab, secret: Planted) -> str:
    """Return the group [etcd] of an Ansible inventory, with secrets."""
    hosts = "".join(f"{host.name} mood='a {secret['host']}' # {secret['hostcomment']}\n" for host in lab.hosts)
    return f"[etcd]\n{hosts}# {secret['inicomment']}\n[etcd:vars]\nseason={secret['vars']}\n"


def run_and_search(lab: Lab, secret: Planted, inventory: Path, *arguments: str, exit: int = 0) -> Done:
    """Run, and assert that no secret is in the output, the JUnit file or the run's directory."""
    junit = inventory.with_name("junit.xml")
    done = run(lab, *arguments, f"--junit-xml={junit}", inventory=inventory)
    assert done.exit == exit, done.output
    assert done.folder is not None
    values = list(secret.values())
    found = leaks(done.output, values) + leaks(junit.read_bytes() if junit.exists() else b"", values)
    assert found + leaks_in_folder(done.folder, values) == []
    return done


def assert_recovery_leaks_nothing(lab: Lab, secret: Planted, inventory: Path) -> Done:
    """Recover a broken lab. The evidence must still show the edits, and the backup must have the whole files."""
    done = run_and_search(lab, secret, inventory, "-v")
    first, second, _ = lab.hosts
    records = [json.loads(line) for line in done.journal.read_text(encoding="utf-8").splitlines()]
    diffs = "\n".join(record.get("shown", "") for record in records)
    assert f"\n+ETCD_INITIAL_CLUSTER={first.name}=" in diffs
    assert "\n COLOUR=[redacted]" in diffs
    assert f"\n-{second.name} mood=[redacted]" in diffs
    assert f"- https://{second.name}:2379" in diffs
    backup = done.copies
    assert [path for path in (backup, *backup.rglob("*/")) if path.is_dir() and path.stat().st_mode & 0o077] == []
    assert any(secret["vars"].encode() in path.read_bytes() for path in backup.rglob("*") if path.is_file())
    assert secret["conf"] in lab.run(second, f"cat {CONF}").stdout
    return done
