"""Parse the JSON and the metrics that a run prints."""

import json
import shlex
import subprocess
import sys
from pathlib import Path
from typing import Any

from tests.plugin.command_line import ROOT, SECONDS, environment

REFERENCE = "".join((ROOT / f"docs/reference/{name}.md").read_text("utf-8") for name in ("automation", "formats"))


def document_of(folder: Path, line: str, exit: int, stdin: int = subprocess.DEVNULL, **variables: str) -> Any:
    """Run a command with --json. Its whole output must be one document, with documented fields."""
    command, *rest = shlex.split(line)
    done = subprocess.run(
        [sys.executable, "-m", "requorum", command, "--json", *rest], cwd=folder, env=environment(**variables),
        stdin=stdin, capture_output=True, text=True, timeout=SECONDS, check=False, umask=0o077,
    )  # fmt: skip
    print(done.stderr, done.stdout)
    assert "Traceback" not in done.stderr
    document = json.loads(done.stdout)
    assert (done.returncode, document["exit"], document["command"]) == (exit, exit, command)
    fields = {field for one in (document, *document.get("clusters", ())) for field in one}
    assert [field for field in fields if f"`{field}`" not in REFERENCE] == []
    return document


def samples(file: Path) -> dict[str, float]:
    pairs = [line.rsplit(" ", 1) for line in file.read_text().splitlines() if not line.startswith("#")]
    found = {name.removeprefix("requorum_"): float(value) for name, value in pairs}
    assert len(found) == len(pairs)
    return found
