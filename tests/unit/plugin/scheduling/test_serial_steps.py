"""Steps that take a host out of service are serial, because `-n` runs the hosts of a parallel step concurrently."""

from collections.abc import Iterator
from importlib.util import module_from_spec, spec_from_file_location

from requorum.plugin.scheduling.ordering import list_step_files
from requorum.plugin.steps.definition import ATTRIBUTE, Step
from tests.unit.plugin.scheduling.runbook_files import RUNBOOK


def steps() -> Iterator[tuple[str, Step]]:
    """Yield every step of the runbook with the name of its function."""
    for path in list_step_files(RUNBOOK):
        spec = spec_from_file_location(path.stem, path)
        assert spec is not None
        assert spec.loader is not None
        module = module_from_spec(spec)
        spec.loader.exec_module(module)
        for name, function in vars(module).items():
            if isinstance(found := getattr(function, ATTRIBUTE, None), Step):
                yield name, found


def serial(role: str) -> set[int]:
    """Return the numbers of the serial recovery steps that run on a role."""
    return {one.number for _, one in steps() if one.on == role and one.when and not one.parallel}


def test_masters_are_restarted_one_at_a_time() -> None:
    """First every API server, then every controller manager, each in a step of its own."""
    assert serial("masters") == {48, 49, 57, 57.5, 66, 67}


def test_pods_joiners_and_flannel_hosts_are_handled_one_at_a_time() -> None:
    assert serial("probed members") == {37}
    assert serial("joiners") == {51}
    assert serial("final pods") == {59}
    assert serial("flannel") == {71}


def test_running_kubernetes_api_servers_are_restarted_one_at_a_time() -> None:
    assert serial("kubernetes") == {69}
