"""Every reader of YAML refuses alias bombs and extreme nesting, and names the limit."""

from collections.abc import Callable
from pathlib import PurePath

import pytest
import yaml

from requorum.common.parsing import bounded_yaml
from requorum.hosts.clients.ansible.groups import MalformedError
from requorum.hosts.clients.ansible.inventory import Inventory
from requorum.hosts.clients.openshift import config
from requorum.hosts.launchers.containers import manifest


def chain(link: str, length: int) -> str:
    """Return anchors of which each refers to the one before it, written as @ in `link`."""
    links = (f"x-{n}: &a{n} {link.replace('@', f'*a{n - 1}')}\n" for n in range(1, length))
    return "x-0: &a0 {k: v}\n" + "".join(links)


BOMBS = {
    "aliases": (chain("[@, @, @, @, @, @, @, @, @]", 12), r"limit of [\d,]+ values"),
    "merges": (chain("{<<: [@, @, @, @, @, @, @, @, @]}", 12), r"limit of [\d,]+ values"),
    "long text": (f"x-a: &a {'x' * 100_000}\nx-b: [{'*a, ' * 2000}]\n", r"limit of [\d,]+ values"),
    "only PyYAML reads it": ('x-s: "\\ud800"\n' + chain("[@, @, @, @]", 20), r"limit of [\d,]+ values"),
    "brackets": ("x-a: " + "[" * 100_000, "limit of 100 levels"),
    "dashes": ("x-a:\n" + "- " * 100_000, "limit of 100 levels"),
    "nested aliases": (chain("[@]", 2000), "limit of 100 levels"),
    "cycle": ("x-a: &a [*a]\n", "limit of 100 levels"),
}
READERS: dict[str, tuple[Callable[[str], object], type[Exception]]] = {
    "load": (bounded_yaml.load, bounded_yaml.YamlLimitError),
    "manifest": (lambda text: manifest.parse(text, "etcd.yaml"), manifest.ManifestError),
    "other manifest": (manifest.is_of_etcd, manifest.ManifestError),
    "master-config": (config.parse, config.MasterConfigError),
    "hosts.yaml": (lambda text: Inventory(PurePath("hosts.yaml"), text), MalformedError),
    "hosts": (lambda text: Inventory(PurePath("hosts"), text), MalformedError),
}


@pytest.mark.parametrize("bomb", BOMBS)
@pytest.mark.parametrize("reader", READERS)
def test_a_bomb_is_refused_with_the_limit(reader: str, bomb: str) -> None:
    (read, error), (text, limit) = READERS[reader], BOMBS[bomb]
    with pytest.raises(error, match=limit):
        read(text)


def test_the_limits_are_exact() -> None:
    assert bounded_yaml.load("[" * 100 + "]" * 100)
    with pytest.raises(bounded_yaml.YamlLimitError):
        bounded_yaml.load("[" * 101 + "]" * 101)
    text = "a: &a [1, 2]\nb: *a\nc: *a\n"
    assert bounded_yaml.load(text, max_aliased=6) == {"a": [1, 2], "b": [1, 2], "c": [1, 2]}
    with pytest.raises(bounded_yaml.YamlLimitError, match="line 3"):
        bounded_yaml.load(text, max_aliased=5)


def test_a_syntax_error_is_reported_by_the_loader() -> None:
    with pytest.raises(yaml.MarkedYAMLError, match="undefined alias"):
        bounded_yaml.load("a: *b\n")


def test_thousands_of_ansible_nodes_may_share_their_variables() -> None:
    shared = ", ".join(f"v{n}: {n}" for n in range(40))
    nodes = "".join(f"    node-{n}: *shared\n" for n in range(3000))
    text = f"etcd:\n  vars: &shared {{{shared}}}\n  hosts:\n    e[0:2]:\nnodes:\n  hosts:\n{nodes}"
    inventory = Inventory(PurePath("hosts.yaml"), text)
    assert inventory.hosts == ("e0", "e1", "e2")
    assert len(inventory.groups.hosts("nodes")) == 3000


def test_ansible_ranges_are_limited_in_total() -> None:
    with pytest.raises(MalformedError, match="at most 200,000 hosts"):
        Inventory(PurePath("hosts.ini"), "[nodes]\n" + "n[1:10000]\n" * 5000)
