"""The settings of a unit: precedence, defaults, and edits that keep every other byte."""

import subprocess
from pathlib import Path

import pytest

from requorum.etcd.config import traced
from requorum.etcd.config.env_file import FORCE_LINES
from requorum.etcd.config.model import ConfigError, EtcdConfig, MissingFileError, NotEtcdError
from requorum.etcd.config.unit import UnitSource
from requorum.etcd.config.unit_force import COPIES, ENVIRONMENT, last_drop_in, overlay_for
from tests.unit.etcd.units import (
    CLUSTER,
    CONF,
    DEBIAN,
    DEFAULT,
    DROP_IN,
    ENV,
    LAYOUTS,
    OWN,
    SCRIPT,
    SETTINGS,
    VENDOR,
    YAML,
    YAML_TEXT,
    parsed,
    source_of,
    unit,
)

ALONE = "m1=https://[2001:db8::1]:2380"
ETCD = "ExecStart=/usr/bin/etcd"
every_layout = pytest.mark.parametrize(("home", "texts"), LAYOUTS.values(), ids=list(LAYOUTS))


def values(conf: EtcdConfig) -> dict[str, str]:
    return {name: setting.value for name, setting in conf.settings.items()}


def with_yaml(text: str) -> EtcdConfig:
    return parsed({OWN: unit(f"{ETCD} --config-file={YAML}"), YAML: text})


@every_layout
def test_every_layout_gives_the_same_settings(home: str, texts: dict[str, str]) -> None:
    conf = source_of(texts).parse({**texts, "/etc/unrelated": "ETCD_NAME=other\n"})
    assert {name: conf.get(name) for name in SETTINGS} == SETTINGS
    assert (conf.path, dict(conf.texts), conf.referenced_files) == (home, texts, ("/pki/peer.crt",))
    assert CLUSTER in texts[home].splitlines()[conf.line_of("initial-cluster") - 1]
    assert conf.source.parse(conf.texts) == conf


@every_layout
def test_an_edit_changes_the_value_and_no_other_byte(home: str, texts: dict[str, str]) -> None:
    conf = parsed(texts)
    assert conf.edits({"initial-cluster": ALONE}) == {home: texts[home].replace(CLUSTER, ALONE)}
    assert conf.edits({"initial-cluster": CLUSTER}) == {}
    assert conf.source.needs_reload(home) == (home in (OWN, DROP_IN))


@every_layout
def test_an_unset_setting_is_added_next_to_the_others(home: str, texts: dict[str, str]) -> None:
    conf = parsed(texts)
    edits = conf.edits({"initial-cluster-state": "existing"})
    assert list(edits) == [home]
    new = parsed(texts | edits)
    assert values(new) == values(conf) | {"initial-cluster-state": "existing"}
    assert (new.path, new.source.paths) == (conf.path, conf.source.paths)
    remaining = iter(edits[home])
    assert all(char in remaining for char in texts[home])


def test_a_new_flag_gets_its_own_line_among_continued_ones() -> None:
    added = parsed(LAYOUTS["continued flags"][1]).edits({"initial-cluster-state": "existing"})[OWN]
    assert " \\\n  --initial-cluster-state existing \\\n  --initial-cluster m1=" in added


@pytest.mark.parametrize(
    ("value", "written"), [("a=1,b=3", "a=1,\\\nb=3"), ("a=1", "a=1"), ("a=1,b=2,c", "a=1,\\\nb=2,c")]
)
def test_a_continued_value_keeps_its_remaining_line_breaks(value: str, written: str) -> None:
    conf = parsed({VENDOR: DEBIAN, DEFAULT: 'ETCD_INITIAL_CLUSTER="a=1,\\\nb=2"\n'})
    assert conf.edits({"initial-cluster": value, "initial-cluster-state": "new"}) == {
        DEFAULT: f'ETCD_INITIAL_CLUSTER="{written}"\nETCD_INITIAL_CLUSTER_STATE="new"\n'
    }


def test_a_packaged_unit_is_overridden_and_not_edited() -> None:
    assert parsed({VENDOR: DEBIAN, DEFAULT: "# none\n"}).edits({"data-dir": "/srv"}) == {
        DEFAULT: "# none\nETCD_DATA_DIR=/srv\n"
    }


def test_a_variable_that_feeds_other_settings_is_left_alone() -> None:
    start = f"{ETCD} --listen-peer-urls ${{URL}} --initial-advertise-peer-urls ${{URL}}"
    texts = {OWN: unit("Environment=URL=http://a:1", start)}
    assert parsed(texts).edits({"initial-advertise-peer-urls": "http://b:1"}) == {
        OWN: texts[OWN].replace("advertise-peer-urls ${URL}", "advertise-peer-urls http://b:1")
    }


def test_an_operators_own_variable_is_edited_even_if_it_is_named_like_etcds() -> None:
    start = f"{ETCD} --initial-cluster=${{ETCD_NODES}}"
    conf = parsed({OWN: unit(f"EnvironmentFile={ENV}", start), ENV: f"ETCD_NODES={CLUSTER}\n"})
    assert conf.edits({"initial-cluster": ALONE}) == {ENV: f"ETCD_NODES={ALONE}\n"}


def test_a_clients_container_is_not_a_member() -> None:
    with pytest.raises(NotEtcdError):
        parsed({OWN: unit("ExecStart=/usr/bin/docker run -e ETCD_ENDPOINTS=a -e ETCD_CERT_FILE=/c calico/node")})


def test_a_refused_edit_does_not_show_the_value_which_may_be_a_trial() -> None:
    with pytest.raises(ConfigError, match=r"line 1: name cannot be edited without changing another setting\.$"):
        with_yaml("name: &n a\ndata-dir: *n\n").edits({"name": "trial"})


def test_a_percent_sign_is_not_taken_for_a_specifier() -> None:
    assert "--name=a%%Hb" in parsed({OWN: unit(f"{ETCD} --name=a")}).edits({"name": "a%Hb"})[OWN]


@pytest.mark.parametrize("value", ["a b", "$(id)", 'a"', "a\nb"])
def test_a_value_that_needs_quotes_is_refused(value: str) -> None:
    with pytest.raises(ConfigError, match="cannot be written without quotes"):
        parsed(LAYOUTS["rhel"][1]).edits({"name": value})


@pytest.mark.parametrize(
    ("lines", "name"),
    [
        ([f"EnvironmentFile={ENV}", "Environment=ETCD_NAME=line", ETCD], "env"),
        ([f"EnvironmentFile={ENV}", f"EnvironmentFile={DEFAULT}", ETCD], "default-file"),
        ([f"EnvironmentFile={ENV}", "EnvironmentFile=", "Environment=ETCD_NAME=line", ETCD], "line"),
        (["EnvironmentFile=/etc/*.env", "EnvironmentFile=-/absent", ETCD], "env"),
        (["Environment=ETCD_NAME=a ETCD_NAME=b", ETCD], "b"),
        (["Environment=ETCD_NAME=a", "Environment=", ETCD], "default"),
        (["Environment=ETCD_NAME=a", "UnsetEnvironment=ETCD_NAME", ETCD], "default"),
        (["Environment=ETCD_NAME=", ETCD], "default"),
        ([f"EnvironmentFile={ENV}", f"{ETCD} --name a --name=b"], "b"),
        ([f"{ETCD} --name %H-%p-%N"], "m1-etcd-etcd"),
        (["ExecStart=/usr/bin/env ETCD_NAME=a /usr/bin/ionice -c2 -n0 etcd"], "a"),
        (["ExecStart=/bin/sh -ec 'exec etcd --name $(hostname -s)'"], "m1"),
    ],
)
def test_precedence(lines: list[str], name: str) -> None:
    assert parsed({OWN: unit(*lines), ENV: "ETCD_NAME=env\n", DEFAULT: "ETCD_NAME=default-file\n"}).name == name


def test_an_instance_of_a_template() -> None:
    path = "/etc/systemd/system/etcd@.service"
    texts = {
        path: unit("EnvironmentFile=/etc/%p/%i.conf", f"{ETCD} --name=%i"),
        "/etc/etcd/events.conf": "ETCD_DATA_DIR=/e",
    }
    conf = UnitSource("etcd@events.service", (path,)).parse(texts)
    assert (conf.name, conf.data_dir) == ("events", "/e")


def test_defaults() -> None:
    conf = parsed({OWN: unit("WorkingDirectory=-/srv/", f"{ETCD} --name a --client-cert-auth --cert-file tls/a.crt")})
    assert (conf.data_dir, conf.wal_dir) == ("/srv/a.etcd", "/srv/a.etcd/member/wal")
    assert (conf.peer_urls, conf.client_urls) == (("http://localhost:2380",), ("http://localhost:2379",))
    assert conf.initial_cluster == (("a", "http://localhost:2380"),)
    assert (conf.get("client-cert-auth"), conf.referenced_files) == ("true", ("/srv/tls/a.crt",))
    assert parsed({OWN: unit(ETCD)}).data_dir == "/default.etcd"


@pytest.mark.parametrize(
    ("version", "conflicts"), [("3.3.15", ()), ("3.4.23", ("name", "data-dir", "initial-cluster"))]
)
def test_a_flag_with_its_variable_is_a_conflict_from_3_4(version: str, conflicts: tuple[str, ...]) -> None:
    conf = parsed(LAYOUTS["rhel"][1], version)
    assert conf.launch is not None
    assert conf.launch.conflicts == conflicts
    assert conf.locate("name") == f"ETCD_NAME in {CONF}"


@pytest.mark.parametrize(
    ("volumes", "data_dir"),
    [
        ("--volume=/srv/etcd/:/data:z", "/srv/etcd/m1"),
        ("-v /srv:/data -v /ssd:/data/m1", "/ssd"),
        ("--mount type=volume,src=store,dst=/data", "/var/lib/docker/volumes/store/_data/m1"),
        ("-v /srv:/data -v /ssd:/data/m1/member", "/data/m1"),  # the survey reports this one
    ],
)
def test_a_containers_paths_are_those_of_the_host(volumes: str, data_dir: str) -> None:
    start = f"ExecStart=docker run {volumes} -v /etc/pki:/tls etcd etcd --data-dir /data/m1 --key-file /tls/a.key"
    conf = parsed({OWN: unit(start)})
    assert (conf.data_dir, conf.file_for_etcd("data-dir")) == (data_dir, "/data/m1")
    assert conf.referenced_files == ("/etc/pki/a.key",)


def test_docker_itself_may_be_a_script() -> None:
    texts = LAYOUTS["docker with flags"][1]
    assert parsed({**texts, "/usr/bin/docker": "#!/usr/bin/python3\n"}) == parsed(texts)


def test_the_config_file_variable_is_ignored_before_3_4() -> None:
    assert parsed(LAYOUTS["yaml by variable"][1], "3.3.15").data_dir == "/var/lib/etcd/default"


def test_requorums_own_files_are_not_settings() -> None:
    ours = {"/run/systemd/system/etcd.service.d/requorum-force.conf": "[Service]\nEnvironment=ETCD_NAME=x\n"}
    texts = LAYOUTS["rhel"][1]
    conf = parsed({**texts, **ours, CONF: FORCE_LINES + texts[CONF]})
    assert (conf.forced, dict(conf.texts), conf.get("force-new-cluster")) == (True, texts, "")


@pytest.mark.parametrize(
    ("old", "setting", "value", "new"),
    [
        ("name: a\n", "name", "1", 'name: "1"\n'),
        ("name: 'a' # c\r\n", "name", "b", "name: 'b' # c\r\n"),
        ("name:\nx: 1\n", "name", "b", "name: b\nx: 1\n"),
        ("name: >-\n  a\nx: 1\n", "name", "b", "name: b\nx: 1\n"),
        ('{"name": "a"}', "data-dir", "/d", '{"data-dir": /d, "name": "a"}'),
        ("name: a\n...\n", "data-dir", "/d", "data-dir: /d\nname: a\n...\n"),
        (
            "peer-transport-security:\n  a: b\n",
            "peer-key-file",
            "/k",
            "peer-transport-security:\n  key-file: /k\n  a: b\n",
        ),
    ],
)
def test_yaml_edits(old: str, setting: str, value: str, new: str) -> None:
    assert with_yaml(old).edits({setting: value}) == {YAML: new}


def test_yaml_has_certificates_only_in_their_sections() -> None:
    conf = with_yaml("cert-file: /ignored\nclient-transport-security:\n  key-file: /k\n  client-cert-auth: yes\n")
    assert values(conf) == {"key-file": "/k", "client-cert-auth": "true"}
    assert conf.spell("peer-cert-file") == "peer-transport-security.cert-file"


@pytest.mark.parametrize(
    ("texts", "error", "message"),
    [
        ({OWN: unit(f"EnvironmentFile={ENV}", ETCD)}, MissingFileError, f"line 5 refers to {ENV}"),
        ({OWN: unit(f"{ETCD} --config-file {YAML}")}, MissingFileError, YAML),
        (
            {OWN: unit(f"{ETCD} --config-file {YAML}"), YAML: "a: [secret\n"},
            ConfigError,
            r"line 2: expected valid YAML\.$",
        ),
        ({OWN: unit("ExecStart=/usr/bin/etcdctl snapshot save")}, NotEtcdError, "cannot follow"),
        ({OWN: unit(f"{ETCD} grpc-proxy start")}, NotEtcdError, "cannot follow"),
        ({OWN: unit(f"{ETCD} --listen-peer-urls a")}, ConfigError, "line 5: expected URLs .* in --listen-peer-urls"),
        ({OWN: unit("ExecStart=/bin/sh -c 'etcd --data-dir $(cat /d)'")}, ConfigError, "--data-dir is computed"),
        ({OWN: unit("ExecStart=/bin/sh -c 'etcd $(cat /flags)'")}, ConfigError, "an argument of etcd is computed"),
        (
            {OWN: unit("ExecStart=/bin/sh -c 'ping a && export ETCD_NAME=a; etcd'")},
            ConfigError,
            "ETCD_NAME is computed",
        ),
        ({OWN: unit("ExecStart=/bin/sh -c 'if a; then etcd -name a; else etcd; fi'")}, ConfigError, "several ways"),
    ],
)
def test_what_cannot_be_determined_is_refused(texts: dict[str, str], error: type[Exception], message: str) -> None:
    with pytest.raises(error, match=message):
        parsed(texts)


@pytest.mark.parametrize(
    "script",
    [
        "A=x; B='$A y'; etcd --name \"$A$B\" --data-dir /a\\ b",
        'F="--name a  --data-dir=/d"\netcd $F $NONE # --name b',
        'etcd --name "${NONE:-a}" --data-dir=${1:-/no}',
        'F=--name=a; F+=" --data-dir /d"; etcd $F',
        ': "${N:=a}"; if [ -z "$N" ]; then N=b; elif [ "$N" = a ]; then N=c; else N=d; fi; etcd --name $N',
        'N=a; [ -n "$NONE" ] && N=b; [ -n "$NONE" ] || D=/d; etcd --name $N --data-dir "$D" 2>/dev/null',
        'cat > /dev/null <<EOF\netcd --name no\nEOF\nset -- --name a\netcd "$@"',
        'log() {\n  echo "it\'s $1" >&2\n}\nfor a in 1 2; do log "$a"; done\netcd --name a',
    ],
)
def test_a_script_is_read_as_bash_runs_it(script: str, tmp_path: Path) -> None:
    printer = "etcd() { printf '%s\\0' \"$@\"; }\n"
    done = subprocess.run(["bash", "-c", printer + script, "sh", "/one"], capture_output=True, check=True, cwd=tmp_path)
    texts = {OWN: unit(f"ExecStart={SCRIPT} /one"), SCRIPT: f"#!/bin/bash\n{script}\n"}
    words = source_of(texts).resolve(texts).command.words[1:]
    assert [traced.plain(word) for word in words] == done.stdout.decode().split("\0")[:-1]


@every_layout
def test_the_overlay_forces_etcd_and_changes_nothing_else(home: str, texts: dict[str, str]) -> None:
    source = source_of(texts)
    overlay, drop_in = overlay_for(source, texts), last_drop_in("etcd.service")
    files = {path: traced.join(parts, texts) for path, (_, parts) in overlay.copies.items()}
    assert all(path.startswith(f"{COPIES}/") for path in files)
    files[ENVIRONMENT] = overlay.environment
    files[drop_in] = traced.join(overlay.drop_in, texts) or f"[Service]\nEnvironmentFile={ENVIRONMENT}\n"
    forced = source.resolve(texts | files, (drop_in,))
    timers = {"heartbeat-interval": "20", "election-timeout": "100"}
    assert forced.values == values(parsed(texts)) | {"force-new-cluster": "true"} | timers
    assert traced.plain(forced.variables["force-new-cluster"].text) == "true"  # by this, a forced process is recognised
    assert "force-new-cluster" not in forced.flags


@pytest.mark.parametrize("layout", ["debian", "rhel", "kubespray", "continued flags", "script with flags"])
def test_a_variable_is_enough_for_most_units(layout: str) -> None:
    overlay = overlay_for(source_of(LAYOUTS[layout][1]), LAYOUTS[layout][1])
    assert (overlay.copies, overlay.drop_in) == ({}, [])


def test_timers_that_are_flags_are_left_alone() -> None:
    texts = {OWN: unit(f"{ETCD} --election-timeout 5000")}
    assert overlay_for(source_of(texts), texts).environment == "ETCD_FORCE_NEW_CLUSTER=true\n"


def test_the_overlay_repeats_no_text_of_the_operators_files() -> None:
    """New text is sent in a command and recorded. The rest is copied on the host."""
    texts = {OWN: unit(f"{ETCD} --auth-token=hunter2 --config-file {YAML}"), YAML: f"{YAML_TEXT}auth-token: hunter2\n"}
    overlay = overlay_for(source_of(texts), texts)
    parts = [*overlay.drop_in, *(part for _, copy in overlay.copies.values() for part in copy)]
    assert "hunter2" in traced.join(parts, texts)
    assert "hunter2" not in "".join(part for part in parts if isinstance(part, str))


def test_docker_does_not_restart_a_forced_container() -> None:
    texts = LAYOUTS["docker in a script"][1]
    [(_, parts)] = overlay_for(source_of(texts), texts).copies.values()
    assert "--restart=no quay.io" in traced.join(parts, texts)


@pytest.mark.parametrize("command", [ETCD + " --data-dir=${{{}}}/d", "ExecStart=/bin/sh -c 'etcd --data-dir=$${}/d'"])
@pytest.mark.parametrize(
    ("lines", "variable", "value"),
    [
        ("StateDirectory=%p/:link", "STATE_DIRECTORY", "/var/lib/etcd"),
        ("RuntimeDirectory=old\nRuntimeDirectory=\nRuntimeDirectory=kv", "RUNTIME_DIRECTORY", "/run/kv"),
        ('CacheDirectory="kv"', "CACHE_DIRECTORY", "/var/cache/kv"),
        ("LogsDirectory=kv", "LOGS_DIRECTORY", "/var/log/kv"),
        ("ConfigurationDirectory=kv", "CONFIGURATION_DIRECTORY", "/etc/kv"),
        ("User=kv", "USER", "kv"),
        ("User=kv\nEnvironment=HOME=/srv", "HOME", "/srv"),
        ("", "STATE_DIRECTORY", ""),
        ("User=kv", "HOME", None),
        ("", "INVOCATION_ID", None),
        ("PassEnvironment=BASE", "BASE", None),
    ],
)
def test_systemds_own_variables_are_known_or_refused(
    command: str, lines: str, variable: str, value: str | None
) -> None:
    texts = {OWN: unit(command.format(variable), lines)}
    if value is None:
        with pytest.raises(ConfigError, match="line 5: --data-dir is computed"):
            parsed(texts)
    else:
        assert parsed(texts).get("data-dir") == f"{value}/d"


@pytest.mark.parametrize("directory", ["${CREDENTIALS_DIRECTORY}", "%d"])
def test_a_credential_is_read_at_its_source(directory: str) -> None:
    conf = parsed({OWN: unit("LoadCredential=key:/pki/a.key", f"{ETCD} --key-file={directory}/key")})
    assert (conf.get("key-file"), conf.file("key-file")) == ("/run/credentials/etcd.service/key", "/pki/a.key")
    assert "/pki/a.key" in conf.referenced_files
    with pytest.raises(ConfigError, match="is a systemd credential"):
        parsed({OWN: unit("LoadCredential=a:/a.yaml", f"{ETCD} --config-file={directory}/a")})


def test_an_unclosed_quote_before_many_substitutions_is_refused_without_backtracking() -> None:
    script = '#!/bin/bash\nexec /usr/bin/etcd --name "' + "$(a)" * 200
    with pytest.raises(ConfigError, match="expected a closing quote"):
        parsed({OWN: unit(f"ExecStart={SCRIPT}"), SCRIPT: script})
