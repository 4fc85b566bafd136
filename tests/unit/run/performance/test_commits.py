"""Every deployment times the commit alone. The clients are fakes, which advance a fake clock."""

import subprocess
from types import SimpleNamespace

import pytest

from requorum.common.shell import assign, shell_script
from requorum.remote import RemoteError
from requorum.run.performance.facts import COMMIT_SECONDS, commits_command, parse_commits
from requorum.statefulset.performance import PodMember

FAKE_CLIENT = """
date() { echo "$(< "$clock")000000"; }
spend() { echo $(($(< "$clock") + $1)) > "$clock"; }
answer() {
    local commit_ms=$1
    if ((connect_ms + commit_ms >= 5000)); then
        spend 5000
        echo 'context deadline exceeded'
        return 1
    fi
    spend $((connect_ms + commit_ms))
    echo '"header"'
}
ctl() {
    case "$1 $2" in
        'alarm list') [[ $etcd_login == "$needed_login" ]] || { answer 0; echo 'user name is empty'; return 1; }
            answer "$commit_ms" ;;
        'get ') answer 0; return 1 ;;
    esac
}
ask_gateway() {
    case $2 in
        */maintenance/alarm) answer "$commit_ms" ;;
        */kv/range) answer 0 ;;
    esac
}
"""


def time_in_shell(tmp_path, script: str, **values: object) -> list[float]:
    clock = tmp_path / "clock"
    clock.write_text("1")
    command = assign(clock=str(clock), **values) + FAKE_CLIENT + script
    return parse_commits(subprocess.run(["bash", "-c", command], capture_output=True, text=True, check=True).stdout)


def time_in_pod(monkeypatch, connect_ms: int, commit_ms: int, needs_login: bool) -> list[float]:
    clock = SimpleNamespace(milliseconds=0)
    fake_time = SimpleNamespace(monotonic=lambda: clock.milliseconds / 1000)
    monkeypatch.setattr("requorum.statefulset.performance.time", fake_time)

    def answer(milliseconds: int, error: str) -> str:
        clock.milliseconds += min(milliseconds, 5000)
        if error or milliseconds >= 5000:
            reason = "context deadline exceeded" if milliseconds >= 5000 else error
            raise RemoteError("etcd-0", expected="an answer", found=reason, advice="")
        return ""

    def run(*words: str, seconds: int) -> str:
        return answer(connect_ms + commit_ms, "")

    def run_without_login(*words: str, seconds: int) -> str:
        if words == ("get", ""):
            return answer(connect_ms, "etcdserver: key is not provided")
        return answer(connect_ms, "etcdserver: user name is empty") if needs_login else run(*words, seconds=seconds)

    etcdctl = SimpleNamespace(run=run, run_without_login=run_without_login)
    return PodMember.time_commits(SimpleNamespace(replica=SimpleNamespace(status_seconds=0), etcdctl=etcdctl))


@pytest.mark.parametrize("deployment", ["hosts", "hosts with a login", "k3s", "pods", "pods with a login"])
@pytest.mark.parametrize(
    ("connect_ms", "commit_ms", "commits"),
    [
        pytest.param(1000, 10, [0.01, 0.01], id="slow name server"),
        pytest.param(1000, 2000, [2], id="slow commit too"),
        pytest.param(10, 9000, [COMMIT_SECONDS], id="no commit"),
        pytest.param(9000, 10, [], id="no connection"),
    ],
)
def test_only_the_commit_is_timed(tmp_path, monkeypatch, deployment, connect_ms, commit_ms, commits):
    needs_login = deployment.endswith("login")
    if deployment.startswith("pods"):
        timed = time_in_pod(monkeypatch, connect_ms, commit_ms, needs_login)
    else:
        script = shell_script("hosts/survey/performance.sh") + commits_command("log_in_if_denied")
        if deployment == "k3s":
            script = shell_script("k3s/performance.sh") + commits_command()
        logins = {"etcd_login": "root:secret", "needed_login": "root:secret" if needs_login else ""}
        timed = time_in_shell(tmp_path, script, connect_ms=connect_ms, commit_ms=commit_ms, **logins)
    assert timed == pytest.approx(commits)
