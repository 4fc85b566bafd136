"""Real etcd judges the guard of an emptied host, and the barrier behind which every launcher starts."""

import pytest

from requorum.hosts.changes.guard import LAUNCH, EndGuard, StartGuard, TryStart
from requorum.hosts.runtimes.data_only.changes import StartLauncher, TryFence
from tests.unit.local_shell import LocalShell

pytestmark = pytest.mark.always

SETUP = """set -eE
trap 'echo "failed: $BASH_COMMAND" >&2' ERR
ip link set lo up
for directory in /run /var/log /var/lib; do mount -t tmpfs none $directory; done
mkdir /run/lock /run/data
sleep 300 & holder=$!
echo "token $holder $(cut -d ' ' -f 22 /proc/$holder/stat)" > /run/lock/requorum.lock
await() { timeout 30 bash -c "until $1; do sleep 0.05; done"; }
"""
VARIABLES = {"etcd_peer_addresses": "192.0.2.2:2380", "etcd_client_addresses": "192.0.2.1:2379"}
MEMBER = "etcd --data-dir /run/data --initial-advertise-peer-urls http://192.0.2.2:2380"
"""It is a cluster of one, which would accept writes at once."""
OTHER = (
    "etcd --data-dir /run/queue --listen-peer-urls http://127.0.0.1:2382 "
    "--listen-client-urls http://127.0.0.1:2383 --advertise-client-urls http://127.0.0.1:2383"
)

SURVIVOR = """unshare --net sleep 300 & survivor=$!
await "! [ /proc/$survivor/ns/net -ef /proc/self/ns/net ]"
ip link add here type veth peer name there netns $survivor
ip addr add 192.0.2.2/24 dev here
ip link set here up
there() { nsenter --net=/proc/$survivor/ns/net "$@"; }
there sh -c 'ip link set lo up && ip addr add 192.0.2.1/24 dev there && ip link set there up'
cp "$(type -P etcd)" /run/survivor
there /run/survivor --data-dir /run/survivor.etcd --advertise-client-urls http://192.0.2.1:2379 \\
    --listen-client-urls http://192.0.2.1:2379,http://192.0.2.1:2383 2> /dev/null &
await 'etcdctl --endpoints 192.0.2.1:2379 put a b'
rules=$(ip rule)
is_unchanged() {
    [ "$(etcdctl --endpoints 192.0.2.1:2379 member list | wc -l)" = 1 ] && [ "$(ip rule)" = "$rules" ]
}
"""
"""A cluster of one serves in another network namespace, which stands for another host."""
ADD_WITH_ETCDCTL = (
    "etcdctl --endpoints 192.0.2.1:2379 --command-timeout 60s member add m --peer-urls http://192.0.2.2:2380"
)
ADD_OVER_HTTP = r"""(body='{"peerURLs": ["http://192.0.2.2:2380"]}'; exec 3<> /dev/tcp/192.0.2.1/2379 &&
printf 'POST /v3/cluster/member/add HTTP/1.0\r\nContent-Length: %d\r\n\r\n%s' ${#body} "$body" >&3 && head -n 1 <&3)"""


@pytest.fixture
def run(etcds, tmp_path):
    programs = max(etcds, key=lambda etcd: etcd.version).folder

    def run(start, script, *, is_known=False):
        changes = {
            "guard": StartGuard("host"),
            "learn": TryStart("host", start, "true"),
            "end": EndGuard("host"),
            "try": TryFence("host", start, "true", "/start.sh"),
            "start": StartLauncher("host", start, "true", serves=False),
        }
        for name, change in changes.items():
            (tmp_path / name).write_text(change.script())
        (tmp_path / "all").write_text(f"{SETUP}PATH={programs}:$PATH\n{script}")
        variables = dict(VARIABLES)
        if is_known:
            variables |= {
                "etcd_launcher": "yes",
                "etcd_operators_commands": "yes",
                "etcd_data_dir": "/run/data",
                "etcd_fence": "/run/data/proxy",
            }
            variables |= {"etcd_wal_dir": "/run/data/member/wal", "etcd_log_files": "/var/log/requorum-start.log"}
        shell = LocalShell(alone=True, variables=variables)
        result = shell.run(f"cd {tmp_path} && unshare --net bash all; exit", seconds=120)
        assert result.exit == 0, result.stderr
        return result.stdout

    return run


def test_the_member_does_not_elect_itself_until_the_guard_has_ended(run):
    member = f"{MEMBER} --initial-cluster kv=http://192.0.2.2:2380"
    run(
        f"etcd --version && cd /run && ETCD_NAME=kv {member}",
        f"""bash learn
grep -az ETCD_NAME=kv /run/requorum-guard/observed/environ
[ /run/requorum-guard/observed/cwd -ef /run ]
while :; do {member} --name kv || echo >> /run/exits; done 2>> /var/log/requorum-start.log &
await '[ "$(wc -l < /run/exits)" -gt 10 ]'
if grep 'became leader' /var/log/requorum-start.log >&2; then exit 1; fi
bash end
await "grep -q 'became leader' /var/log/requorum-start.log"
""",
    )


def test_another_applications_etcd_is_neither_killed_nor_adopted(run):
    run(
        f"sleep 1; {MEMBER}",  # Without a matching initial-cluster, it exits at once.
        f"""{OTHER} 2> /dev/null & other=$!
while :; do etcd --data-dir /run/crashing --initial-cluster a=http://127.0.0.1:2384 || sleep 0.1; done 2> /dev/null &
bash learn
grep -azx /run/data /run/requorum-guard/observed/cmdline
await 'etcdctl --endpoints 127.0.0.1:2383 put a b'
kill -0 $other
""",
    )


def test_a_supervised_member_is_adopted_unless_it_starts_without_being_asked(run):
    """The supervisor's etcd has its settings in a file, and does not descend from the start command."""
    output = run(
        "touch /run/asked; sleep 1; false",
        """echo 'initial-advertise-peer-urls: "http://192.0.2.2:2380"' > /run/etcd.yml
until [ -e /run/asked ]; do sleep 0.05; done && while :; do etcd --config-file /run/etcd.yml || sleep 0.1; done 2> /dev/null &
bash learn
grep -azx /run/etcd.yml /run/requorum-guard/observed/cmdline
await '[ -s /run/requorum-guard/unasked ]'
if bash learn 2>&1; then exit 1; fi
""",
    )
    assert "No etcd process appeared" in output


def test_an_etcd_that_the_start_command_starts_must_fit_the_cluster(run):
    output = run(OTHER, "if bash learn 2>&1; then exit 1; fi\n[ ! -e /run/requorum-guard/observed ]\n! pidof etcd")
    assert "names no peer URL of this cluster" in output


def test_the_guard_spares_a_script_named_etcd_and_ends_with_a_marker(run):
    output = run(
        "/run/etcd",
        f"""printf '#!/bin/sh\\nsleep 0.3\\necho no licence\\nexit 1\\n' | install /dev/stdin /run/etcd
if bash learn 2>&1; then exit 1; fi
kill $holder
{ADD_WITH_ETCDCTL} || [ $? = 137 ]
code=0
{ADD_WITH_ETCDCTL.replace("192.0.2.", "127.0.0.").replace("60s", "1s")} || code=$?
[ $code != 137 ]
install -D /dev/null /var/lib/requorum/recovery.json
await '[ ! -e /run/requorum-guard ]'
""",
    )
    assert "No etcd process appeared after this start command: /run/etcd\nno licence" in output


def test_the_guard_of_an_earlier_release_is_replaced(run):
    run(
        "",
        """sleep 300 & old=$!
mkdir /run/requorum-guard
echo "$old $(cut -d ' ' -f 22 /proc/$old/stat)" > /run/requorum-guard/guard
bash guard
wait $old || [ $? = 137 ]
bash end
[ ! -e /run/requorum-guard ]
""",
    )


@pytest.mark.parametrize("change", ["learn", "try", "start"])
def test_no_start_of_a_launcher_changes_the_member_list(run, change):
    """In a trial, the launcher also leaves a client behind that keeps retrying."""
    lingering = "" if change == "start" else f"setsid {ADD_WITH_ETCDCTL} &\n"
    run(
        f"{lingering}{ADD_OVER_HTTP}; touch /run/tried; {MEMBER} --initial-cluster default=http://192.0.2.2:2380",
        f"""{SURVIVOR}touch /run/data/proxy
bash {change}
[ -e /run/tried ]
if pidof etcdctl; then exit 1; fi
is_unchanged
{ADD_OVER_HTTP}
await '! etcdctl --endpoints 192.0.2.1:2379 --command-timeout 1s put a b'  # The same request does harm without the barrier.
""",
        is_known=change != "learn",
    )


def test_the_barrier_spares_other_traffic_and_ends_after_an_interruption(run):
    run(
        f"touch /run/started; until {ADD_OVER_HTTP}; do sleep 0.1; done",
        f"""{SURVIVOR}exec 4<> /dev/tcp/192.0.2.1/2379
bash learn 4>&- & trial=$!
await '[ -e /run/started ]'
if (: < /dev/tcp/192.0.2.1/2379); then exit 1; fi
etcdctl --endpoints 192.0.2.1:2383 put another port
printf 'GET /version HTTP/1.0\\r\\n\\r\\n' >&4
timeout 10 grep -q etcdserver <&4
kill -KILL $trial
await '[ ! -e /run/requorum-barrier ]'
if grep -lz ^REQUORUM_TRIAL= /proc/[0-9]*/environ; then exit 1; fi
is_unchanged
""",
    )


def test_no_rule_is_left_if_the_barrier_ends_while_it_is_being_raised(run, tmp_path):
    """That happens if etcd is already running. Each rule takes a while here."""
    (tmp_path / "raise").write_text(f"{LAUNCH}raise_barrier lower_barrier")
    run(
        "",
        """rules=$(ip rule)
mkdir /run/bin
printf '#!/bin/sh\\n[ "$3" != add ] || sleep 0.3\\nexec %s "$@"\\n' "$(type -P ip)" | install /dev/stdin /run/bin/ip
PATH=/run/bin:$PATH bash raise
await '[ ! -e /run/requorum-barrier ]'
[ "$(ip rule)" = "$rules" ]
""",
        is_known=True,
    )


def test_iptables_is_used_where_routing_rules_have_no_ports(run):
    output = run(
        f"echo start >> /run/calls; {MEMBER}",
        """mkdir /run/bin
printf '#!/bin/sh\\n' | install /dev/stdin /run/bin/ip
printf '#!/bin/sh\\necho "$*" >> /run/calls\\n' | install /dev/stdin /run/bin/iptables
PATH=/run/bin:$PATH bash learn > /dev/null
cat /run/calls
""",
    )
    rule = "-p tcp --syn -d 192.0.2.1 --dport 2379 -j REJECT"
    expected = [
        f"-w -I OUTPUT {rule}",
        f"-w -I FORWARD {rule}",
        "start",
        f"-w -D FORWARD {rule}",
        f"-w -D OUTPUT {rule}",
    ]
    assert output.splitlines() == expected


def test_no_trial_starts_without_a_barrier(run):
    output = run(
        "touch /run/started",
        "if setpriv --bounding-set -net_admin bash learn 2>&1; then exit 1; fi\n[ ! -e /run/started ]",
    )
    assert "The launcher was not started" in output
