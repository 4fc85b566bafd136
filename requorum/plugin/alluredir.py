"""`--alluredir`: receive the results that are derived from the journal, instead of those of allure-pytest's listener.

That listener would record an interrupted step as passed, and omit the steps that were never reached.
"""

from pathlib import Path

import pytest

from requorum.plugin.options import reports_of, usage_error

_DIRECTORY = pytest.StashKey[Path]()
_RESULT_FILES = ("*-result.json", "*-container.json", "*-attachment*")


def take_over(config: pytest.Config) -> None:
    """Hide `--alluredir` from allure-pytest and prepare the directory. Call this before pytest is configured."""
    option = config.option
    given, option.allure_report_dir = getattr(option, "allure_report_dir", None), None
    if not given or option.collectonly or hasattr(config, "workerinput"):
        return
    directory = (config.invocation_params.dir / given).resolve()
    if any((place / "journal.jsonl").exists() for place in (directory, *directory.parents)):
        raise usage_error(
            f"`--alluredir {given}` is inside the directory of a run, which must stay as it is.",
            f"Choose another directory, such as {reports_of(config) / 'allure-results'}. Nothing was changed.",
        )
    try:
        directory.mkdir(parents=True, exist_ok=True)
        if option.clean_alluredir:
            for file in [file for pattern in _RESULT_FILES for file in directory.glob(pattern)]:
                file.unlink()
    except OSError as error:
        raise usage_error(
            f"`--alluredir {given}` cannot be used: {error.strerror or error}.",
            "Choose another directory, or omit the option. Nothing was changed.",
        ) from None
    config.stash[_DIRECTORY] = directory


def alluredir_of(config: pytest.Config) -> Path | None:
    return config.stash.get(_DIRECTORY, None)
