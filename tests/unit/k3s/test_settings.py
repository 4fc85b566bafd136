"""The settings of a server are read as k3s reads them, from a unit as its installer writes it."""

import hashlib
import subprocess
from types import SimpleNamespace

import pytest

from requorum.k3s.settings import SettingsError, Token, read_settings


def read(directory, *, flags=(), files=None, program="k3s"):
    words = "".join(f" \\\n\t'{word}'" for word in ("--config", f"{directory}/config.yaml", *flags))
    unit = f"[Service]\nEnvironmentFile=-{directory}/%N.env\nExecStart=/usr/local/bin/{program} \\\n    server{words} \\\n\n"
    for path, text in {"unit": unit, **(files or {})}.items():
        (directory / path).parent.mkdir(exist_ok=True)
        (directory / path).write_text(text)

    def run(script):
        fake = f"systemctl() {{ echo FragmentPath={directory}/unit; }}\n"
        return subprocess.run(["bash", "-c", fake + script], capture_output=True, text=True, check=True)

    return read_settings(SimpleNamespace(run=run), program, "")


@pytest.mark.parametrize("strongest", range(4))
def test_each_source_overrides_the_weaker_ones(tmp_path, strongest):
    files = {
        "k3s.env": "K3S_URL='https://0'\n",
        "config.yaml": "server: https://1\n",
        "config.yaml.d/a.YML": "server: https://2\n",
    }
    given = dict(list(files.items())[: strongest + 1])
    settings = read(tmp_path, flags=["-s", "https://3"] if strongest == 3 else [], files=given)
    assert settings.join_url == f"https://{strongest}"
    assert ("server" in settings.fixed_by_flag) == (strongest == 3)


@pytest.mark.parametrize(("key", "quota"), [("etcd-arg+", 5000), ("etcd-arg", 2 << 30)])
def test_a_drop_in_appends_only_with_a_plus(tmp_path, key, quota):
    files = {
        "config.yaml": "etcd-arg: quota-backend-bytes=5000\n",
        "config.yaml.d/a.yaml": f"{key}: [log-level=warn]\n",
    }
    assert read(tmp_path, files=files).quota == quota


def test_the_data_directory_can_come_from_the_environment_file(tmp_path):
    settings = read(tmp_path, files={"k3s.env": "K3S_DATA_DIR='/big/k3s'\n"})
    assert settings.server_dir == "/big/k3s/server"


def test_the_settings_have_no_secret(tmp_path):
    flags = ["--token", "hush1", "--agent-token=hush2", "--etcd-s3-secret-key", "hush3", "--node-ip", "192.0.2.1"]
    flags += ["--kube-apiserver-arg=oidc-client-secret=hush4", "--secrets-encryption"]
    settings = read(tmp_path, flags=flags, files={"config.yaml": "token: hush5\n"})
    assert "hush" not in repr(settings)
    assert settings.token == Token.parse("hush1")


@pytest.mark.parametrize(
    ("flags", "config", "emptied"),
    [((), "", ("--server",)), (("-s", "x", "-l=/log"), "", ("-s", "-l")), ((), "log: /log", ("--server", "--log"))],
)
def test_a_reset_overrides_a_flag_in_the_form_that_the_service_uses(tmp_path, flags, config, emptied):
    assert read(tmp_path, flags=flags, files={"config.yaml": config}).emptied_flags == emptied


@pytest.mark.parametrize(
    ("config", "is_needed"), [("", False), ("token: right", False), ("token: new", True), ("token-file: /gone", True)]
)
def test_the_drop_in_for_the_token_stays_as_long_as_a_start_needs_it(tmp_path, config, is_needed):
    drop_in = "config.yaml.d/zz-requorum-token-file.yaml"
    files = {"config.yaml": config, drop_in: f"token-file: {tmp_path}/file", "file": "K10abc::server:right"}
    assert read(tmp_path, files=files).leftovers == ([] if is_needed else [f"{tmp_path}/{drop_in}"])


def test_an_error_does_not_quote_the_file(tmp_path):
    with pytest.raises(SettingsError, match=r"config\.yaml is not a valid YAML mapping\.$"):
        read(tmp_path, files={"config.yaml": "token: 'hush\n"})


def test_a_token_file_beats_a_token(tmp_path):
    files = {"config.yaml": f"token-file: {tmp_path}/file\n", "file": "right\n"}
    assert read(tmp_path, flags=["--token=wrong"], files=files).token == Token.parse("right")


def test_a_token_is_identified_by_its_password_and_its_authority():
    long_form = Token.parse("K10abc::server:pass:word\n")
    assert long_form.digest == hashlib.sha256(b"pass:word").hexdigest()[:12]
    assert Token.parse("pass:word").fits(long_form)
    assert not Token.parse("K10def::server:pass:word").fits(long_form)
    assert not Token.parse("K10abc::server:other").fits(long_form)


def test_rke2_has_its_own_unit_and_port(tmp_path):
    settings = read(tmp_path, program="rke2", files={"rke2-server.env": "RKE2_URL=https://first:9345\n"})
    assert (settings.unit, settings.port, settings.join_url) == ("rke2-server.service", "9345", "https://first:9345")
    assert settings.server_dir == "/var/lib/rancher/rke2/server"
