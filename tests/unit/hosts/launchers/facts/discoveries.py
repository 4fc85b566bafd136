"""Run the discovery on a fake host."""

import pytest

from requorum.hosts.launchers.facts.discovery_errors import DiscoveryError
from requorum.hosts.launchers.facts.resolve import Deployment
from requorum.hosts.survey.discovery.discover import discover
from tests.unit.etcd.units import flags, unit
from tests.unit.hosts.facts.fake_systemd_host import FakeSystemdHost

SYSTEM = "/etc/systemd/system"
MEMBER = unit(f"ExecStart=/opt/kv/bin/etcd{flags()}")


def found_on(host: FakeSystemdHost, named: str = "") -> Deployment:
    return discover("h", host, named)  # type: ignore[arg-type]


def error_on(host: FakeSystemdHost, named: str = "") -> DiscoveryError:
    with pytest.raises(DiscoveryError) as raised:
        found_on(host, named)
    return raised.value
