"""Reading and editing the settings in kubeadm's manifest."""

import json
import random
import subprocess

import pytest
import yaml

from requorum.common.parsing.file_secrets import redact_file
from requorum.etcd.config.editable import foreign_edits
from requorum.etcd.config.manifest import UNFORCE_SED, ManifestSource, with_force, without_force
from requorum.etcd.config.model import ConfigError
from requorum.hosts.launchers.containers import manifest
from tests.unit.kubeadm_manifest import HOME, IMAGE, MANIFEST, parsed, with_arguments

CLUSTER = "cp-0=https://192.0.2.10:2380,cp-1=https://[2001:db8::1]:2380"
JOINED = {"initial-cluster": CLUSTER, "initial-cluster-state": "existing"}


def test_settings_are_the_arguments() -> None:
    conf = parsed()
    assert (conf.name, conf.data_dir, conf.peer_urls) == ("cp-0", "/var/lib/etcd", ("https://192.0.2.10:2380",))
    assert (conf.locate("name"), conf.line_of("name")) == (f"--name in {HOME}", 24)
    assert (conf.get("initial-cluster-state"), conf.effective("initial-cluster-state")) == ("", "new")
    assert conf.launch is not None
    assert (conf.launch.image, "data-dir" in conf.launch.flags) == (IMAGE, True)


def test_paths_follow_the_volumes() -> None:
    """The usual way to restore a snapshot by hand is to point the volume at another directory."""
    conf = parsed(MANIFEST.replace("path: /var/lib/etcd", "path: /srv/restored/"))
    assert (conf.data_dir, conf.file_for_etcd("data-dir")) == ("/srv/restored", "/var/lib/etcd")


def test_variables_are_settings_and_are_expanded() -> None:
    text = with_arguments(
        "- --wal-dir=$(BASE)/wal$$",
        "env:",
        "- {name: BASE, value: /var/lib/etcd}",
        "- {name: ETCD_INITIAL_CLUSTER_STATE, value: new}",
        "- {name: ETCD_NAME, value: other}",
    )
    conf = ManifestSource(HOME, "3.5.16").parse({HOME: text})
    assert (conf.wal_dir, conf.name, conf.launch and conf.launch.conflicts) == ("/var/lib/etcd/wal$", "cp-0", ("name",))
    assert conf.edited({"initial-cluster-state": "existing"}) == text.replace("value: new", "value: existing")


def test_sidecar_is_passed_over() -> None:
    text = MANIFEST.replace("  containers:\n", "  containers:\n  - {name: proxy, args: [--name=proxy]}\n")
    assert parsed(text).name == "cp-0"


@pytest.mark.parametrize(
    ("text", "message"),
    [
        (MANIFEST.replace("    - etcd\n", "    - /bin/sh\n"), "line 14: expected a command that runs etcd directly"),
        (with_arguments("- --config-file=/etc/etcd.yml"), "line 26: --config-file makes etcd ignore its flags"),
        (with_arguments("- --wal-dir=$(A)", "env: [{name: A, valueFrom: {fieldRef: {}}}]"), "comes from `valueFrom`"),
        (with_arguments("- a: b"), "line 26: expected an argument of etcd"),
        (with_arguments("- --listen-peer-urls=192.0.2.10"), "line 26: expected URLs"),
        (with_arguments("- [oops"), "expected YAML"),
        ("", "expected a pod"),
    ],
)
def test_what_cannot_be_read_is_refused_with_its_line(text: str, message: str) -> None:
    with pytest.raises(ConfigError, match=message):
        parsed(text)


def test_new_flag_goes_where_kubeadm_would_put_it() -> None:
    old = "    - --initial-cluster=cp-0=https://192.0.2.10:2380\n"
    new = f"    - --initial-cluster={CLUSTER}\n    - --initial-cluster-state=existing\n"
    assert parsed().edited(JOINED) == MANIFEST.replace(old, new)


def test_value_that_is_shared_through_an_alias_is_not_edited() -> None:
    text = MANIFEST.replace("- --name=cp-0", "- *name").replace("tier: control-plane", "tier: &name --name=cp-0")
    with pytest.raises(ConfigError, match="cannot be set without changing other values"):
        parsed(text).edited({"name": "cp-1"})


def test_own_edits_are_told_from_an_operators() -> None:
    edited = parsed().edited(JOINED)
    assert foreign_edits(parsed(edited), parsed(), [HOME]) == []
    assert foreign_edits(parsed(edited.replace("3.5.16", "3.5.17")), parsed(), [HOME]) == [HOME]


def styled(rng: random.Random) -> tuple[str, bool]:
    """Return the manifest in a random style, and whether its arguments are a block list."""
    pod = yaml.safe_load(MANIFEST)
    container = pod["spec"]["containers"][0]
    flags = [*container["command"][1:], *rng.sample(["--initial-cluster-state=new", "--force-new-cluster=false"], 1)]
    rng.shuffle(flags)
    words = ["etcd", *(word for flag in flags for word in (flag.split("=", 1) if rng.random() < 0.2 else [flag]))]
    split = rng.choice([1, 4, len(words)])
    container |= {"command": words[:split], **({"args": words[split:]} if words[split:] else {})}
    style = rng.choice(["json", "flow", "block", "block", "block"])
    if style == "json":
        return json.dumps(pod, indent=rng.choice([None, 2])), False
    quotes = rng.choice([None, None, "'", '"'])
    text = yaml.safe_dump(pod, default_flow_style=style == "flow", default_style=quotes, indent=rng.choice([2, 4]))
    lines = [line + rng.choice(["", "", "  # é", "\n", "\n# - --name=x"]) for line in text.splitlines()]
    return ("\n".join(lines) + "\n").replace("\n", rng.choice(["\n", "\r\n"])), style == "block"


def as_kubelet_reads(text: str) -> tuple[dict[str, str], object]:
    """Return the flags and the rest of the pod, without the code under test."""
    pod = yaml.safe_load(text)
    container = pod["spec"]["containers"][0]
    words, flags = [*container.pop("command"), *container.pop("args", [])][1:], {}
    while words:
        name, equals, value = words.pop(0)[2:].partition("=")
        flags[name] = value if equals else words.pop(0) if words and words[0][0] != "-" else "true"
    return flags, pod


@pytest.mark.parametrize("seed", range(25))
def test_edits_in_any_style_change_only_their_settings(seed: int) -> None:
    text, is_block = styled(random.Random(seed))
    flags, rest = as_kubelet_reads(text)
    assert {name: one.value for name, one in parsed(text).settings.items()} == flags
    edited = parsed(text).edited(JOINED)
    assert as_kubelet_reads(edited) == (flags | JOINED, rest)
    assert (edited.count("#"), "\n" in edited.replace("\r\n", "")) == (
        text.count("#"),
        "\n" in text.replace("\r\n", ""),
    )
    assert parsed(edited).edits(JOINED) == {}
    if not is_block:
        with pytest.raises(ConfigError, match="one `- ` item per line"):
            with_force(text)
        return
    forced = with_force(text)
    assert as_kubelet_reads(forced) == (flags | {"force-new-cluster": "true"}, rest)
    assert (parsed(forced).forced, parsed(forced).text, with_force(forced)) == (True, text, forced)
    stripped = subprocess.run(["sed", UNFORCE_SED], input=forced.encode(), capture_output=True, check=True)
    assert stripped.stdout.decode() == text


def test_operators_own_force_is_a_setting_and_stays() -> None:
    text = with_arguments("- --force-new-cluster")
    assert (parsed(text).forced, parsed(text).get("force-new-cluster")) == (False, "true")
    assert without_force(with_force(text)) == text


def test_comment_without_its_flag_takes_no_other_line_with_it() -> None:
    text = with_force(MANIFEST).replace("    - --force-new-cluster\n", "")
    stripped = subprocess.run(["sed", UNFORCE_SED], input=text, capture_output=True, text=True, check=True)
    assert (without_force(text), stripped.stdout, parsed(text).forced) == (text, text, False)


def test_only_harmless_arguments_are_recorded() -> None:
    secrets = ("- --initial-cluster-token=s3cret", "- --auth-token", "- s3cret", '- "--name=a s3cret"  # s3cret')
    text = with_arguments(*secrets, "env: [{name: ETCD_NAME, value: --name=s3cret}]")
    shown = redact_file(HOME, text)
    assert "s3cret" not in shown
    assert "    - --initial-cluster=cp-0=https://192.0.2.10:2380\n" in shown
    assert shown.count("\n") == text.count("\n")


@pytest.mark.parametrize(
    ("path", "needs_quorum"),
    [("/livez", False), ("/health?exclude=NOSPACE&serializable=true", False), ("/health", True)],
)
def test_probes(path: str, needs_quorum: bool) -> None:
    found = manifest.parse(MANIFEST.replace("/livez", path), HOME)
    assert (found.liveness_needs_quorum, found.startup_seconds) == (needs_quorum, 240)
