"""Commands must work on RHEL 7, which OpenShift 3.11 uses: bash 4.2, systemd 219, util-linux 2.23, iproute 3.10."""

import re
import subprocess
from pathlib import Path

import pytest

from requorum.hosts.clients.openshift.changes import RestartMaster
from tests.unit.local_shell import stand_in

ROOT = Path(__file__).parents[4] / "requorum"
UNKNOWN = {
    # In bash 4.2.45, such a pattern matches nothing if the value is empty.
    r'\[\[[^]]* (==|!=|=) [^ ]*"\$\{\w+[%#]': "a trimmed expansion in a [[ ]] pattern: assign it to a variable first",
    # bash 4.2 also keeps these backslashes inside double quotes.
    r"\$\{\w+//[^}]*\\/": "a backslash before the slash of a replacement",
    r"\$\{\w+@[A-Za-z]\}|wait -n|local -n|inherit_errexit|EPOCHSECONDS|EPOCHREALTIME": "bash 4.3 and later",
    r"systemctl[^|]* --value": "systemd 230",
    r"\bss -\w*H": "iproute 4.9",
    r"unshare [^|]*--propagation": "util-linux 2.27",
}


@pytest.mark.parametrize("pattern", UNKNOWN)
def test_no_command_needs_a_newer_host(pattern: str) -> None:
    lines = [
        f"{path.relative_to(ROOT)}:{number}: {line.strip()}"
        for path in sorted([*ROOT.rglob("*.py"), *ROOT.rglob("*.sh")])
        for number, line in enumerate(path.read_text(encoding="utf-8").splitlines(), start=1)
        if re.search(pattern, line.replace("{{", "{").replace("}}", "}"))  # as an f-string writes them
    ]
    assert lines == [], UNKNOWN[pattern]


@pytest.mark.parametrize(
    "output",
    [
        'LISTEN 0 128 *:8443 *:* users:(("openshift",4711,9))',  # 3.10
        'LISTEN 0 128 *:8443 *:* users:(("openshift",pid=4711,fd=9))',
    ],
)
def test_master_listener_is_found_in_both_ss_formats(tmp_path: Path, output: str) -> None:
    """If no process is found, the restarted API server never counts as listening."""
    tools = stand_in(
        tmp_path / "bin",
        "ss",
        f"for word; do [[ $word != -*H* ]] || exit 255; done; printf '%s\\n' 'State Recv-Q Send-Q' '{output}'",
    )
    act = RestartMaster("m0", "api", "https://m0.example.com:8443", 8443, "master-restart api").act()
    definitions = act.rpartition("\nrestart_master ")[0]
    script = f"{definitions}\nprint_master_listener"
    path = {"PATH": f"{tools}:/usr/bin:/bin"}
    found = subprocess.run(["bash", "-c", script], capture_output=True, text=True, check=True, env=path).stdout
    assert found.count("4711") == 1 == found.count("\n")
