"""Cases in which paramiko's parser alone differs from ssh. `ssh -G` is the reference."""

from __future__ import annotations

import os
import subprocess
import sys
from pathlib import Path

import pytest

from requorum.inventory import ssh_config

RED_HAT = """\
# The options here are in the "Match final block" to be applied as the last
# options and could be potentially overwritten by the user configuration
Match final all
\t# Follow system-wide Crypto Policy, if defined:
\tInclude {directory}/openssh.config

\tGSSAPIAuthentication yes

\tForwardX11Trusted yes

# Send locale-related environment variables
\tSendEnv LANG LC_CTYPE LC_NUMERIC LC_TIME LC_COLLATE LC_MONETARY LC_MESSAGES
\tSendEnv XMODIFIERS
"""
POLICY = "Ciphers aes256-gcm@openssh.com,aes256-ctr\nHostKeyAlgorithms ssh-ed25519,rsa-sha2-512\nRequiredRSASize 2048\n"


@pytest.fixture
def home(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    monkeypatch.setenv("HOME", str(tmp_path))
    monkeypatch.setattr(ssh_config, "SYSTEM_CONFIG", tmp_path / "etc/ssh_config")
    (tmp_path / ".ssh").mkdir()
    (tmp_path / "etc/ssh_config.d").mkdir(parents=True)
    return tmp_path


def test_the_file_that_rhel_and_fedora_ship(home: Path) -> None:
    (home / "etc/ssh_config").write_text("Include ssh_config.d/*.conf\n")
    (home / "etc/ssh_config.d/50-redhat.conf").write_text(RED_HAT.format(directory=home))
    (home / "openssh.config").write_text(POLICY)
    (home / ".ssh/config").write_text("Host a\n  ForwardX11Trusted no\n")
    found = ssh_config.read_config().lookup("a")
    assert (found["gssapiauthentication"], found["requiredrsasize"]) == ("yes", "2048")
    assert found["forwardx11trusted"] == "no"


def assert_read_as_by_ssh(config: Path, host: str) -> None:
    shown = subprocess.run(["ssh", "-F", str(config), "-G", host], check=True, capture_output=True, text=True).stdout
    reference = dict(line.split(" ", 1) for line in shown.splitlines() if " " in line)
    found = ssh_config.read_config().lookup(host)
    assert (found["hostname"], found.get("port", "22"), found["user"]) == (
        reference["hostname"],
        reference["port"],
        reference["user"],
    )


INCLUDES = {
    "lines after an Include": "Include {more}\nUser anna\nPort 2222\n",
    "an Include for one host": "Host a\n  Include {more}\n  Port 2222\nHost *\n  User bob\n",
    "an Include in a Match": "Match originalhost a\n  Include {more}\n  User anna\nPort 2222\n",
    "final, and then others": "Match final all\n  Include {more}\n  Port 2222\nHost b\n  Port 2223\n",
}


@pytest.mark.parametrize("text", INCLUDES.values(), ids=INCLUDES)
@pytest.mark.parametrize("host", ["a", "b", "c"])
def test_include_behaves_as_in_ssh(home: Path, text: str, host: str) -> None:
    (home / "more").write_text("Port 2200\nHost b\n  User included\nHost c\n  Port 2201\n  User carl\n")
    config = home / ".ssh/config"
    config.write_text(text.format(more=home / "more") + "Host *\n  User last\n")
    assert_read_as_by_ssh(config, host)


COMMON_SYNTAX = {
    "comments at line ends": "Host a # don't touch *\n  User anna # she\n  Port 2222 # odd\n",
    "a comment that matches all": "Host b # all * of them\n  Port 2222\n  HostName b # was: a\n",
    "criteria in capitals": "Match Host b\n  Port 2222\nMatch !Host b User nobody\n  Port 2223\n",
    "an Include that matches a directory": "Include {home}/etc/*\nPort 2222\n",
}


@pytest.mark.parametrize("text", COMMON_SYNTAX.values(), ids=COMMON_SYNTAX)
@pytest.mark.parametrize("host", ["a", "b"])
def test_common_syntax_behaves_as_in_ssh(home: Path, text: str, host: str) -> None:
    config = home / ".ssh/config"
    config.write_text(text.format(home=home) + "Host *\n  User last\n")
    assert_read_as_by_ssh(config, host)


@pytest.mark.parametrize(
    ("first", "then", "effective"),
    [
        ("ProxyCommand none", "ProxyJump way", {"proxycommand": None}),
        ("ProxyCommand nc x", "ProxyJump way", {"proxycommand": "nc x"}),
        ("ProxyJump none", "ProxyCommand nc x", {"proxyjump": "none", "proxycommand": "nc x"}),
    ],
)
def test_the_first_proxy_setting_wins(home: Path, first: str, then: str, effective: dict[str, str | None]) -> None:
    """Otherwise a jump host with `ProxyCommand none` would be reached through itself."""
    (home / ".ssh/config").write_text(f"Host way\n  {first}\nHost *\n  {then}\n")
    assert ssh_config.read_config().lookup("way") == {"hostname": "way", **effective}


def test_a_command_keeps_its_hash_sign(home: Path) -> None:
    (home / ".ssh/config").write_text("ProxyCommand nc %h 22 # x\nIdentityFile /a#b # mine\n")
    found = ssh_config.read_config().lookup("a")
    assert (found["proxycommand"], found["identityfile"]) == ("nc a 22 # x", ["/a#b"])


def test_an_unreadable_file_is_skipped(home: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Like ssh. Under `sudo -u`, HOME may still point to the previous user's files."""
    (home / ".ssh/config").write_text("Port 2222\n")
    monkeypatch.setattr(os, "access", lambda path, mode: path != home / ".ssh/config")
    assert "port" not in ssh_config.read_config().lookup("a")


def test_an_include_that_includes_itself(home: Path) -> None:
    (home / ".ssh/config").write_text("Include config\n")
    with pytest.raises(OSError, match="nested more than 16 times"):
        ssh_config.read_config()


def test_match_exec_reads_no_stdin(home: Path) -> None:
    """Reading stdin raises under pytest, and therefore in every run."""
    (home / ".ssh/config").write_text(
        'Match exec "test %h = a"\n  User anna\nMatch exec "read x"\n  User never\nMatch exec true\n  User bob\n'
    )
    config = ssh_config.read_config()
    assert [config.lookup(host)["user"] for host in "ab"] == ["anna", "bob"]


def test_match_exec_runs_once(home: Path) -> None:
    """The command may be slow, such as an `nc` that waits for a VPN, and there may be many hosts."""
    (home / ".ssh/config").write_text(f'Match exec "echo >> {home}/asked"\n  User anna\n')
    assert {ssh_config.read_config().lookup(host)["user"] for host in "ab"} == {"anna"}
    assert (home / "asked").read_text() == "\n"


def test_a_uid_without_a_name_is_used_as_the_name(home: Path) -> None:
    """This happens in a container started with a uid that is not in its image."""
    (home / ".ssh/config").write_text("Host b\n  Port 2222\n")
    program = (
        "import os; os.getuid = lambda: 4242424\n"
        "from requorum.inventory import ssh_config\n"
        "print(ssh_config.read_config().lookup('a')['hostname'], ssh_config.current_user())\n"
    )
    environment = {key: value for key, value in os.environ.items() if key not in ("LOGNAME", "USER", "USERNAME")}
    ended = subprocess.run([sys.executable, "-c", program], env=environment, capture_output=True, text=True)
    assert ended.stdout == "a 4242424\n", ended.stderr
