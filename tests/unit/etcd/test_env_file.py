"""The environment file: parsing and editing."""

import subprocess
from pathlib import Path

import pytest

from requorum.etcd.config import env_file
from requorum.etcd.config.env_file import FORCE_LINES, PATH
from requorum.etcd.config.model import ConfigError
from requorum.hosts.runtimes.container import Container
from tests.unit.builders import parse_conf, parse_sourced

INSTALLED = """\
ETCD_NAME=m1.example.com
ETCD_LISTEN_PEER_URLS=https://192.0.2.1:2380
ETCD_DATA_DIR=/var/lib/etcd/
#ETCD_WAL_DIR=
#ETCD_SNAPSHOT_COUNT=10000
ETCD_HEARTBEAT_INTERVAL=500
ETCD_CIPHER_SUITES="TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256,TLS_RSA_WITH_AES_128_GCM_SHA256"


#[cluster]
ETCD_INITIAL_ADVERTISE_PEER_URLS=https://192.0.2.1:2380
ETCD_INITIAL_CLUSTER=m1.example.com=https://192.0.2.1:2380,m2.example.com=https://192.0.2.2:2380
ETCD_INITIAL_CLUSTER_STATE=new
ETCD_INITIAL_CLUSTER_TOKEN=etcd-cluster-1
#ETCD_DISCOVERY=
ETCD_ADVERTISE_CLIENT_URLS=https://192.0.2.1:2379

#[security]
ETCD_CERT_FILE=/etc/etcd/server.crt

#[logging]
ETCD_DEBUG=False
"""
"""The file as the OpenShift 3.11 installer writes it."""

QUOTED = """\
  ETCD_NAME="m1"
ETCD_DATA_DIR='/var/lib/etcd'
; another kind of comment
ETCD_INITIAL_CLUSTER="m1=https://192.0.2.1:2380"
ETCD_NAME='again'  
ETCD_EMPTY=
ETCD_QUOTES=""
"""  # noqa: W291 the blanks at a line's end are meant

FILES = {
    "installed": INSTALLED,
    "quoted": QUOTED,
    "crlf": INSTALLED.replace("\n", "\r\n"),
    "no final newline": INSTALLED.rstrip("\n"),
    "not ASCII": "# Größe ☃\nETCD_NAME=m1\n",
    "empty": "",
    "blank": "\n\n   \n",
}


def test_installer_file_is_parsed() -> None:
    conf = parse_conf(INSTALLED)
    assert (conf.name, conf.data_dir, conf.wal_dir) == ("m1.example.com", "/var/lib/etcd", "/var/lib/etcd/member/wal")
    assert conf.peer_urls == ("https://192.0.2.1:2380",)
    assert conf.client_urls == ("https://192.0.2.1:2379",)
    assert conf.initial_cluster == (
        ("m1.example.com", "https://192.0.2.1:2380"),
        ("m2.example.com", "https://192.0.2.2:2380"),
    )
    assert conf.get("cipher-suites").startswith("TLS_ECDHE")
    assert conf.get("wal-dir", "none") == "none"


def test_initial_cluster_of_a_lone_member_with_two_peer_urls() -> None:
    """The order in the file does not matter, because etcd sorts the URLs."""
    urls = ("https://192.0.2.1:2380", "https://192.0.2.1:2381")
    text = "ETCD_NAME=m1\nETCD_INITIAL_ADVERTISE_PEER_URLS=" + ",".join(urls) + "\nETCD_INITIAL_CLUSTER="
    for order in (urls, urls[::-1]):
        conf = parse_conf(text + ",".join(f"m1={url}" for url in order))
        assert set(conf.initial_cluster) == conf.single_member_cluster
    for list_ in (
        "m1=https://192.0.2.1:2380",
        "m1=https://192.0.2.1:2380,m1=https://192.0.2.1:2381,m2=https://192.0.2.2:2380",
    ):
        conf = parse_conf(text + list_)
        assert set(conf.initial_cluster) != conf.single_member_cluster


@pytest.mark.parametrize(
    "url", ["http://[10.0.0.10:2380", 'http://10.0.0.10:2380"', "http://10.0.0.10:2380 # old", "https//a:2380", "a"]
)
def test_invalid_url_is_reported_with_its_line(url: str) -> None:
    """etcd does not start with such a URL. An invalid value that a later line overrides is not reported."""
    for key in ("ETCD_LISTEN_PEER_URLS", "ETCD_ADVERTISE_CLIENT_URLS"):
        text = f"ETCD_NAME=m1\n{key}=https://10.0.0.10:2379,{url}\n"
        with pytest.raises(ConfigError, match=f"line 2: expected URLs such as .* in {key}, .* found '"):
            parse_conf(text)
        assert parse_conf(f"{text}{key}=unix://localhost:m1\n").name == "m1"


def test_quotes_are_removed_and_the_last_assignment_counts() -> None:
    conf = parse_conf(QUOTED)
    assert (conf.name, conf.data_dir) == ("again", "/var/lib/etcd")
    assert (conf.get("empty", "x"), conf.get("quotes", "x")) == ("", "")
    assert parse_conf("").name == "default"


@pytest.mark.parametrize(("written", "read"), [("/", "/"), ("//", "/"), ("", ""), ("/srv/etcd//", "/srv/etcd")])
def test_data_directory_has_no_trailing_slash(written: str, read: str) -> None:
    assert parse_conf(f"ETCD_DATA_DIR={written}\n").data_dir == read


def test_urls_are_compared_without_spaces_and_slashes() -> None:
    conf = parse_conf("ETCD_INITIAL_ADVERTISE_PEER_URLS=https://a:2380/, https://b:2380\n")
    assert conf.peer_urls == ("https://a:2380", "https://b:2380")


@pytest.mark.parametrize(
    ("text", "message"),
    [
        ('ETCD_NAME="a\n', "line 1: expected a closing"),
        ("ETCD_NAME='a\"\n", "line 1: expected a closing '"),
        ('ETCD_NAME="\n', "line 1: expected a closing"),
    ],
)
def test_malformed_line_is_reported_with_its_number(text: str, message: str) -> None:
    with pytest.raises(ConfigError, match=message):
        parse_conf(text)


@pytest.mark.parametrize("which", FILES)
def test_an_edit_changes_its_lines_and_no_other_byte(which: str) -> None:
    old = FILES[which]
    key, setting = "ETCD_INITIAL_CLUSTER", "initial-cluster"
    new = parse_conf(old).edited({setting: "m1=https://192.0.2.1:2380,m3=https://[2001:db8::3]:2380"})
    assert parse_conf(new).get(setting) == "m1=https://192.0.2.1:2380,m3=https://[2001:db8::3]:2380"
    assert [line for line in new.splitlines(True) if key + "=" not in line] == [
        line for line in ended(old, key) if key + "=" not in line
    ]
    assert parse_conf(new).edited({setting: parse_conf(new).get(setting)}) == new


def ended(text: str, key: str) -> list[str]:
    """Return the lines, with a newline added to the last one if a line is appended."""
    lines = text.splitlines(True)
    if lines and not lines[-1].endswith("\n") and f"\n{key}=" not in text:
        lines[-1] += "\n"
    return lines


def test_an_edit_of_the_last_line_adds_no_newline() -> None:
    assert parse_conf("ETCD_A=1\nETCD_B=2").edited({"b": "3"}) == "ETCD_A=1\nETCD_B=3"


def test_an_edit_keeps_the_line_ending() -> None:
    assert parse_conf("ETCD_A=1\r\nETCD_B=2\r\n").edited({"a": "3"}) == "ETCD_A=3\r\nETCD_B=2\r\n"


def test_an_edit_changes_the_effective_assignment() -> None:
    assert parse_conf("ETCD_A=1\n#ETCD_A=0\nETCD_A=2\n").edited({"a": "3"}) == "ETCD_A=1\n#ETCD_A=0\nETCD_A=3\n"


def test_an_edit_keeps_the_quotes() -> None:
    assert parse_conf('ETCD_A="1"\n').edited({"a": "2"}) == 'ETCD_A="2"\n'


def test_a_missing_variable_is_appended() -> None:
    assert parse_conf("ETCD_A=1").edited({"b": "2", "c": "3"}) == "ETCD_A=1\nETCD_B=2\nETCD_C=3\n"
    assert parse_conf("").edited({"b": "2"}) == "ETCD_B=2\n"


@pytest.mark.parametrize("value", ["a b", 'a"', "$(id)", "a\nETCD_B=1", "a\n", "a;b", "é", "a\\"])
def test_a_value_that_would_need_quotes_is_refused(value: str) -> None:
    with pytest.raises(ConfigError, match="cannot be written without quotes"):
        parse_conf("ETCD_A=1\n").edited({"a": value})


def test_bash_and_the_parser_agree_on_edited_values(tmp_path: Path) -> None:
    """The static pod sources the file in a shell."""
    path = tmp_path / "etcd.conf"
    path.write_text(parse_conf(INSTALLED).edited({"initial-cluster": "a=https://[::1]:2380,b=https://x:1"}))
    output = subprocess.run(
        ["bash", "-c", f". {path}; printf %s $ETCD_INITIAL_CLUSTER"], capture_output=True, check=True, text=True
    )
    assert output.stdout == parse_conf(path.read_text()).get("initial-cluster")


def test_value_that_is_not_utf8_is_escaped() -> None:
    """systemd and Docker reject such a value, but it must not make a command fail."""
    assert parse_conf("ETCD_NAME=caf\udce9\n").name == r"caf\xe9"


SOURCED = {
    "installed": (INSTALLED, ""),
    "forced": (FORCE_LINES + INSTALLED, ""),
    "comment": ("A=1\nETCD_X=/var/lib/etcd/   # ssd\n", ""),
    "comment, tab": ("ETCD_X=/var/lib/etcd/\t#ssd\n", ""),
    "no comment": ("ETCD_X=a#b\n", ""),
    "blanks behind": ("ETCD_X=a  \t\n", ""),
    "blank before": ("ETCD_X= a\n", "line 1"),
    "blank within": ("ETCD_X=a b\n", "line 1"),
    "indented": ("  ETCD_X=a\n", ""),
    "variable": ("ETCD_X=$HOME/etcd\n", "line 1"),
    "variable in quotes": ('ETCD_X="$HOME/etcd"\n', "line 1"),
    "variable in single quotes": ("ETCD_X='$HOME/etcd'\n", ""),
    "command": ("ETCD_X=`id`\n", "line 1"),
    "quoted": ("ETCD_X='a b'\nETCD_Y=\"c  d\"\n", ""),
    "quotes within": ('ETCD_X="a"b"c"\n', ""),
    "quote within": ("ETCD_X=a'b'\n", ""),
    "backslash": ("ETCD_X=a\\b\n", ""),
    "home": ("ETCD_X=~/etcd\n", "line 1"),
    "two": ("ETCD_X=a;ETCD_X=b\n", ""),
    "systemd's other comment": ("; ETCD_X=a\n", "line 1"),
    "windows": ("ETCD_X=a\r\n", ""),
    "glob and brackets": ("ETCD_X=https://[::1]:2380,*,{a,b}?\n", ""),
    "empty": ("ETCD_X=\n", ""),
}


@pytest.mark.parametrize(("text", "refused"), SOURCED.values(), ids=list(SOURCED))
def test_sourced_file_is_read_as_the_shell_does_or_refused(text: str, refused: str, tmp_path: Path) -> None:
    path = tmp_path / "etcd.conf"
    path.write_bytes(text.encode())
    if refused:
        with pytest.raises(ConfigError, match=f"{PATH}, {refused}: "):
            parse_sourced(text)
        return
    conf = parse_sourced(text)
    script = f". {path} 2>/dev/null\n" + "".join(f'printf "%s\\0" "${key}"\n' for key in conf.environment)
    output = subprocess.run(["bash", "-c", script], capture_output=True, check=False).stdout.decode().split("\0")[:-1]
    assert output == list(conf.environment.values())


@pytest.mark.parametrize("comment", ["# c \\\n", "; c \\\n", "# c \\\\\\\n"])
def test_an_assignment_that_depends_on_the_systemd_version_is_refused(comment: str) -> None:
    with pytest.raises(ConfigError, match=r"line 2: the comment ends in a backslash.* ETCD_X "):
        parse_conf(f"ETCD_X=/a\n{comment}ETCD_X=/b\n")


@pytest.mark.parametrize(
    "between", ["# c \\\\\n", "# c \\ \n", "# c \\\r\n", "# c \\\n\n", "# c \\\n# d\n", "# c \\\nETCD_X=/c\n"]
)
def test_a_backslash_in_a_comment_that_hides_nothing_is_accepted(between: str) -> None:
    assert parse_conf(f"ETCD_X=/a\n{between}ETCD_X=/b\n").environment == {"ETCD_X": "/b"}


def test_a_comment_ends_with_its_line_for_a_shell_and_for_docker() -> None:
    text = "ETCD_X=/a\n# c \\\nETCD_X=/b\n"
    assert parse_sourced(text).environment == parse_conf(text, Container.env_dialect).environment == {"ETCD_X": "/b"}


def test_a_new_assignment_is_not_appended_to_a_continued_comment() -> None:
    assert env_file.EnvFile().edit({PATH: "# c \\"}, {"name": "a"}) == {PATH: "# c \\\n\nETCD_NAME=a\n"}
