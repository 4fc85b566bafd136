"""Secrets under arbitrary names stay out of everything that is recorded, and etcd's own settings stay in."""

import base64
import random
import string
from collections.abc import Callable
from pathlib import Path

import pytest

from requorum.audit.journal.file import Journal
from requorum.audit.journal.records import HostSurveyed
from requorum.common.parsing.env_file import Dialect, variables
from requorum.common.parsing.file_secrets import redact_env_file
from requorum.common.parsing.unit_file import directives
from requorum.common.text import visible
from requorum.etcd.config import env_file
from requorum.hosts.changes.files import WriteFile
from requorum.hosts.clients.ansible import ini
from requorum.hosts.clients.ansible.changes import EditLocalFile
from requorum.hosts.clients.flannel import facts as flannel
from requorum.hosts.clients.openshift import api, config
from requorum.hosts.clients.openshift import facts as openshift
from requorum.hosts.launchers.containers import manifest
from requorum.hosts.launchers.facts import config_files, process, service
from requorum.plugin.steps.assertions import assertion_message, describe_mismatch
from requorum.remote import CommandEnded, LocalRunner, harmless, redact
from requorum.remote.recording import recorded_errors, recorded_output
from requorum.remote.testinfra import TestinfraHost
from requorum.run.change import ChangeFailedError
from requorum.run.executor import RunCommand
from tests.planted import leaks
from tests.unit.builders import parse_conf, parse_sourced
from tests.unit.hosts.facts.fake_systemd_host import printed_files

ONE, TWO = "a=https://192.0.2.1:2380", "b=https://192.0.2.2:2380"
Plant = Callable[[str], str]
SECRET = "Zq7wertzuiop4x"

ENV_LINES = [
    "{name}={secret}", "ETCD_{name}={secret}", "{name}='two {secret}'", "# {secret}", "; {secret}", "#ETCD_NAME={secret}",
    "export {name}={secret}", "{secret}", "{secret}==", '{name}="one\nETCD_NAME={secret}\n"', "{name}=one\\\nETCD_NAME={secret}",
    "ETCD_HEARTBEAT_INTERVAL=5 # {secret}", "ETCD_LISTEN_PEER_URLS=https://{secret}@h:1", "{name}={secret}\r",
    "ETCD_LISTEN_PEER_URLS=https://u:{secret}@h:1", "ETCD_INITIAL_CLUSTER_TOKEN={secret}",
]  # fmt: skip
YAML_LINES = [
    "{name}: {secret}", "# {secret}", "{name}: |\n  {secret}: x\n  urls: {secret}", "{name}: 'a\n  {secret}: b'",
    "{name}: [{secret}, {{urls: {secret}}}]  # {secret}", "{name}:\n  urls:\n  - https://{secret}:1", "{name}: *{secret}",
]  # fmt: skip
INI_LINES = ["h {name}={secret}", "h {name}='a {secret}' # {secret}", "; {secret}", "{name}={secret}", "h {secret}"]
LOG_LINES = [
    "{name}={secret}", "flags: unrecognized environment variable ETCD_{name}=a {secret}", "run --{name}={secret} x",
    '{{"msg":"unrecognized environment variable","environment-variable":"ETCD_{name}={secret}"}}', "+ tool {secret}",
    'invalid value "{secret}" for ETCD_{name}: parsing "{secret}"', "Invalid environment assignment, ignoring: {secret}",
    "Ignoring invalid environment assignment 'a {secret}': /etc/etcd/etcd.conf", "ETCD_NAME=a {name}={secret}",
]  # fmt: skip


@pytest.fixture(params=range(3))
def plant(request: pytest.FixtureRequest) -> Plant:
    """Return a function that fills a template with the secret and a seeded random name."""
    name = "".join(random.Random(request.param).choices(string.ascii_uppercase, k=4 + request.param))
    return lambda template: template.format(name=name.lower() if request.param == 2 else name, secret=SECRET)


def assert_clean(text: str, *kept: str) -> None:
    assert leaks(text, [SECRET]) == []
    assert [one for one in kept if one not in text] == [], text


def encode(text: str) -> str:
    return base64.b64encode(text.encode()).decode()


@pytest.mark.parametrize("line", ENV_LINES)
def test_environment_file(plant: Plant, line: str) -> None:
    old, new = (f"{plant(line)}\nETCD_INITIAL_CLUSTER={members}\n{plant(line)}\n" for members in (f"{ONE},{TWO}", ONE))
    assert_clean(
        recorded_output(config_files.command([env_file.PATH]), printed_files({env_file.PATH: old})),
        f"ETCD_INITIAL_CLUSTER={ONE},{TWO}",
    )
    diff = WriteFile("h", env_file.PATH, new, old).describe()
    assert_clean(diff, f"\n-ETCD_INITIAL_CLUSTER={ONE},{TWO}\n+ETCD_INITIAL_CLUSTER={ONE}\n")
    output = f"ActiveState=active\n{flannel._CONF}\n{old}\n{flannel._ORIGINAL}\n{old}\n{flannel._KEYS}\n{SECRET}"
    assert_clean(recorded_output(flannel.COMMAND, output), "ActiveState=active")


def test_names_of_other_variables_stay() -> None:
    assert redact_env_file("# a\nDB=b\n\nETCD_NAME='c'\n") == "# [redacted]\nDB=[redacted]\n\nETCD_NAME='c'\n"


@pytest.mark.parametrize("line", YAML_LINES)
def test_yaml_file(plant: Plant, line: str) -> None:
    old = f"etcdClientInfo:\n  urls:\n  - https://a:2379\n  - https://b:2379\n{plant(line)}\n"
    new = old.replace("  - https://b:2379\n", "")
    assert_clean(WriteFile("h", config.PATH, new, old).describe(), "\n   - https://a:2379\n-  - https://b:2379\n")
    assert_clean(WriteFile("h", config.PATH, old).describe())
    assert_clean(EditLocalFile("h", "/hosts", old).describe())
    assert_clean(
        recorded_output(openshift.COMMAND, f"proxy {SECRET}\nowes api\n{openshift._CONFIG}\n{old}"), "owes api"
    )


@pytest.mark.parametrize("line", INI_LINES)
def test_ansible_inventory(plant: Plant, line: str) -> None:
    old = f"[etcd]\n{plant(line)}\ngone\n{plant(line)}\n"
    assert_clean(EditLocalFile("h", "/hosts", old.replace("gone\n", ""), old).describe(), "\n-gone\n")


def test_unit_manifest_and_process(plant: Plant) -> None:
    words = plant("/bin/docker run -e {name}={secret} -p{secret} --x {secret} --y={secret} --name a --data-dir=/d")
    unit = f"MainPID=7\nExecStart={{ argv[]={words} ; ignore_errors=no }}\n{SECRET}\nText={encode(SECRET)}\n"
    assert_clean(recorded_output(service.COMMAND, unit), "MainPID=7", "--name a --data-dir=/d")
    variables = encode(plant("{name}={secret}\0ETCD_{name}={secret}\0ETCD_NAME=a\0"))
    line = f"7 9 {encode(words.replace(' ', chr(0)))} {variables} /etcd.service\n"
    assert_clean(recorded_output(process.COMMAND, line), "process 7", "--data-dir=/d", "ETCD_NAME=a")
    assert_clean(recorded_output(process.COMMAND, line[2:]))
    assert_clean(repr(process.parse(line)))


@pytest.mark.parametrize("line", LOG_LINES)
def test_service_log(plant: Plant, line: str) -> None:
    kept = f"ETCD_INITIAL_CLUSTER={ONE},{TWO}\nfatal: no space left; ActiveState=failed\nmember {ONE} is unknown"
    assert_clean(recorded_errors(f"{plant(line)}\n{kept}"), kept)


@pytest.mark.parametrize(
    ("parse", "text"),
    [
        (lambda text: variables(text, "f", Dialect.DOCKER), "export {name}={secret}"),
        (lambda text: variables(text, "f", Dialect.SHELL), "{secret}"),
        (lambda text: variables(text, "f", Dialect.SHELL), "{name}=${secret}"),
        (lambda text: directives(text, "f"), "[{secret}"),
        (parse_conf, '{name}="{secret}'),
        (parse_conf, "ETCD_LISTEN_PEER_URLS=https://a:1 # {secret}"),
        (parse_sourced, "; {secret}"),
        (config.parse, "{name}: *{secret}"),
        (config.parse, "{name}: !{secret}!a b"),
        (lambda text: manifest.parse(text, "etcd.yaml"), "spec:\n  containers:\n  - a: !{secret} b"),
        (ini.parse, "[a:vars]\n{secret}"),
        (ini.parse, "[a]\nh {name}='{secret}"),
        (ini.parse, "[a]\nh {name}=a {secret}"),
        (process.parse, "1 2 {secret}"),
        (api.parse_list, '{{"items": [{{"data": "{secret}"}}]}}'),
        (flannel.parse_keys, '{{"node": {{"nodes": [{{"key": "/subnets", "nodes": [{{"value": "{secret}"}}]}}]}}}}'),
    ],
)
def test_parse_error(plant: Plant, parse: Callable[[str], object], text: str) -> None:
    with pytest.raises(ValueError, match=r"expected|cannot determine") as raised:
        parse(plant(text))
    assert_clean(str(raised.value))


def test_only_declared_output_is_recorded(tmp_path: Path) -> None:
    ended: list[CommandEnded] = []
    runner, file = LocalRunner("here", ended.append), tmp_path / "file"
    WriteFile("here", str(file), SECRET).do(runner)
    host = TestinfraHost(runner)
    assert runner.run(harmless("true") + f"; cat {file}", seconds=9).stdout == SECRET
    assert host.check_output("ls %s && head %s", file, file).endswith(SECRET)
    with pytest.raises(AssertionError) as raised:
        host.check_output("head %s; false", file)
    with pytest.raises(ChangeFailedError, match="HUE=") as failed:
        RunCommand("here", f'echo "HUE=$(cat {file})" >&2; return 1', 1).do(runner)
    assert_clean(f"{ended} {raised.value} {failed.value}")
    host.run("ls %s", tmp_path)
    host.run("echo shown", record=True)
    assert [one.stdout for one in ended[-2:]] == ["file\n", "shown\n"]


def test_failed_comparison_shows_no_file() -> None:
    text = f"ETCD_NAME=a\nHUE={SECRET}\n"
    assert_clean(f"{describe_mismatch(text, 'x')} {describe_mismatch(parse_conf(text), None)}", "2 lines")
    assert_clean(assertion_message(AssertionError(f"assert 'x' in 'ETCD_NA...{SECRET}'")), "'x' in")


@pytest.mark.parametrize(
    "text",
    ["DB_PASS={}", "AWS_SECRET_ACCESS_KEY={}", "BACKUP_API_KEY='{}'", "aws_secret_access_key = {}", '"api_key": "{}"',
     "# root password is {}", "MYSQL_PWD={}", "https://{}@host/"],
)  # fmt: skip
def test_deny_list_for_free_text(text: str) -> None:
    assert_clean(redact(text.format(SECRET)), "[redacted]")


def test_credentials_of_an_endpoint_reach_neither_journal_nor_terminal(tmp_path: Path) -> None:
    message, journal = f"flanneld lists https://root:{SECRET}@a:2379", Journal(tmp_path / "journal.jsonl")
    journal.add(HostSurveyed("h", True, (("Flannel", message),)))
    assert_clean(journal.path.read_text(encoding="utf-8"), "@a:2379")
    assert_clean(visible(message), "@a:2379")


@pytest.mark.parametrize(
    "fields",
    [
        '"initial-cluster-token":"PLANTED","name":"etcd-0"}',
        '"variable-name":"ETCD_DISCOVERY","variable-value":"a \\"PLANTED\\" b"}',
        '"args":["etcd","--discovery","a]PLANTED"]}',
        '"request":"ID:1 Method:\\"PUT\\" Val:\\"PLANTED\\""}',
        '"discovery-url":"https://d.example.com/PLANTED',
    ],
)
def test_json_log_keeps_the_cause_and_hides_other_fields(fields: str) -> None:
    start = '{"level":"fatal","msg":"discovery failed","error":"no such member","data-dir":"/var/lib/etcd",'
    shown = recorded_errors(start + fields)
    assert shown.startswith(start)
    assert "PLANTED" not in shown


def test_text_log_hides_the_value_of_a_slow_request() -> None:
    shown = recorded_errors('W | etcdserver: request "ID:1 Path:\\"/1/a\\" Val:\\"PLANTED\\"" took too long')
    assert shown == 'W | etcdserver: request "ID:1 Path:\\"/1/a\\" Val:[redacted]'
