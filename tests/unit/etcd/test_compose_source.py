"""The settings of a Compose service are found, and edited where no other setting or service is affected."""

import pytest

from requorum.common.parsing.file_secrets import redact_file
from requorum.etcd.config.compose.project import Created, Mount, Rendered
from requorum.etcd.config.compose.source import ComposeSource
from requorum.etcd.config.editable import foreign_edits
from requorum.etcd.config.manual_force import unforced_files
from requorum.etcd.config.model import ConfigError, EtcdConfig
from tests.unit.etcd.compose_projects import NEW, SAMPLES, Sample, service

IMAGE = Created("etcd:3", command=("/bin/etcd",))


def parsed(sample: Sample, image: Created = IMAGE) -> EtcdConfig:
    rendered = Rendered("etcd:3", "kv-etcd-1", mounts=(Mount("/c", "/kv/c.yml"),))
    return ComposeSource(sample.project("/kv"), rendered, image).parse(sample.texts("/kv"))


@pytest.mark.parametrize("name", SAMPLES)
def test_edit_changes_one_place(name: str) -> None:
    sample = SAMPLES[name]
    conf, path = parsed(sample), f"/kv/{sample.edited}"
    assert conf.edits({"initial-cluster": NEW}) == {path: conf.texts[path].replace(sample.old, sample.new, 1)}


@pytest.mark.parametrize("name", SAMPLES)
def test_abort_recognizes_the_edits_of_a_recovery(name: str) -> None:
    conf = parsed(SAMPLES[name])
    texts = conf.source.edit(conf.texts, {"initial-cluster": NEW, "initial-cluster-state": "existing"})
    texts = conf.source.edit(texts, {"initial-cluster": "b=http://b:2380"})
    assert foreign_edits(conf.source.parse(texts), conf, texts) == []


@pytest.mark.parametrize(
    ("line", "name"), [("init: true", "command"), ("command: --debug", "variable"), ("entrypoint: etcd", "variable")]
)
def test_image_supplies_what_the_service_leaves_out(line: str, name: str) -> None:
    image = Created("etcd:3", ("etcd",), ("--name=command",), {"ETCD_NAME": "variable"}, "/srv")
    assert parsed(Sample(service(line)), image).data_dir == f"/srv/{name}.etcd"


@pytest.mark.parametrize(
    ("main", "message"),
    [
        (service("command: etcd --name $NODE --debug"), "line 7: --name needs the variable NODE.*/kv/.env"),
        (service("environment:", "- ETCD_DATA_DIR=/d/${NODE}"), "line 8: ETCD_DATA_DIR needs the variable NODE"),
        (service("command: sh -c 'etcd --name $$(cat /n)'"), "--name is computed"),
        (service("command: /start.sh"), "cannot follow the command of the service etcd"),
        (service("command: [etcd"), "valid YAML"),
        (service("command: " + "${A:-" * 600 + "}" * 600), "nested too deeply"),
        ("services: {}", "no service etcd"),
    ],
    ids=range(7),
)
def test_unknown_settings_are_refused(main: str, message: str) -> None:
    with pytest.raises(ConfigError, match=message):
        parsed(Sample(main))


def test_command_that_another_service_shares_is_not_edited() -> None:
    conf = parsed(Sample(service("command: &all [etcd, --name=a]", app="command: *all")))
    with pytest.raises(ConfigError, match="line 7: --name cannot be edited"):
        conf.edits({"name": "b"})


@pytest.mark.parametrize(
    "lines",
    [
        ("environment:", "  ETCD_NAME: a", '  ETCD_FORCE_NEW_CLUSTER: "true"'),
        ("environment:", "- ETCD_NAME=a", "- ETCD_FORCE_NEW_CLUSTER=true"),
        ("command: >", "  etcd", "  --force-new-cluster"),
    ],
)
def test_manual_force_is_removed(lines: tuple[str, ...]) -> None:
    assert unforced_files(parsed(Sample(service(*lines)))) == {"/kv/compose.yaml": service(*lines[:-1])}


@pytest.mark.parametrize(
    "lines",
    [
        ("command:", f"- --initial-cluster={NEW}", "- --password=s3cret", "- s3cret"),
        ("command: >", f"  etcd --initial-cluster {NEW}", "  --initial-cluster-token s3cret"),
        ("environment:", f'- "ETCD_INITIAL_CLUSTER={NEW}"', "- PASSWORD=s3cret  # s3cret"),
        ("environment:", f"  ETCD_INITIAL_CLUSTER: {NEW}", "  PASSWORD: s3cret"),
    ],
)
def test_diff_shows_the_members_but_no_secret(lines: tuple[str, ...]) -> None:
    text = service(*lines, app="command: app --name s3cret --key-file=s3cret")
    shown = redact_file("/kv/compose.yaml", text)
    assert NEW in shown
    assert "s3cret" not in shown
    assert shown.count("\n") == text.count("\n")
