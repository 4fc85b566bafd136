"""An image can have a shell, and still lack the programs that the scripts need."""

import re
from pathlib import Path

import pytest

from requorum.common import bundle
from requorum.statefulset.access.pods import require_programs
from requorum.statefulset.access.programs import TO_WORK_ON_VOLUMES, ProgramsMissingError
from requorum.statefulset.access.shell import load_script

COMMON_PROGRAMS = {*TO_WORK_ON_VOLUMES, "awk", "basename", "chmod", "cp", "gzip", "ln", "ls", "sort", "tar", "xargs"}
USED_IF_PRESENT = {"send.sh": ["gzip"], "restore.sh": ["gzip"]}
"""Without these, a transfer is not compressed."""


def test_every_missing_program_is_named(shell):
    require_programs(shell, TO_WORK_ON_VOLUMES)
    with pytest.raises(ProgramsMissingError) as raised:
        require_programs(shell, ["no-tar", "cat", "no-dd"])
    assert raised.value.problem.summary == "etcd's image lacks these programs: no-dd, no-tar."
    assert "tools_image" in raised.value.problem.remedy


def test_the_list_covers_the_scripts():
    scripts = list(Path(bundle.__file__).parents[1].glob("statefulset/scripts/*.sh"))
    assert scripts
    for script in scripts:
        used = COMMON_PROGRAMS.intersection(re.findall(r"[\w.-]+", load_script(script.name)))
        assert used <= {*TO_WORK_ON_VOLUMES, *USED_IF_PRESENT.get(script.name, ())}, script.name
