"""Run the probes for OpenShift's masters with a real oc 4, against the real API server of a Kubernetes lab."""

import shutil

from lab import Lab, binaries, kubernetes
from lab.shell import Completed
from lab.spec import Host
from requorum.hosts.clients.openshift import api
from requorum.hosts.clients.openshift.config import KUBECONFIG

PACKAGE = "openshift-cli=4.20.2"
CLOSED_PORT = 1
PROBE = f"probed() {{\n{api.probe('master-restart api')}\n}}\nprobed"


def assert_probes_work(lab: Lab, host: Host) -> None:
    """Install oc on a control plane host, and assert that the probes report what its API server does."""
    shutil.copy(binaries.conda_program(PACKAGE, "oc"), lab.path_on(host, "/usr/local/bin/oc"))
    lab.run(host, f"install -D -m 600 /etc/kubernetes/admin.conf {KUBECONFIG}")

    def run(script: str, port: int = kubernetes.PORT) -> Completed:
        here = api.here(f"https://{host.address}:{port}")
        # The user's own kubeconfig must not matter.
        return lab.run(host, f"export KUBECONFIG=/dev/null\n{here}{script}", timeout=150, check=False)

    created = run("here create service clusterip seen-by-oc --clusterip=None -o 'jsonpath={.metadata.resourceVersion}'")
    version = int(created.stdout)

    probed = run(PROBE)
    assert (probed.returncode, probed.stderr) == (0, "")
    listed = api.parse_list(run(api.LIST).stdout)
    assert listed["seen-by-oc"] == version, listed
    assert not any(name.startswith("requorum-probe") for name in listed), listed

    refused = run(PROBE, CLOSED_PORT)
    assert refused.returncode == 1
    assert "cannot write" in refused.stderr
    assert "refused" in refused.stderr

    executed = run(f"here exec -n kube-system etcd-{host.name} -c etcd -- etcdctl version < /dev/null")
    assert executed.stdout.startswith("etcdctl version"), executed.stderr
