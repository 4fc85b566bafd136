"""The checks of API servers. Their scripts run under bash, with a fake curl and a fake etcdctl."""

import json
import subprocess
import sys
from contextlib import nullcontext
from pathlib import Path
from types import SimpleNamespace

import pytest

from requorum.hosts.clients.kubernetes import manifest, objects, verify
from requorum.hosts.clients.kubernetes.facts import ControlPlaneHost
from requorum.hosts.clients.kubernetes.verify import Verifier
from requorum.plugin.steps.assertions import ProblemsFoundError
from tests.unit.hosts.clients.kubernetes.hosts import LOOPBACK, FakeHost, manifest_text
from tests.unit.local_shell import stand_in

Objects = dict[str, int]
"""The revision of each ConfigMap, by NAMESPACE/NAME."""

ETCDCTL = """
import json, sys
start, end = sys.argv[sys.argv.index("get") + 1 :][:2]
flags = dict(one.split("=") for one in sys.argv if one.startswith(("--rev=", "--limit=")))
history = {int(at): keys for at, keys in json.load(open(sys.argv[1])).items()}
now, limit = min(history), int(flags["--limit"])  # later revisions are written after the first read
if int(flags["--rev"]) > max(history):
    sys.exit("Error: etcdserver: mvcc: required revision is a future revision")
keys = {f"/registry/configmaps/{name}": at for name, at in history[int(flags["--rev"]) or now].items()}
found = sorted(key for key in keys if start <= key < end)
print(f'"Revision" : {now}')
for key in found[:limit]:
    print(f'"Key" : "{key}"\\n"CreateRevision" : 1\\n"ModRevision" : {keys[key]}')
print(f'"More" : {json.dumps(len(found) > limit)}')
"""
STORED: Objects = {f"space-{n % 2}/name-{n}": 10 + n for n in range(5)}


def verifier(node: FakeHost, mode: str = "recovery") -> Verifier:
    config = manifest.parse(manifest_text(LOOPBACK))
    assert config is not None
    run = SimpleNamespace(mode=mode, remotes={"a": node})
    return Verifier(run, {"a": ControlPlaneHost(config)}, "a")  # type: ignore[arg-type]


def fake_curl(node: FakeHost, script: str) -> None:
    stand_in(node.root / "tools", "curl", script)


def list_of(revision: int, cached: Objects) -> str:
    """Return a list as the API server writes it, with labels, annotations and owners that look like metadata."""
    decoy = {"name": "x", "namespace": "y", "resourceVersion": "1", "uid": "z"}
    items = [
        {
            "kind": "PartialObjectMetadata",
            "metadata": {
                "name": key.partition("/")[2],
                "generateName": "name-",
                "namespace": key.partition("/")[0],
                "uid": "u",
                "resourceVersion": str(at),
                "labels": decoy,
                "annotations": {"applied": json.dumps({"metadata": {"name": "x", "uid": "u", "resourceVersion": "1"}})},
                "ownerReferences": [{"apiVersion": "v1", "kind": "Pod", "name": "x", "uid": "u"}],
            },
        }
        for key, at in cached.items()
    ]
    return json.dumps({"metadata": {"resourceVersion": str(revision)}, "items": items}, separators=(",", ":"))


@pytest.mark.parametrize(
    ("revision", "cached", "found"),
    [
        (15, dict(reversed(STORED.items())), ""),
        (30, STORED | {"space-0/new": 30}, ""),
        (15, STORED | {"space-0/lost": 15}, "6 in the cache at revision 15, 5 in etcd at 20"),
        (15, STORED | {"space-0/name-4": 15}, "other names or versions"),
        (30, STORED | {"space-0/lost": 30}, "6 in etcd at 30, with other names"),
        (13, dict(list(STORED.items())[:4]), "4 in the cache"),
        (900, STORED | {"space-0/lost": 900}, "is ahead of etcd"),
    ],
    ids=["equal", "written meanwhile", "lost", "lost update", "revision reused", "frozen", "future revision"],
)
def test_cache_is_compared_with_etcd(
    node: FakeHost, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, revision: int, cached: Objects, found: str
) -> None:
    monkeypatch.setattr(objects, "PAGE", 3)
    monkeypatch.setattr(verify, "RESOURCES", [one for one in objects.RESOURCES if one.name == "configmaps"])
    node.write("history", json.dumps({20: STORED, 30: STORED | {"space-0/new": 30}}))
    node.write("etcdctl.py", ETCDCTL)
    node.write("list", list_of(revision, cached))
    stand_in(tmp_path / "tools", "etcdctl", f'{sys.executable} -S {tmp_path}/etcdctl.py {tmp_path}/history "$@"')
    fake_curl(node, f'[[ $* = *"/configmaps?resourceVersion=0"* ]] && cat {tmp_path}/list')
    problems = verifier(node).check_objects()
    assert [one.code for one in problems] == (["kubernetes-cache-differs"] if found else [])
    assert all(found in one.summary for one in problems), problems


def test_bounds_split_the_requests_and_lose_no_key(tmp_path: Path) -> None:
    (tmp_path / "history").write_text(json.dumps({20: STORED}))
    (tmp_path / "etcdctl.py").write_text(ETCDCTL)
    fake = f'echo >> {tmp_path}/requests; {sys.executable} -S {tmp_path}/etcdctl.py {tmp_path}/history "$@"'
    env = {"PATH": f"{stand_in(tmp_path / 'tools', 'etcdctl', fake)}:/usr/bin:/bin"}
    wanted = [(one, 0) for one in objects.RESOURCES if one.name == "configmaps"]

    def listed(*bounds: bytes) -> objects.Listing:
        command = ["bash", "-c", objects.stored_command("/registry", wanted, reads_bounds=True)]
        return objects.parse(subprocess.check_output(command, input=objects.bounds_input(bounds), env=env).decode())[
            "configmaps"
        ]

    inside = (b"/registry/configmaps/space-0/name-2", b"/registry/configmaps/space-1")
    split = listed(b"/registry/apps", *inside, b"/registry/pods/a")
    assert (tmp_path / "requests").read_text() == "\n" * 3
    assert (split, split.count) == (listed(), len(STORED))


def test_failed_list_is_not_an_empty_one(node: FakeHost, tmp_path: Path) -> None:
    stand_in(tmp_path / "tools", "etcdctl", """echo '"Revision" : 1'""")
    fake_curl(node, "echo 'The requested URL returned error: 429' >&2; exit 22")
    (problem,) = verifier(node).check_objects()
    assert "429" in problem.summary


def test_not_ready_shows_the_failed_check(node: FakeHost) -> None:
    fake_curl(node, r"printf '[+]ping ok\n[-]etcd failed\n\n500'")
    (problem,) = verifier(node, "checks").check_ready()
    assert problem.summary == "The API server is not ready: [-]etcd failed"
    assert problem.code == "kubernetes-not-ready"


@pytest.mark.parametrize("is_running", [True, False])
def test_wait_ends_early_only_for_an_api_server_that_keeps_exiting(node: FakeHost, monkeypatch, is_running) -> None:
    fake_curl(node, "echo 'Connection refused'; exit 7")
    if is_running:
        node.start("kube-apiserver")
    checks = verifier(node, "checks")
    times = iter([0, 30, 60])
    monkeypatch.setattr(verify, "time", SimpleNamespace(monotonic=lambda: next(times)))
    assert len(checks.check_starting()) == len(checks.check_starting()) == 1
    with nullcontext() if is_running else pytest.raises(ProblemsFoundError):
        checks.check_starting()


def test_refused_write_shows_the_reason(node: FakeHost) -> None:
    fake_curl(node, r"""printf '%s\n403' '{"kind":"Status","message":"quota \"small\" is exceeded","code":403}'""")
    (problem,) = verifier(node).check_writes()
    assert problem.summary == "The API server cannot create a ConfigMap: quota small is exceeded"
    assert problem.code == "kubernetes-write-failed"
    with pytest.raises(RuntimeError, match="must change nothing"):
        verifier(node, "checks").check_writes()


def test_write_does_not_need_a_webhook_that_is_down(node: FakeHost) -> None:
    stored = node.path("stored")
    fake_curl(
        node,
        rf"""case $* in
*/configmaps*) printf '{{"message":"failed calling webhook policy"}}\n500'; exit;;
*POST*) printf %s "${{@: -1}}" > {stored};;
*DELETE*) mv {stored} {stored}.deleted;;
*) cat {stored};;
esac; printf '\n200'""",
    )
    assert verifier(node).check_writes() == []
    assert list(json.loads(node.path("stored.deleted").read_text())) == ["metadata"]


def test_leader_counts_only_once_it_has_renewed(node: FakeHost) -> None:
    def lease(holder: str, second: int) -> None:
        fake_curl(node, rf"""printf '{{"holderIdentity":"{holder}","renewTime":"2026-11-05T03:00:0{second}Z"}}\n200'""")

    node.write("manifests/kube-controller-manager.yaml", "    - --leader-elect=false\n")
    checks = verifier(node)
    lease("gone_1", 0)
    for _ in range(2):
        (problem,) = checks.check_leaders()
        assert problem.summary.startswith("kube-scheduler has no leader. Its lease belongs to gone, ")
        assert problem.code == "kubernetes-no-leader"
    lease("", 1)
    assert len(checks.check_leaders()) == 1
    lease("new_2", 2)
    assert checks.check_leaders() == []
