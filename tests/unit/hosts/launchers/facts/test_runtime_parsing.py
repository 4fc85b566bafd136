"""Parsing of the runtime facts, of static pod manifests, and of Requorum's force lines in etcd.conf."""

import base64
import re

import pytest
import yaml

from requorum.etcd.config import env_file
from requorum.etcd.config.docker import parse_run
from requorum.etcd.config.env_file import FORCE_LINES
from requorum.hosts.launchers.containers import manifest
from requorum.hosts.launchers.containers import pod as pod_facts
from requorum.hosts.launchers.containers.manifest import ManifestError
from requorum.hosts.launchers.facts import service
from requorum.hosts.launchers.facts.runtime import ASIDE, MANIFEST, PARKED, RuntimeFacts
from requorum.hosts.runtimes.registry import parse_unit
from requorum.offline.logs.contact import find_leader_loss, parse_contact
from tests.unit.builders import facts, parse_conf
from tests.unit.hosts.launchers.facts.runtime_outputs import IMAGE, RUN, TEXTS, of_pod, of_unit


def test_masked_unit_on_systemd_219() -> None:
    shown = of_unit("service", "etcd.service", "", "LoadState=masked", "UnitFileState=bad")
    assert parse_unit(shown).file_state == "masked"


def test_container_run_by_a_unit() -> None:
    found = parse_unit(of_unit("container", "etcd_container.service", RUN))
    runtime = found.runtime
    assert (runtime.kind, runtime.unit, runtime.container, runtime.image) == (
        "container", "etcd_container.service", "etcd_container", IMAGE,
    )  # fmt: skip
    assert runtime.fence == "/etc/systemd/system/etcd_container.service.d/requorum-fence.conf"
    assert found.overriding_flags == (), "options before the image are Docker's"
    assert "etcd_container.service runs a container" in found.advisor.evidence(facts(0, unit=found))


def test_container_run_by_etcd_service() -> None:
    assert parse_unit(of_unit("service", "etcd.service", RUN)).runtime.kind == "container"


def test_flag_after_the_image_belongs_to_etcd() -> None:
    found = parse_unit(of_unit("container", "etcd_container.service", f"{RUN} --data-dir /elsewhere"))
    assert found.overriding_flags == ("--data-dir /elsewhere",)


@pytest.mark.parametrize(
    ("line", "expected"),
    [
        ("/usr/bin/docker run --rm IMAGE", ("", "IMAGE", "")),
        ("/usr/bin/podman run --name=e -e A=b IMAGE --x y", ("e", "IMAGE", "--x y")),
        ("/usr/bin/docker run --interactive --tty --publish-all --name e IMAGE", ("e", "IMAGE", "")),
        ("/usr/bin/podman run --replace --rm=true --name e IMAGE", ("e", "IMAGE", "")),
        ("/usr/bin/docker run -itd -p2379:2379 -dv /a:/b -eA=b --name e IMAGE -x", ("e", "IMAGE", "-x")),
        ("/usr/bin/etcd --name a", ("", "", "")),
        ("/usr/bin/docker ps", ("", "", "")),
        ("", ("", "", "")),
    ],
)
def test_docker_run(line: str, expected: tuple[str, str, str]) -> None:
    run = parse_run(line)
    assert (run.last("--name"), run.image, run.arguments) == expected


@pytest.mark.parametrize("other", ["etcd.service", "etcd_container.service"])
def test_other_enabled_unit_is_reported(other: str) -> None:
    assert parse_unit(of_pod(MANIFEST, TEXTS[0], f"Beside={other}")).runtime.other_units == (other,)


@pytest.mark.parametrize("text", TEXTS, ids=["template", "yedit"])
def test_static_pod(text: str) -> None:
    found = parse_unit(of_pod(MANIFEST, text))
    assert (found.runtime.kind, found.runtime.node, found.runtime.manifest) == ("static-pod", "active", MANIFEST)
    assert (found.fenced, found.probed, found.probe_removed, found.forced) == (False, True, False, False)
    assert "source /etc/etcd/etcd.conf exec etcd" in found.exec_start
    assert found.overriding_flags == ()


@pytest.mark.parametrize(("at", "fenced"), [(PARKED, True), (ASIDE, False)])
def test_only_a_parked_manifest_is_a_fence(at: str, fenced: bool) -> None:
    assert parse_unit(of_pod(at)).fenced == fenced


@pytest.mark.parametrize("text", TEXTS, ids=["template", "yedit"])
def test_probe_is_removed(text: str) -> None:
    edited = manifest.parse(text, MANIFEST).without_probe
    before, after = yaml.safe_load(text), yaml.safe_load(edited)
    assert before["spec"]["containers"][0].pop("livenessProbe")
    assert before == after
    removed = set(text.splitlines()) - set(edited.splitlines())
    assert removed
    assert edited.replace("\n", "") in "".join(text.splitlines()) or len(edited) < len(text)
    assert manifest.parse(edited, MANIFEST).without_probe == edited


FIRST = "spec:\n  containers:\n  - livenessProbe:\n      exec: {command: [a]}\n    name: etcd\n    image: b\n"
BRACES = "spec:\n  containers:\n  - name: etcd\n    livenessProbe: {exec: {command: [a]}}"
LAST = "spec:\n  containers:\n  - name: etcd\n    livenessProbe:\n      exec:\n        command:\n        - a"


@pytest.mark.parametrize(
    ("text", "edited"),
    [
        (FIRST, "spec:\n  containers:\n  - name: etcd\n    image: b\n"),
        (LAST, "spec:\n  containers:\n  - name: etcd\n"),
        (f"{LAST}\n", "spec:\n  containers:\n  - name: etcd\n"),
        (f"{LAST}\n  hostNetwork: true\n", "spec:\n  containers:\n  - name: etcd\n  hostNetwork: true\n"),
        (BRACES, "spec:\n  containers:\n  - name: etcd\n"),
        (f"{BRACES}  # until etcd is slow\n", "spec:\n  containers:\n  - name: etcd\n"),
        (f"{BRACES}\n  hostNetwork: true\n", "spec:\n  containers:\n  - name: etcd\n  hostNetwork: true\n"),
        (f"{BRACES[:-1]},\n      periodSeconds: 9}}\n\n", "spec:\n  containers:\n  - name: etcd\n\n"),
    ],
    ids=[
        "first",
        "last, no newline",
        "last",
        "last of its container",
        "braces, no newline",
        "braces, comment",
        "braces, last of its container",
        "braces on two lines",
    ],
)
def test_probe_is_removed_from_any_position(text: str, edited: str) -> None:
    assert manifest.parse(text, MANIFEST).without_probe == edited


@pytest.mark.parametrize("text", [*TEXTS, FIRST, LAST, f"{BRACES}  # until etcd is slow\n"])
def test_probe_is_restored(text: str) -> None:
    found = manifest.parse(text, MANIFEST)
    bare = manifest.parse(found.without_probe, MANIFEST)
    assert bare.with_probe_of(found) == text
    others = manifest.parse(bare.text.replace("name: etcd\n", "name: etcd\n    tty: true\n"), MANIFEST)
    assert yaml.safe_load(others.with_probe_of(found)) == yaml.safe_load(
        text.replace("name: etcd", "name: etcd\n    tty: true")
    )


@pytest.mark.parametrize("text", TEXTS, ids=["template", "yedit"])
def test_probe_is_restored_after_an_added_mount(text: str) -> None:
    """The mount's lines are where the probe's lines were."""
    last = re.compile(r"( *)- mountPath: /etc/localtime\n.*\n.*\n")
    added = r"\g<0>\1- mountPath: /backup\n\1  name: backup\n"
    found = manifest.parse(text, MANIFEST)
    theirs = manifest.parse(last.sub(added, found.without_probe), MANIFEST)
    assert theirs.text != found.without_probe
    assert theirs.with_probe_of(found) == last.sub(added, text)


def test_probe_cannot_be_restored_into_flow_style() -> None:
    found = manifest.parse(LAST, MANIFEST)
    theirs = manifest.parse("spec: {containers: [{name: etcd, image: b}]}\n", MANIFEST)
    with pytest.raises(ManifestError, match="no place for livenessProbe"):
        theirs.with_probe_of(found)


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("spec:\n  containers: [\n", f"{MANIFEST}, line 3: expected YAML"),
        ("- a\n", f"{MANIFEST}, line 1: expected a pod"),
        ("spec: {}\n", "expected the field containers, found it 0 times"),
        ("spec:\n  containers:\n  - name: a\n  - name: b\n", "line 3: expected one container"),
        (
            "spec:\n  containers:\n  - name: a\n  volumes: [{hostPath: a}]\n",
            f"{MANIFEST}, line 3: expected valid Kubernetes volumes",
        ),
        (FIRST + "    name: c\n", "expected name once"),
    ],
)
def test_invalid_manifest_is_refused(text: str, expected: str) -> None:
    with pytest.raises(ManifestError, match=re.escape(expected)):
        manifest.parse(text, MANIFEST)


@pytest.mark.parametrize(
    "text",
    [
        "spec:\n  containers:\n  - {name: etcd, livenessProbe: {exec: {command: [a]}}}\n",
        '{"spec": {"containers": [{"name": "etcd", "livenessProbe": {"exec": {"command": ["a"]}}}]}}',
    ],
)
def test_probe_cannot_be_removed_from_flow_style(text: str) -> None:
    with pytest.raises(ManifestError, match="must be in block style"):
        _ = manifest.parse(text, MANIFEST).without_probe


CONF = "ETCD_NAME=a\nETCD_DATA_DIR=/var/lib/etcd/\n"


def test_requorums_force_lines_are_stripped() -> None:
    """Edits, and the comparison of an abort, use the text without them."""
    forced, plain = parse_conf(FORCE_LINES + CONF), parse_conf(CONF)
    assert (forced.forced, plain.forced) == (True, False)
    assert (forced.text, forced.sha256, forced.environment) == (plain.text, plain.sha256, plain.environment)


@pytest.mark.parametrize("text", [CONF + FORCE_LINES, f"ETCD_FORCE_NEW_CLUSTER=true\n{CONF}", f"\n{FORCE_LINES}{CONF}"])
def test_other_force_lines_are_not_requorums(text: str) -> None:
    found = parse_conf(text)
    assert (found.forced, found.get("force-new-cluster")) == (False, "true")


def test_quotes_and_spaces_that_docker_keeps_are_reported() -> None:
    text = 'A="x"\nB=y\nC=\'z\'\nA=x\n#D="w"\nE=v \nF= u\r\n'
    found = env_file.quoted_assignments(parse_conf(text, env_file.Dialect.DOCKER))
    assert [one[1:] for one in found] == [(3, "C='z'"), (6, "E=v "), (7, "F= u")]


@pytest.mark.parametrize(
    "line",
    [
        "2026-11-29T01:02:03+0000 etcd-0 etcd[7]: raft.node: 8e9e lost leader 91bc at term 4",
        "2026-11-29T01:02:03.123456789Z 2026-11-29 01:02:03.12 I | raft: raft.node: 8e9e lost leader 91bc at term 4",
    ],
    ids=["journal", "docker"],
)
def test_leader_loss_is_parsed(line: str) -> None:
    assert find_leader_loss(parse_contact(line)) == 1795914123.0


def test_fence_of_each_runtime() -> None:
    assert RuntimeFacts().fence == service.FENCE
    assert RuntimeFacts("static-pod", "origin-node.service", manifest=PARKED).fence == PARKED


def test_evidence_for_a_service() -> None:
    assert "neither" in facts(0).advisor.evidence(facts(0))


def test_manifest_that_is_not_utf8_is_refused_with_its_line() -> None:
    encoded = base64.b64encode("kind: Pod\n# Schlüssel\n".encode("latin-1")).decode()
    with pytest.raises(ValueError, match=f"{MANIFEST}, line 2: the text is not valid UTF-8"):
        pod_facts.parse(f"Manifest={MANIFEST}\nText={encoded}\n")
