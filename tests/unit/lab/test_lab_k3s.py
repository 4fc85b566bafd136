"""The settings and tokens of the fake k3s, tested without hosts."""

from pathlib import Path

import pytest

from lab.standins.k3s_secrets import Token
from lab.standins.k3s_settings import SERVER, FatalError, Settings, read


def settings(directory: Path, *words: str, **variables: str) -> Settings:
    return read(SERVER, words, {"K3S_CONFIG_FILE": str(directory / "config.yaml"), **variables})


def write(directory: Path, name: str, text: str) -> None:
    path = directory / name
    path.parent.mkdir(exist_ok=True)
    path.write_text(text)


def test_flags_override_drop_ins_then_the_file_then_variables(tmp_path: Path) -> None:
    assert settings(tmp_path, K3S_URL="variable").text("server") == "variable"
    write(tmp_path, "config.yaml", "server: file\ncluster-init: true\nunknown: skipped\n")
    assert settings(tmp_path, K3S_URL="variable").text("server") == "file"
    write(tmp_path, "config.yaml.d/b.YML", 'server: ""\n')
    write(tmp_path, "config.yaml.d/a.yaml", "server: earlier\n")
    write(tmp_path, "config.yaml.d/c.yaml.bak", "server: ignored\n")
    assert settings(tmp_path, K3S_URL="variable").text("server") == ""
    assert settings(tmp_path, "-s", "flag").text("server") == "flag"
    assert settings(tmp_path).is_on("cluster-init")
    assert not settings(tmp_path, "--cluster-init=false").is_on("cluster-init")


def test_a_list_is_replaced_unless_its_key_ends_in_a_plus(tmp_path: Path) -> None:
    write(tmp_path, "config.yaml", "etcd-arg: a=1\n")
    write(tmp_path, "config.yaml.d/1.yaml", "etcd-arg+: [b=2]\n")
    assert settings(tmp_path, "--etcd-arg=c=3").values["etcd-arg"] == ["a=1", "b=2", "c=3"]
    write(tmp_path, "config.yaml.d/2.yaml", "etcd-arg: [d=4]\n")
    assert settings(tmp_path).values["etcd-arg"] == ["d=4"]


@pytest.mark.parametrize("words", ["--force-new-cluster", "--server", "--cluster-init true", "--cluster-init=yes"])
def test_wrong_arguments_are_rejected(tmp_path: Path, words: str) -> None:
    with pytest.raises(FatalError):
        settings(tmp_path, *words.split())


@pytest.mark.parametrize("text", ["lab-token-not-a-secret\n", f"K10{'a' * 64}::server:lab-token-not-a-secret"])
def test_the_bootstrap_key_is_the_one_that_a_real_k3s_wrote(text: str) -> None:
    assert Token.parse(text).key == "/bootstrap/171f85e1b16b"
