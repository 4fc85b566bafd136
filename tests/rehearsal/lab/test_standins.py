"""Verify that the fake OpenShift components behave like the real ones, including their failures. They use a real etcd."""

import json
import shlex
from collections.abc import Callable

import pytest

from lab import Lab, masters, wait
from lab.parallel import in_parallel
from lab.shell import Completed
from lab.spec import Host

Labs = Callable[..., Lab]
LIST = "get --raw '/api/v1/namespaces/default/services?resourceVersion=0'"
WATCH = "/api/v1/namespaces/default/services?watch=true"
POST = (
    f"cd /{masters.FOLDER} && curl -sS --max-time 30 -w '\\n%{{http_code}} %{{time_total}}' -H 'Content-Type: application/json' "
    "--cacert ca.crt --cert master.kubelet-client.crt --key master.kubelet-client.key --data-binary @- "
)
LEADER = "get configmap openshift-master-controllers -n kube-system"


@pytest.fixture
def colocated(labs: Labs) -> Lab:
    lab = labs(topology="colocated")
    masters.wait_ready(lab)
    return lab


def oc(lab: Lab, host: Host, arguments: str, stdin: str | None = None) -> Completed:
    return lab.run(host, masters.oc(host, arguments), stdin=stdin, check=False)


def service(name: str) -> str:
    body = {"kind": "Service", "apiVersion": "v1", "metadata": {"name": name, "namespace": "default"}}
    return json.dumps(body)


def create(lab: Lab, host: Host, name: str) -> Completed:
    return oc(lab, host, "create -f -", service(name))


def post(lab: Lab, host: Host, name: str) -> tuple[str, str, float]:
    """Create a Service with curl instead of oc. Return the response's message, its status code and the seconds taken."""
    url = f"https://{host.name}:8443/api/v1/namespaces/default/services"
    body, _, trailer = lab.run(host, f"{POST}{url}", stdin=service(name)).stdout.rpartition("\n")
    code, seconds = trailer.split()
    return json.loads(body)["message"], code, float(seconds)


def leader_lock(lab: Lab) -> tuple[str, str]:
    """Return the leader of the controllers and when it last renewed its lock; empty strings if there is no leader."""
    result = oc(lab, lab.hosts[0], LEADER)
    if result.returncode != 0:
        return "", ""
    lease = json.loads(json.loads(result.stdout)["metadata"]["annotations"]["control-plane.alpha.kubernetes.io/leader"])
    return lease["holderIdentity"], lease["renewTime"]


def cached_names(lab: Lab, host: Host) -> set[str]:
    return {item["metadata"]["name"] for item in json.loads(oc(lab, host, LIST).stdout)["items"]}


def watch_events(lab: Lab, host: Host, **query: object) -> list[tuple[str, str]]:
    """Watch for one second, and return the type and object name of each event."""
    path = "".join([WATCH, "&timeoutSeconds=1", *(f"&{key}={value}" for key, value in query.items())])
    result = oc(lab, host, f"get --raw '{path}'")
    assert result.returncode == 0, result.stderr
    events = map(json.loads, result.stdout.splitlines())
    return [(event["type"], event["object"].get("metadata", {}).get("name", "")) for event in events]


def test_api_server_without_quorum(colocated: Lab) -> None:
    """It reports healthy, but requests to etcd time out. After a restart it stays down until quorum returns."""
    lab, (first, second, third) = colocated, colocated.hosts
    assert create(lab, first, "one").stdout == "service/one created\n"
    assert create(lab, second, "one").stderr == 'Error from server (AlreadyExists): services "one" already exists\n'
    wait.until(lambda: cached_names(lab, third) == {"one"}, "another API server caches the Service", 5)
    assert leader_lock(lab)[0] in {host.name for host in lab.hosts}

    for host in (second, third):
        lab.run(host, "systemctl stop etcd")
    assert oc(lab, first, "get --raw /healthz").stdout == "ok"
    refused = create(lab, first, "two")
    timeout = "Internal error occurred: resource quota evaluates timeout"
    assert (refused.returncode, refused.stderr) == (1, f"Error from server (InternalError): {timeout}\n")
    message, code, seconds = post(lab, first, "two")
    assert (message, code) == (timeout, "500")
    assert 9 < seconds < 13
    assert oc(lab, first, "get service one").stderr.startswith("Error from server (Timeout): ")
    assert cached_names(lab, first) == {"one"}
    assert watch_events(lab, first) == [("ADDED", "one")]

    lab.run(first, f"systemctl restart {masters.API}")
    down = oc(lab, first, "get --raw /healthz")
    expected = f"The connection to the server {first.name}:8443 was refused - did you specify the right host or port?\n"
    assert (down.returncode, down.stderr) == (1, expected)
    waited = lab.run(first, f"sleep 35; systemctl show {masters.API} -p NRestarts -p SubState")
    assert set(waited.stdout.split()) == {"NRestarts=0", "SubState=running"}
    lab.run(first, "systemctl stop etcd")
    wait.until(lambda: oc(lab, second, "get --raw /healthz").returncode, "/healthz fails without any member", 20)
    for host in lab.hosts:
        lab.run(host, "systemctl start --no-block etcd")
    masters.wait_ready(lab)


def test_master_scripts_succeed_without_doing_anything(labs: Labs) -> None:
    """Test master-restart, master-exec and master-logs on masters whose components are systemd units."""
    lab = labs(masters=2, nodes=1, flannel=True)
    masters.wait_ready(lab)
    host = lab.record.masters[0]
    before = lab.run(host, f"systemctl show {masters.API} -p MainPID").stdout
    for component in ("etcd", "controller", "nonsense"):
        result = lab.run(host, f"master-restart {component}")
        assert (result.returncode, result.stderr) == (0, f"Component {component} is already stopped\n")
    assert lab.run(host, f"systemctl show {masters.API} -p MainPID").stdout == before
    assert lab.run(host, "master-restart", check=False).returncode == 1
    # Without static pods, master-exec runs on the host, whether or not the manifest directory exists, and master-logs
    # reads the unit's journal.
    for folder in ("! ls", "mkdir -p"):
        lab.run(host, f"{folder} /etc/origin/node/pods")
        assert lab.run(host, "master-exec etcd etcd cat", stdin="x").stdout == "x"
    assert "Stand-in for the master API" in lab.run(host, "master-logs api api --no-pager").stdout
    assert lab.run(host, "master-logs etcd etcd").stderr == "Component etcd is stopped or not running\n"
    assert lab.run(host, "master-exec etcd", check=False).returncode == 1
    no_config = lab.run(host, "oc --config=/nowhere --server=https://localhost:8443 get --raw /healthz", check=False)
    assert no_config.stderr == "error: stat /nowhere: no such file or directory\n"


def test_one_controller_leads_until_it_stops(colocated: Lab) -> None:
    lab, first = colocated, leader_lock(colocated)
    wait.until(lambda: leader_lock(lab) not in (first, ("", "")), "a leader renews its lock", 40, every=1)

    def stable_leader() -> str:
        """Return the leader, asserting that it stays the same for longer than an unrenewed lock lasts (15 s)."""
        seen: set[tuple[str, str]] = set()

        def renewed() -> bool:
            seen.add(leader_lock(lab))
            return len(seen) > 4

        wait.until(renewed, "the leader renews its lock four times, 5 s apart", 60, every=1)
        (leader,) = {holder for holder, _ in seen}
        return leader

    leader = stable_leader()
    lab.run(leader, f"systemctl stop {masters.CONTROLLERS}")
    wait.until(lambda: leader_lock(lab)[0] != leader, "another controller takes the lock", 60, every=1)
    other = leader_lock(lab)[0]
    assert other in {host.name for host in lab.hosts}
    lab.run(leader, f"systemctl start {masters.CONTROLLERS}")
    masters.wait_ready(lab)
    assert stable_leader() == other


def test_watch_sends_existing_objects_then_new_events(colocated: Lab) -> None:
    """Events arrive at once and through any API server, because each one's cache follows etcd."""
    lab, (first, second, _) = colocated, colocated.hosts
    assert create(lab, first, "one").returncode == 0
    wait.until(lambda: cached_names(lab, second) == {"one"}, "the other API server caches the Service", 5)
    version = int(json.loads(oc(lab, second, LIST).stdout)["metadata"]["resourceVersion"])
    watch = masters.oc(second, f"get --raw '{WATCH}&timeoutSeconds=60'")
    lab.run(second, f"touch /root/seen; systemd-run -q --unit=watching bash -c {shlex.quote(f'{watch} > /root/seen')}")
    wait.until(lambda: "one" in lab.run(second, "cat /root/seen").stdout, "the existing object arrives first", 5)
    assert create(lab, first, "two").returncode == 0
    assert oc(lab, first, "delete service two").returncode == 0
    wait.until(lambda: "DELETED" in lab.run(second, "cat /root/seen").stdout, "each event arrives at once", 5)
    seen = [json.loads(line) for line in lab.run(second, "cat /root/seen").stdout.splitlines()]
    assert [(event["type"], event["object"]["metadata"]["name"]) for event in seen] == [
        ("ADDED", "one"), ("ADDED", "two"), ("DELETED", "two"),
    ]  # fmt: skip
    assert lab.run(second, "systemctl is-active watching").stdout == "active\n"
    lab.run(second, "systemctl stop watching")
    assert watch_events(lab, second) == watch_events(lab, second, resourceVersion=0) == [("ADDED", "one")]
    assert watch_events(lab, second, resourceVersion=version) == [("ADDED", "two"), ("DELETED", "two")]
    assert watch_events(lab, second, resourceVersion=version, fieldSelector="metadata.name=one") == []
    lab.run(second, f"systemctl restart {masters.API}")  # its cache starts again at the current revision
    wait.until(lambda: oc(lab, second, "get --raw /healthz/ready").stdout == "ok", "the API server is ready", 60)
    assert watch_events(lab, second, resourceVersion=version) == [("ERROR", "")]
    unknown = oc(lab, second, f"get --raw '{WATCH}&fieldSelector=data=x'")
    assert "is not a known field selector" in unknown.stderr


def test_watch_cache_goes_stale_when_the_revision_goes_back(colocated: Lab) -> None:
    lab, host = colocated, colocated.hosts[0]
    assert create(lab, host, "old").returncode == 0

    def on_all_hosts(command: str) -> None:
        in_parallel(lambda one: lab.run(one, command), lab.hosts)

    on_all_hosts(f"systemctl stop {masters.CONTROLLERS} etcd && cp -a /var/lib/etcd /var/lib/etcd-then")
    on_all_hosts("systemctl start --no-block etcd")
    lab.wait_healthy()
    assert create(lab, host, "young").returncode == 0
    wait.until(lambda: cached_names(lab, host) == {"old", "young"}, "the API server caches its own write", 20)
    on_all_hosts("systemctl stop etcd && rm -rf /var/lib/etcd && cp -a /var/lib/etcd-then /var/lib/etcd")
    on_all_hosts("systemctl start --no-block etcd")
    lab.wait_healthy()
    assert oc(lab, host, "get service young").stderr == 'Error from server (NotFound): services "young" not found\n'
    assert oc(lab, host, "get service old").returncode == 0
    assert cached_names(lab, host) == {"old", "young"}  # stale
    assert create(lab, host, "again").returncode == 0  # reuses the revision of "young", so no event is sent
    assert watch_events(lab, host) == [("ADDED", "old"), ("ADDED", "young")]
    assert oc(lab, host, "delete service again").returncode == 0
    lab.run(host, f"systemctl restart {masters.API}")
    wait.until(lambda: oc(lab, host, "get --raw /healthz/ready").stdout == "ok", "the API server is ready", 60)
    assert cached_names(lab, host) == {"old"}
    assert create(lab, host, "again").returncode == 0
    assert watch_events(lab, host) == [("ADDED", "again"), ("ADDED", "old")]


def test_api_server_needs_etcd_client_info_despite_etcd_servers(colocated: Lab) -> None:
    lab, host = colocated, colocated.hosts[0]
    masters.edit_config(
        lab,
        host,
        "c['etcdClientInfo']['urls'] = ['https://127.0.0.1:1']\n"
        "c['kubernetesMasterConfig']['apiServerArguments']['etcd-servers'] = "
        f"['https://{lab.hosts[1].name}:2379,https://{lab.hosts[2].name}:2379']",
    )
    lab.run(host, f"systemctl restart {masters.API}")
    log = f"journalctl -u {masters.API} -o cat --no-pager"
    fatal = "dial tcp 127.0.0.1:1: connect: connection refused"
    wait.until(lambda: fatal in lab.run(host, log).stdout, "the API server gives up", 60, every=1)

    masters.edit_config(lab, host, f"c['etcdClientInfo']['urls'] = ['https://{host.name}:2379']")
    lab.run(host, f"systemctl restart {masters.API}")
    wait.until(lambda: oc(lab, host, "get --raw /healthz/ready").stdout == "ok", "the API server is ready", 60)
    assert create(lab, host, "explicit").returncode == 0
