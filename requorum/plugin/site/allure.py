"""Journal `allure.step` and `allure.attach`. The Allure results are derived from the journal, not from Allure's plugin."""

import hashlib
import mimetypes
import re
from collections.abc import Generator
from contextlib import suppress
from pathlib import Path

import allure_commons
import pytest
from allure_commons.types import AttachmentType

from requorum.audit.journal.file import JournalError
from requorum.audit.journal.records import ATTACHMENTS, Attached, SectionBegan, SectionEnded, StepOutcome
from requorum.plugin.scheduling.runner import step_id
from requorum.plugin.site.errors import SITE_ERRORS, redact_site_text
from requorum.plugin.steps.step import StepSkippedError
from requorum.run.base_run import BaseRun


class AllureRecorder:
    """A plugin of pytest, to know the running step. It passes Allure's calls during that step to the journal."""

    def __init__(self, run: BaseRun) -> None:
        self._run = run

    @pytest.hookimpl(wrapper=True)
    def pytest_runtest_protocol(self, item: pytest.Item) -> Generator[None, object, object]:
        """Listen while a step and its fixtures run."""
        listener = _Listener(self._run, step_id(item.nodeid))
        allure_commons.plugin_manager.register(listener)
        try:
            return (yield)
        finally:
            allure_commons.plugin_manager.unregister(listener)


class _Listener:
    """A plugin of Allure, for one step."""

    def __init__(self, run: BaseRun, step: str) -> None:
        self._run = run
        self._item_step = step

    @property
    def _step(self) -> str:
        """The caller's step. The item of one host can run a parallel step on all its hosts."""
        return self._run.step or self._item_step

    @property
    def _host(self) -> str:
        return self._step.partition("[")[2].rstrip("]")

    @allure_commons.hookimpl
    def start_step(self, uuid: object, title: object) -> None:
        """Journal the title. The arguments of a decorated function are left out, because they may be secrets."""
        self._run.journal.add(SectionBegan(self._step, self._host, str(uuid), redact_site_text(str(title))))

    @allure_commons.hookimpl
    def stop_step(self, uuid: object, exc_val: BaseException | None) -> None:
        outcome: StepOutcome = "passed"
        if isinstance(exc_val, (pytest.skip.Exception, StepSkippedError)):
            outcome = "skipped"
        elif exc_val is not None:
            outcome = "failed" if isinstance(exc_val, SITE_ERRORS) else "interrupted"
        with suppress(JournalError):  # it must not replace the step's own error; the step's last record reports it
            self._run.journal.add(SectionEnded(self._step, self._host, str(uuid), outcome))

    @allure_commons.hookimpl
    def attach_data(self, body: object, name: str | None, attachment_type: object, extension: str | None) -> None:
        is_binary = isinstance(body, (bytes, bytearray))
        content = bytes(body) if isinstance(body, (bytes, bytearray)) else str(body).encode(errors="backslashreplace")
        self._attach(content, name or "attachment", attachment_type, extension or ("" if is_binary else "txt"))

    @allure_commons.hookimpl
    def attach_file(self, source: str, name: str | None, attachment_type: object, extension: str | None) -> None:
        path = Path(source)
        self._attach(path.read_bytes(), name or path.name, attachment_type, extension or path.suffix)

    def _attach(self, content: bytes, name: str, kind: object, extension: str) -> None:
        """Save the content in the run's directory, with secrets in text redacted, and journal its checksum."""
        text = content.decode(errors="surrogateescape")
        fallback = "text/plain" if text == content.decode(errors="ignore") else "application/octet-stream"
        # A log with one invalid byte is still a text, and an image has nothing that looks like a secret.
        content = redact_site_text(text).encode(errors="surrogateescape")
        if isinstance(kind, AttachmentType):
            extension, kind = kind.extension, kind.mime_type
        extension = re.sub(r"[^A-Za-z0-9]", "", extension)[:16] or "attach"
        media_type = str(kind or mimetypes.guess_type(f"a.{extension}")[0] or fallback)
        digest = hashlib.sha256(content).hexdigest()
        path = self._run.folder / ATTACHMENTS / f"{digest}.{extension}"
        path.parent.mkdir(exist_ok=True)
        path.write_bytes(content)
        self._run.journal.add(
            Attached(self._step, self._host, redact_site_text(str(name)), media_type, path.name, digest)
        )
