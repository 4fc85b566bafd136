"""Find a script in the pod template that would empty a volume, because a marker file of its own is missing there."""

from __future__ import annotations

from collections.abc import Collection, Mapping

from requorum.engine.launcher_scripts import rules
from requorum.engine.launcher_scripts.shell import Effects, FileTest, Shell
from requorum.etcd.config.values import expand_in_pod
from requorum.problems import Problem
from requorum.statefulset.access.pods import TemporaryPods
from requorum.statefulset.facts.launch import read_environment
from requorum.statefulset.facts.objects import Workload
from requorum.statefulset.facts.survey import Replica


def check_start_script(temporary: TemporaryPods, workload: Workload, replica: Replica) -> list[Problem]:
    """Return a problem if a member would lose the data that it starts with. Raises RemoteError."""
    container = workload.container
    data_dir = replica.settings.data_dir
    variables = {"ETCD_DATA_DIR": data_dir} | read_environment(container, {"metadata.name": replica.name})
    words = [expand_in_pod(word, variables) for word in (*container.get("command", ()), *container.get("args", ()))]

    def follow(files: Mapping[FileTest, bool]) -> Effects:
        shell = Shell(data_dir, lambda path: "", files, variables)
        shell.run_program(words)
        return shell.effects

    def test_on_volume(tests: Collection[FileTest]) -> dict[FileTest, bool]:
        reader = temporary.reader(workload, replica)
        return {test: bool(reader.run('! test "$@" || echo yes', *test)) for test in tests}

    if not container.get("command") or not replica.has_volume:
        return []
    layout = rules.Layout(data_dir, replica.settings.wal_dir or f"{data_dir}/member/wal")
    danger = rules.find_danger(follow, layout, test_on_volume)
    return [rules.describe(replica.name, danger, data_dir, "in the pod template")] if danger and danger.marker else []
