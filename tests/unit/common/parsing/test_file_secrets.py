"""No planted secret survives the redaction of a configuration file or of its diff, and etcd's harmless settings do."""

import random

import pytest

from requorum.common.parsing.diff import unified_hunks
from requorum.common.parsing.file_secrets import redact_file
from tests.planted import leaks

SECRET = "Zq7wertzuiop4x"
ONE, TWO = "a=https://192.0.2.1:2380", "b=https://192.0.2.2:2380"
UNIT, DROP_IN = "/etc/systemd/system/kv.service", "/etc/systemd/system/kv.service.d/10-a.conf"

FLAGS = [
    "--initial-cluster-token=@", "--initial-cluster-token @", "-initial-cluster-token @", "-p@", "@", "@==", "DB=@",
    '--auth-token "jwt,a --name=@"', "--discovery=https://d.example.com/@", '--name "a # @"', "--token \\\n  @",
    '--token "a \\\n  --name=@"', "--listen-peer-urls=https://u:@AT@h:1", "--token ${A:-@}", "--name=${A:-@}", "--token @=a",
]  # fmt: skip
UNIT_LINES = [
    "Environment=DB=@", 'Environment="DB=a ETCD_NAME=@"', "Environment=ETCD_NAME=a DB=@", "Environment=DB=a @",
    'Environment="DB=a \\\n ETCD_NAME=@"', "Environment=ETCD_INITIAL_CLUSTER_TOKEN=@", 'Environment="ETCD_NAME=@',
    "# @", "; ETCD_NAME=@", "@", "@=", "@==", "SetCredential=root:@", "Description=@", "StandardInputText=a \\\nUser=@",
    "ExecStartPre=/bin/sh -c 'echo @ > /run/a'", "ExecStartPost=-/bin/etcdctl --user root:@", "ExecStop=/bin/a '--name=@",
    'Environment="ETCD_OPTS=--name a --initial-cluster-token @"', "User=etcd # @", "[@]\n[Service]",
    "ExecStop=/bin/a \\\n# @\n b",
]  # fmt: skip
VARIABLE_LINES = [
    "DB=@", "export DB=@", "DB = @", "DB='a\nETCD_NAME=@\n'", 'DB="a\\"\nETCD_NAME=@\n"', "DB=a\\\nETCD_NAME=@", "# @",
    "DB='a'\"b\nETCD_NAME=@\n\"", 'export A=1 DB="a\nETCD_NAME=@\n"', "ETCD_NAME=a # @", "ETCD_NAME=a DB=@", "@", "@=", "@==\r",
    'DAEMON_ARGS="--name a --initial-cluster-token=@"', "DB=--@", "DB=$(echo @)", "ETCD_NAME=$(echo @)", "echo @ | login",
    "ETCD_NAME=a\\\nDB=@",
]  # fmt: skip
YAML_LINES = [
    "initial-cluster-token: @", "discovery: https://d.example.com/@", "# @", "name: a # @", "auth-token: |\n  name: @",
    "other:\n  name: @", "client-transport-security:\n  password: @", "listen-peer-urls: https://u:@AT@h:1",
    "listen-peer-urls: > # @\n  https://u:@AT@h:1\n  @", "other: {name: @}", "name:\n  a: @",
]  # fmt: skip

FILES = [
    *((UNIT, f"[Service]\nExecStart=/usr/bin/etcd {flag} \\\n  --initial-cluster MEMBERS {flag}\n") for flag in FLAGS),
    *((UNIT, f"[Service]\nExecStart=/bin/sh -c 'exec etcd {flag} --initial-cluster=MEMBERS'\n") for flag in FLAGS),
    *(("/opt/run", f"#!/bin/sh\nexec /opt/etcd {flag} \\\n  --initial-cluster MEMBERS {flag}\n") for flag in FLAGS),
    *((DROP_IN, f'[Service]\n{line}\nEnvironment="ETCD_INITIAL_CLUSTER=MEMBERS"\n{line}\n') for line in UNIT_LINES),
    *(("/etc/default/etcd", f"{line}\nETCD_INITIAL_CLUSTER=MEMBERS\n{line}\n") for line in VARIABLE_LINES),
    *(("/opt/run", f"#!/bin/sh\n{line}\nexport ETCD_INITIAL_CLUSTER=MEMBERS\n{line}\n") for line in VARIABLE_LINES),
    *(("/etc/etcd/config", f"data-dir: /d\n{line}\ninitial-cluster: 'MEMBERS'\n{line}\n") for line in YAML_LINES),
    ("/etc/etcd.env", 'ETCD_OPTS="--initial-cluster-token @ \\\n  --initial-cluster MEMBERS"\n'),
    ("/etc/etcd.env", 'ETCD_INITIAL_CLUSTER="c=https://c:1,\\\nMEMBERS"\nDB="@\nETCD_NAME=@\n'),
    ("/etc/etcd.json", '{"initial-cluster": "MEMBERS", "initial-cluster-token": "@"}\n'),
    ("/etc/etcd.yml", "initial-cluster: >-\n  MEMBERS\ninitial-cluster-token: >-\n  https://@\n"),
    ("/backup/unit", "[Service]\nEnvironment=DB=@ ETCD_INITIAL_CLUSTER=MEMBERS\n"),
    ("/opt/run", "#!/bin/sh\netcd --initial-cluster MEMBERS &\ncat <<END\nETCD_NAME=@\nEND\n"),
]


@pytest.mark.parametrize(("path", "template"), FILES)
def test_secret_is_hidden_and_members_are_shown(path: str, template: str) -> None:
    planted = template.replace("@AT@", f"{SECRET}\0").replace("@", SECRET).replace("\0", "@")
    old, new = planted.replace("MEMBERS", f"{ONE},{TWO}"), planted.replace("MEMBERS", ONE)
    shown = redact_file(path, old)
    assert shown.count("\n") == old.count("\n")
    diff = unified_hunks(old, new, lambda text: redact_file(path, text))
    assert leaks("\n".join([shown, *diff]), [SECRET]) == []
    assert [(line[0], TWO in line) for line in diff if ONE in line] == [("-", True), ("+", False)]


def test_unit_file_stays_readable() -> None:
    start = (
        "[Service]\nUser=etcd\nEnvironmentFile=-/etc/default/%p\nExecStart=\n"
        "ExecStart=-/usr/local/bin/etcd $DAEMON_ARGS \\\n  --name %H --listen-peer-urls=https://${IP}:2380 \\\n"
    )
    text = f'{start}  --initial-cluster-token=abc\n#note\nEnvironment="ETCD_DATA_DIR=/d" "DB=x y"\n'
    assert redact_file(UNIT, text) == (
        f'{start}  --initial-cluster-token=[redacted]\n# [redacted]\nEnvironment="ETCD_DATA_DIR=/d" "DB=[redacted]"\n'
    )


def test_environment_file_stays_readable() -> None:
    start = "ETCD_NAME = 'c'\nexport ETCD_DATA_DIR=\"/d\"\n\nETCD_DEBUG=\n"
    assert redact_file("/etc/etcd.env", f'{start}# a\nDB="b"\n') == f'{start}# [redacted]\nDB="[redacted]"\n'


def test_yaml_shows_certificate_paths() -> None:
    text = "name: a\npeer-transport-security:\n  cert-file: /a.crt\n"
    assert redact_file("/etc/etcd/etcd.yml", text) == text


@pytest.mark.parametrize("path", [UNIT, "/etc/etcd.yml", "/etc/etcd.env"])
def test_damaged_file_is_hidden(path: str) -> None:
    assert leaks(redact_file(path, f"[Service\n'{SECRET}: [\nExecStart=a {SECRET}"), [SECRET]) == []


def test_any_text_is_redacted_line_for_line() -> None:
    chance = random.Random(0)
    pieces = [
        *"\\\n\n\r'\" =#;:$({[-\0\udcff",
        "ETCD_NAME=",
        "\nExecStart=",
        "\nEnvironment=",
        "sh -c ",
        "--name",
        "name: ",
        "a",
    ]
    for _ in range(1500):
        path, start = chance.choice([(UNIT, "[Service]\n"), ("/run", "#!/bin/sh\n"), ("/a.yml", ""), ("/a.env", "")])
        text = start + "".join(chance.choices(pieces, k=12))
        assert redact_file(path, text).count("\n") == text.count("\n"), repr(text)
