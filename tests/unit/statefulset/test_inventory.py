"""The `statefulset:` section, and the options and steps that go with it."""

from contextlib import closing

import pytest

from requorum.common.decisions import Decisions
from requorum.common.request import Request
from requorum.inventory import InventoryError
from requorum.inventory.statefulset import Target
from requorum.plugin import options
from requorum.plugin.scheduling.ordering import list_step_files
from requorum.plugin.scheduling.runner import StepRunner
from tests.unit.statefulset.builders import (
    TARGET,
)
from tests.unit.statefulset.inventories import MINIMAL, create_run, read

ON_HOSTS = "cluster: prod\netcd: {hosts: {a: {address: 127.0.0.1}}}\n"


def test_three_fields_are_enough():
    assert read(MINIMAL).target == TARGET
    assert read(MINIMAL).confirm


def test_the_section_may_be_spelled_as_in_kubernetes():
    assert read(MINIMAL.replace("statefulset", "StatefulSet")).target == TARGET


def test_every_field_is_read():
    inventory = read(
        f"{MINIMAL}"
        "  server: https://prod.invalid\n"
        "  tools_image: busybox:musl\n"
        "  settings: {--name: $HOSTNAME, quota-backend-bytes: 1000}\n"
        "etcd: {bump_revision: true, auth: {password_env: PASSWORD}}\n"
    )
    settings = {"name": "$HOSTNAME", "quota-backend-bytes": "1000"}
    assert inventory.target == Target("prod", "shop", "etcd", "https://prod.invalid", "busybox:musl", settings)
    assert inventory.etcd.bump_revision is True
    assert inventory.etcd.auth.password_env == "PASSWORD"


@pytest.mark.parametrize(
    ("text", "named"),
    [
        pytest.param(MINIMAL.replace("  context: prod\n", ""), "context", id="no context"),
        pytest.param(MINIMAL.replace("context: prod", "context: ''"), "context", id="the current context"),
        pytest.param(MINIMAL.replace("context: prod", "context:"), "context", id="a null context"),
        pytest.param(MINIMAL.replace("shop", "shop/../other"), "namespace", id="a path"),
        pytest.param(MINIMAL + "  tool_image: busybox\n", "tools_image", id="a typing error"),
        pytest.param(MINIMAL + "  settings: [a]\n", "settings", id="a list of settings"),
        pytest.param(MINIMAL + "etcd: {hosts: [a]}\n", "hosts", id="hosts too"),
        pytest.param(MINIMAL + "ssh: {user: root}\n", "ssh", id="SSH"),
        pytest.param("cluster: prod\nstatefulset:\n", "statefulset", id="an empty section"),
        pytest.param("cluster: prod\nstatefulset: shop/etcd\n", "statefulset", id="no mapping"),
    ],
)
def test_a_mistake_is_named(text, named):
    with pytest.raises(InventoryError, match=named):
        read(text)


REFUSED = {
    "--ask-pass": Request(ask_pass=True),
    "--ask-become-pass": Request(ask_become_pass=True),
    "--quota": Request(Decisions(quota=4 << 30)),
    "--fence": Request(Decisions(fence=True)),
    "--retire": Request(Decisions(retire=("etcd-0",))),
    "--accept-difference": Request(Decisions(differences=("v2",))),
}


@pytest.mark.parametrize("flag", REFUSED)
def test_an_option_that_does_not_apply_is_refused_in_one_sentence(flag, tmp_path):
    with pytest.raises(pytest.UsageError, match=rf"^{flag} does not apply[^.]+\.$"):
        create_run(MINIMAL, REFUSED[flag], tmp_path)
    assert list(tmp_path.iterdir()) == []


@pytest.mark.parametrize(("text", "folder"), [(ON_HOSTS, ""), (MINIMAL, "statefulset")], ids=["hosts", "statefulset"])
def test_each_kind_of_inventory_collects_only_its_own_steps(text, folder, tmp_path, pytestconfig):
    with closing(create_run(text, Request(), tmp_path)) as run:
        is_ignored = StepRunner(pytestconfig, run).pytest_ignore_collect
        for root in (options.RUNBOOK, options.CHECKS):
            collected = {file for file in root.rglob("test_*.py") if not is_ignored(file)}
            assert collected
            assert collected == set(list_step_files(root / folder))
            assert not is_ignored(root / folder)


@pytest.mark.parametrize("name", ["data_dir", "ETCD_DATA_DIR", "--data-dir"])
def test_a_setting_may_be_spelled_like_a_variable(name):
    assert read(f"{MINIMAL}  settings: {{{name}: /data}}\n").target.settings == {"data-dir": "/data"}


def test_a_misspelled_setting_is_ignored_with_a_warning():
    """0.5.0 has accepted any name."""
    inventory = read(f"{MINIMAL}  settings: {{data-dri: /data, name: a}}\n")
    assert inventory.target.settings == {"name": "a"}
    [warning] = inventory.warnings
    assert "statefulset.settings.data-dri" in warning
    assert warning.endswith("Did you mean `data-dir`?")


def test_of_two_spellings_the_flag_counts():
    inventory = read(f"{MINIMAL}  settings: {{data_dir: /old, data-dir: /data}}\n")
    assert (inventory.target.settings, len(inventory.warnings)) == ({"data-dir": "/data"}, 1)


def test_what_init_has_observed_is_read():
    observed = read(f"{MINIMAL}  observed: {{revision: r, settings: {{name: a}}, unset: wal-dir}}\n").target.observed
    assert (observed.revision, observed.settings) == ("r", {"name": "a", "wal-dir": ""})
