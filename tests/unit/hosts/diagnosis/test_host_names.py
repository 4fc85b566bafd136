"""The names by which a member list can refer to a host of the inventory."""

from dataclasses import replace

import pytest

from requorum.etcd.config.model import Launch
from requorum.hosts.diagnosis.unreachable import names_of_host
from tests.unit.builders import conf, inventory, name, stopped, survey, unreachable


@pytest.mark.parametrize(("address", "is_alias"), [("10.0.0.11", True), ("127.0.0.1", False)])
def test_a_containers_name_for_loopback_is_not_a_name_of_another_host(address, is_alias):
    """A host behind a forwarded port has a loopback address. Declaring it lost must not cover the member `kv`."""
    given = inventory(2)
    hosts = (given.etcd.hosts[0], replace(given.etcd.hosts[1], address=address))
    given = replace(given, etcd=replace(given.etcd, hosts=hosts))
    first = replace(stopped(0), conf=replace(conf(0), launch=Launch("etcd", hosts=(("kv", address),))))
    assert ("kv" in names_of_host(name(1), given, survey(first, unreachable(1)))) == is_alias
