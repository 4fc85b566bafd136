"""Turn a run's allure-results/ into allure.html, or copy the results to `--alluredir`."""

from __future__ import annotations

import json
import os
import re
import shutil
import tempfile
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path

from requorum.audit.allure_tool import Allure, AllureError, find_allure, install_allure, run_tool

__all__ = ["PAGE", "AllureError", "deliver_results", "write_page", "write_page_if_installed"]

PAGE = "allure.html"
SWITCH = "REQUORUM_ALLURE"
"""With the value `off`, runs do not write the page."""
RUN_SECONDS = 60.0
"""How long the page may delay the end of a run."""
COMMAND_SECONDS = 600.0

_RESULTS = "allure-results"
_POLICY = (
    '<meta http-equiv="Content-Security-Policy" '
    "content=\"default-src 'unsafe-inline' 'unsafe-eval' data: blob:; form-action 'none'\">"
)
_REMOTE_SCRIPT = re.compile(r"<script\b[^>]*?\ssrc=[\"']?(?:https?:)?//[^>]*>\s*</script>")
_ANALYTICS_SCRIPT = re.compile(r"<script>\s*window\.dataLayer\b.*?</script>", re.DOTALL)
_ANALYTICS_HOSTS = ("googletagmanager.com", "google-analytics.com")


def write_page(folder: Path, say: Callable[[str], None]) -> Path:
    """Write allure.html into a run's directory, installing Allure first if necessary. Raises AllureError."""
    _results_of(folder)
    return _write(folder, find_allure() or install_allure(say), COMMAND_SECONDS)


def write_page_if_installed(folder: Path) -> Path | None:
    """Write allure.html if Allure is installed and the page is not turned off. Raises AllureError."""
    allure = None if os.environ.get(SWITCH, "").lower() == "off" else find_allure()
    return _write(folder, allure, RUN_SECONDS) if allure else None


def deliver_results(folder: Path, to: Path) -> None:
    """Copy a run's Allure results into another directory, which may have those of other runs. Raises AllureError."""
    try:
        to.mkdir(parents=True, exist_ok=True)
        for file in _results_of(folder).iterdir():
            shutil.copyfile(file, to / file.name)
    except OSError as error:
        raise AllureError(f"The Allure results were not copied to {to}: {error.strerror or error}.") from None


def without_network(page: str) -> str:
    """Return Allure's page without its analytics scripts, and with a policy that forbids every network request."""
    page = _ANALYTICS_SCRIPT.sub("", _REMOTE_SCRIPT.sub("", page))
    page, heads = re.subn(r"<head>", lambda head: f"{head[0]}\n{_POLICY}", page, count=1)
    if not heads or any(host in page for host in _ANALYTICS_HOSTS):
        raise AllureError(f"{PAGE} was not written: the page of this Allure release would contact the network.")
    return page


def _results_of(folder: Path) -> Path:
    results = (folder / _RESULTS).absolute()
    if not any(results.glob("*-result.json")):
        raise AllureError(f"There are no Allure results in {results}.")
    return results


def _write(folder: Path, allure: Allure, seconds: float) -> Path:
    page, partial = folder / PAGE, folder / f"{PAGE}.new"
    try:
        with tempfile.TemporaryDirectory(prefix="requorum-allure-") as name:
            scratch = Path(name)
            command = (*allure.command, "generate", *_arguments(allure, _results_of(folder), scratch))
            run_tool(f"Allure did not write {PAGE}", command, scratch, seconds)
            text = (scratch / "out/index.html").read_text(encoding="utf-8", errors="replace")
        partial.write_text(without_network(text), encoding="utf-8")
        partial.replace(page)
    except OSError as error:
        raise AllureError(f"{page} was not written: {error.strerror or error}.") from None
    finally:
        with suppress(OSError):
            partial.unlink()
    return page


def _arguments(allure: Allure, results: Path, scratch: Path) -> tuple[str, ...]:
    """Return the arguments of `allure generate`, which runs in `scratch` and writes out/index.html there."""
    if allure.major < 3:
        return (str(results), "--single-file", "--output", "out")
    # Allure 3 reads the path as a glob pattern, and does not follow a link.
    shutil.copytree(results, scratch / _RESULTS)
    options = {
        "singleFile": True,
        "groupBy": ["parentSuite", "suite"],
        "defaultSortBy": "order,asc",
        "stepTreeExpansion": "expanded",
    }
    config = {"name": _title(results), "plugins": {"awesome": {"options": options}}}
    (scratch / "allurerc.json").write_text(json.dumps(config), encoding="utf-8")
    return (_RESULTS, "--config", "allurerc.json", "--output", "out")


def _title(results: Path) -> str:
    with suppress(OSError, ValueError, KeyError, TypeError):
        title = json.loads((results / "executor.json").read_bytes())["reportName"]
        return re.sub(r"[<>&]", " ", title)
    return "Requorum"
