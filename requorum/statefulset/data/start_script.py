"""Find a script in the pod template that would empty a volume or change the member list."""

from collections.abc import Collection, Mapping
from dataclasses import replace

from requorum.common.problems import Problem
from requorum.common.wording import lines
from requorum.etcd.config.values import expand_in_pod
from requorum.offline.scripts import rules
from requorum.offline.scripts.shell import Effects, FileTest, Shell
from requorum.statefulset.access.pods import TemporaryPods
from requorum.statefulset.facts.launch import read_environment
from requorum.statefulset.facts.objects import Workload
from requorum.statefulset.facts.survey import Replica


def check_start_script(temporary: TemporaryPods, workload: Workload, replica: Replica) -> list[Problem]:
    """Return a problem if the start of a member could remove the data that it has. Raises RemoteError."""

    def test_on_volume(tests: Collection[FileTest]) -> dict[FileTest, bool]:
        reader = temporary.reader(workload, replica)
        return {test: bool(reader.run('! test "$@" || echo yes', *test)) for test in tests}

    if not workload.container.get("command") or not replica.has_volume:
        return []
    layout = _layout_of(replica)

    def follow_with_data(files: Mapping[FileTest, bool]) -> Effects:
        # A pod starts only once its data is in place, so a script may clean up a directory that has no member.
        return _follow(workload, replica, {**files, **layout.tests_of_member})

    danger = rules.find_danger(follow_with_data, layout, test_on_volume)
    if danger is None:
        return []
    if not danger.marker:
        summary = (
            f"A command in the pod template can remove this member's data at its start: `{danger.removal.command}`."
        )
        return [Problem(rules.CODE, replica.name, summary, _advise_skipping(layout))]
    problem = rules.describe(replica.name, danger, layout.data_dir, "in the pod template")
    return [
        replace(problem, remedy=lines(problem.remedy, "Run that in the member's pod, or in one that mounts its claim."))
    ]


def check_join_script(workload: Workload, replica: Replica) -> list[Problem]:
    """Return a problem if a new member could change the member list, although it starts on a first WAL."""
    layout = _layout_of(replica)
    directories = (layout.data_dir, f"{layout.data_dir}/member", layout.wal_dir)
    files = {(operator, path): True for operator in ("-d", "-e") for path in directories}
    if not workload.container.get("command") or not _follow(workload, replica, files).member_changes:
        return []
    summary = (
        "A command in the pod template can add or remove a member when this pod joins. That could stop all writes."
    )
    return [Problem(rules.MEMBERS_CODE, replica.name, summary, _advise_skipping(layout))]


def _advise_skipping(layout: rules.Layout) -> str:
    return (
        "Set the StatefulSet's `updateStrategy` to `OnDelete`, so that an edit restarts no member. "
        f"Then make the script skip that command if `[ -d {layout.wal_dir} ]`, and rerun."
    )


def _layout_of(replica: Replica) -> rules.Layout:
    data_dir = replica.settings.data_dir
    return rules.Layout(data_dir, replica.settings.wal_dir or f"{data_dir}/member/wal")


def _follow(workload: Workload, replica: Replica, files: Mapping[FileTest, bool]) -> Effects:
    container = workload.container
    data_dir = replica.settings.data_dir
    variables = {"ETCD_DATA_DIR": data_dir} | read_environment(container, {"metadata.name": replica.name})
    words = [expand_in_pod(word, variables) for word in (*container.get("command", ()), *container.get("args", ()))]
    shell = Shell(data_dir, lambda path: "", files, variables)
    shell.run_program(words)
    return shell.effects
